// Package slow_test tests locks over both libraries on a server in trouble, in fake time. go-redis shares timers among
// all its clients, so no test in real time can run in the same process.
package slow_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// For 20 s Redis responds after 600 ms, well within the 2 s of a TryLock and the timeouts of go-redis. Free names should
// still be acquired, without a flood of new connections. The control is SET NX and DEL over the same kind of client.
func TestSlowRedisStillGrants(t *testing.T) {
	server := redistest.Start(t)
	for _, contextTimeouts := range []bool{false, true} {
		t.Run(fmt.Sprint("ContextTimeoutEnabled ", contextTimeouts), func(t *testing.T) {
			control, fewDials := whileSlow(t, server, contextTimeouts, func(_ *testing.T, c *redis.Client) cycle {
				return func(ctx context.Context, name string) error {
					defer c.Del(context.Background(), name)
					return c.SetNX(ctx, name, "x", time.Minute).Err()
				}
			})
			result, dials := whileSlow(t, server, contextTimeouts, func(t *testing.T, c *redis.Client) cycle {
				locks := locksOf(t, goredis.New(c, &goredis.Options{NoMessages: true}))
				return func(ctx context.Context, name string) error { return locks.Mutex(name).TryDo(ctx, nothing) }
			})
			t.Logf("control: %d connections, %v", fewDials, control)
			t.Logf("pawl: %d connections, %v", dials, result)
			if result.served < control.served*9/10 {
				t.Error("pawl serves less than nine tenths of what the control does")
			}
			if dials > 3*fewDials {
				t.Error("pawl opens more than three times as many connections")
			}
		})
	}
}

// A starved Redis is 70 % busy with the locks of eight processes, and serves them all. Then it stalls once, for 2 s. The
// backlog takes 5 s to clear, so calls should succeed again 15 s after the stall.
func TestBusyRedisRecoversFromAStall(t *testing.T) {
	server := redistest.Start(t)
	inFakeTime(t, server, func(t *testing.T, r *relay) {
		r.setCost(scriptsTake(10 * ms))
		all := make([]*pawl.Client, 8)
		for i := range all {
			client := redisClient(t, redis.Options{Addr: server.Addr, Dialer: r.dial, Protocol: 2, PoolSize: 20})
			all[i] = locksOf(t, goredis.New(client, &goredis.Options{NoMessages: true}))
			must(t, "warm-up", all[i].Mutex("warm-up").Do(t.Context(), nothing))
		}
		call := func(n int) error { return all[n%len(all)].Mutex(fmt.Sprint("order:", n)).TryDo(t.Context(), nothing) }
		before := arrive(35, 0, 5*time.Second, call)
		r.occupy(2 * time.Second)
		after := arrive(35, 17*time.Second, 25*time.Second, call)
		t.Logf("before: %v", before)
		t.Logf("after: %v", after)
		if after.served < after.calls*3/4 {
			t.Error("the overload outlasts its cause")
		}
	})
}

// scriptsTake returns the cost of commands: d for a script, half of it for each further name, and a tenth for all else.
func scriptsTake(d time.Duration) func([]byte) time.Duration {
	const keysPerName = 5
	return func(command []byte) time.Duration {
		lines := strings.Split(string(command), "\r\n")
		if !strings.EqualFold(lines[2], "EVALSHA") {
			return d / 10
		}
		keys, _ := strconv.Atoi(lines[6])
		return d + time.Duration(max(keys/keysPerName-1, 0))*d/2
	}
}

// cycle locks a name and unlocks it.
type cycle func(ctx context.Context, name string) error

// whileSlow returns the results of five calls a second, and how many connections they open. It runs in fake time.
func whileSlow(t *testing.T, server *redistest.Server, contextTimeouts bool,
	over func(*testing.T, *redis.Client) cycle) (result tally, dials int64) {
	inFakeTime(t, server, func(t *testing.T, r *relay) {
		do := over(t, redisClient(t, redis.Options{Addr: server.Addr, Dialer: r.dial, Protocol: 2, PoolSize: 40,
			ContextTimeoutEnabled: contextTimeouts}))
		r.delay.Store(int64(ms))
		for range 20 {
			must(t, "warm-up", do(t.Context(), "warm-up"))
		}
		r.delay.Store(int64(600 * ms))
		result = arrive(5, 0, 20*time.Second, func(n int) error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			return do(ctx, fmt.Sprint("order:", n))
		})
		dials = r.dials.Load()
	})
	return result, dials
}
