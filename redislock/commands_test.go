package redislock_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// commandsOf returns how often the server runs each command during f, also inside scripts.
func commandsOf(t *testing.T, raw rueidis.Client, f func()) map[string]int64 {
	t.Helper()
	do(t, raw, "CONFIG", "RESETSTAT")
	f()
	counts := commands(t, text(t, raw, "INFO", "commandstats"))
	maps.DeleteFunc(counts, func(name string, _ int64) bool { return strings.HasPrefix(name, "config") })
	return counts
}

// The counts include the script itself. Loading a script, probing the server and sending a request again can only add
// to them, so each is the least of a few rounds.
func TestCommandsOfAContendedMutex(t *testing.T) {
	t.Parallel()
	type costs struct{ refusal, firstWaiter, nextWaiter, refusalBehindWaiters, release, grant int64 }
	s, raw := start(t)
	opts := &redislock.Options{NoMessages: true} // without heartbeats
	own := locktest.Open(t, s.URL, opts)
	for _, c := range []struct {
		name string
		d    *redislock.Driver
		kind driver.Kind
		want costs
	}{
		{"mutex", own, driver.Exclusive, costs{6, 18, 15, 11, 12, 16}},
		{"no fast paths", openWithout(t, byURL(t, s.URL), server.FastPaths, opts), driver.Exclusive,
			costs{6, 17, 14, 10, 11, 15}},
		{"election", own, driver.Leader, costs{6, 16, 14, 10, 12, 15}},
		{"once", own, driver.Once, costs{6, 16, 14, 10, 12, 15}},
		{"redisson", openRedisson(t, s.URL, opts), driver.Exclusive, costs{7, 17, 15, 11, 13, 19}},
	} {
		newPeer(t, raw).listen("pawl:client:" + clientOf(idOf(c.d))) // so that its waiters count as present
		var got costs
		count := func(least *int64, f func()) {
			var sum int64
			for _, n := range commandsOf(t, raw, f) {
				sum += n
			}
			if *least == 0 || sum < *least {
				*least = sum
			}
		}
		for round := range 5 {
			name := fmt.Sprint(c.name, round)
			holder := newContender(t, c.d, c.kind, name).get()
			first := newContender(t, c.d, c.kind, name)
			try := func() {
				held := newContender(t, c.d, c.kind, name, noWait).refused()
				if held.By.ID != holder.r.ID || held.By.Who != holder.r.Who || held.Remaining <= 0 {
					t.Errorf("%s: the refusal does not describe the holder: %s", c.name, say(held))
				}
			}
			count(&got.refusal, try)
			count(&got.firstWaiter, func() { first.refused() })
			count(&got.nextWaiter, func() { newContender(t, c.d, c.kind, name).refused() })
			count(&got.refusalBehindWaiters, try)
			count(&got.release, holder.release)
			count(&got.grant, func() { first.get() })
		}
		if got.refusal > c.want.refusal || got.firstWaiter > c.want.firstWaiter || got.nextWaiter > c.want.nextWaiter ||
			got.refusalBehindWaiters > c.want.refusalBehindWaiters || got.release > c.want.release ||
			got.grant > c.want.grant {
			t.Errorf("%s: commands %+v, want at most %+v", c.name, got, c.want)
		}
		t.Logf("%s: %+v", c.name, got)
	}
}

// Otherwise a queue costs the square of its waiters. Each count is the least of a few rounds, as above.
func TestCommandsDoNotGrowWithTheQueue(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	opts := &redislock.Options{NoMessages: true} // without heartbeats
	for layout, d := range map[string]*redislock.Driver{"pawl": locktest.Open(t, s.URL, opts), "redisson": openRedisson(t, s.URL, opts)} {
		newPeer(t, raw).listen("pawl:client:" + clientOf(idOf(d))) // so that its waiters count as present
		for _, c := range []struct{ holder, waiters, last driver.Kind }{
			{driver.Exclusive, driver.Exclusive, driver.Exclusive},
			{driver.Fair, driver.Fair, driver.Fair},
			{driver.Permits, driver.Permits, driver.Permits},
			{driver.Write, driver.Write, driver.Write},
			{driver.Write, driver.Read, driver.Read},
			{driver.Read, driver.Write, driver.Read},
		} {
			cost := func(waiters int) int64 {
				name := fmt.Sprint(layout, c, waiters)
				newContender(t, d, c.holder, name).get()
				for range waiters {
					newContender(t, d, c.waiters, name).refused()
				}
				var rounds [5]int64
				for i := range rounds {
					w := newContender(t, d, c.last, name)
					counts := commandsOf(t, raw, func() { w.refused(); w.refused(); w.leave() })
					delete(counts, "pexpire") // A TTL is extended only if the clock has advanced.
					for _, n := range counts {
						rounds[i] += n
					}
				}
				return slices.Min(rounds[:])
			}
			if few, many := cost(2), cost(200); many > few {
				t.Errorf("%s %+v: a waiter costs %d commands behind 2 others, and %d behind 200", layout, c, few, many)
			}
		}
	}
}

func TestHashOfTheApplicationIsNotRead(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	java := openRedisson(t, s.URL, nil)
	refusal := func(d driver.Driver, kind driver.Kind) map[string]int64 {
		return commandsOf(t, raw, func() {
			_, err := tryOnce(t, d, driver.Hold{Kind: kind, Name: "k", TTL: time.Minute})
			if !errors.Is(err, driver.ErrMismatch) {
				t.Errorf("%s%s: %v, want ErrMismatch", testkit.ViolationIf(err == nil), kind, err)
			}
		})
	}
	do(t, raw, "HSET", "k", "who", "ann", "photo", "a value of any size")
	if counts := refusal(java, driver.Exclusive); counts["hgetall"] > 0 {
		t.Errorf("the values of a small hash were read: %v", counts)
	}
	for key, d := range map[string]driver.Driver{"k": java, "pawl:{k}": locktest.Open(t, s.URL, nil)} {
		write := []string{"HSET", key, "who", "ann"}
		for i := range 100 {
			write = append(write, "user:"+strconv.Itoa(i), "1")
		}
		do(t, raw, write...)
		for _, kind := range testkit.AllKinds[:5] {
			if counts := refusal(d, kind); counts["hgetall"]+counts["hkeys"] > 0 {
				t.Errorf("%s read all fields of %s: %v", kind, key, counts)
			}
		}
	}
}

// If every waiter that joins during a handover checked at the end of the grace period, most would send a third request.
func TestWaiterThatJoinsDuringAHandoverChecksAfterThoseAhead(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	d := locktest.Open(t, s.URL, nil)
	testkit.Eventually(t, "the last waiter checks after the second", func() bool { // The grace may end meanwhile.
		name := uuid.NewV4().String()
		holder := newContender(t, d, driver.Fair, name).get()
		var waiters []*contender
		for range 20 {
			w := newContender(t, d, driver.Fair, name)
			w.refused()
			waiters = append(waiters, w)
		}
		holder.release()
		second, refused := errors.AsType[*driver.HeldError](waiters[1].try())
		last := newContender(t, d, driver.Fair, name).refused()
		return refused && last.Ahead == len(waiters) && last.Again > second.Again && last.Again < second.Again+time.Second
	})
}
