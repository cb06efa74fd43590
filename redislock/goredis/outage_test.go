package goredis_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// patientRueidis returns a client with one shared connection, which it keeps for an hour if that is silent.
func patientRueidis(t *testing.T, addr string, o rueidis.ClientOption) rueidis.Client {
	o.InitAddress, o.ForceSingleClient = []string{addr}, true
	o.PipelineMultiplex, o.ConnWriteTimeout = -1, time.Hour
	c, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// returns fails the test if f blocks for as long as something that never ends.
func returns(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(testkit.Timeout / 2):
		t.Errorf("%s has not returned", what)
	}
}

// rueidis ignores the context of a command while its buffer is full, which the application's own commands can cause.
func TestCallReturnsWhileRueidisHasNoRoom(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := patientRueidis(t, s.Addr, rueidis.ClientOption{RingScaleEachConn: 1, AlwaysPipelining: true})
	d := redislock.New(c, nil)
	defer d.Close()
	acquire(t, d, "before")
	s.Stop()
	defer s.Cont()
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		c.Do(ctx, c.B().Ping().Build())
		cancel()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	returns(t, "Try", func() { try(d, ctx, "orders") })
}

// rueidis closes a connection when a command's deadline passes, and the application's commands on it then fail.
func TestStallKeepsTheSharedConnection(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := patientRueidis(t, s.Addr, rueidis.ClientOption{})
	connection := func() int64 {
		id, err := c.Do(context.Background(), c.B().ClientId().Build()).AsInt64()
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	d := redislock.New(c, nil)
	defer d.Close()
	d.Inspect(t.Context(), "orders")
	before := connection()
	s.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
	defer cancel()
	d.Inspect(ctx, "orders")
	s.Cont()
	if connection() != before {
		t.Error("the application's connection was closed")
	}
}

func TestCloseReturnsWhileTheSubscriptionConnects(t *testing.T) {
	t.Parallel()
	t.Run("go-redis without a read timeout", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		d := goredis.New(single(t, s, redis.Options{ReadTimeout: -1}), nil)
		d.Inspect(t.Context(), "orders")
		s.Stop()
		defer s.Cont()
		d.Watch(t.Context(), "orders")
		returns(t, "Close", func() { d.Close() })
	})
	t.Run("rueidis whose pool is in use", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		c := patientRueidis(t, s.Addr, rueidis.ClientOption{BlockingPoolSize: 1})
		var consumer sync.WaitGroup
		defer consumer.Wait()
		defer s.Do("RPUSH", "jobs", "last")
		consumer.Go(func() { c.Do(t.Context(), c.B().Blpop().Key("jobs").Timeout(0).Build()) })
		testkit.Eventually(t, "BLPOP", func() bool { return strings.Contains(s.Do("INFO", "clients"), "blocked_clients:1") })
		d := redislock.New(c, nil)
		d.Watch(t.Context(), "orders")
		returns(t, "Close", func() { d.Close() })
	})
}

// A renewal of a short lease has less time than a request's first attempt. It must still have dead connections dropped.
func TestRenewalOverADeadPool(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		network := testkit.StartProxy(t, redistest.Start(t).Addr)
		d := open(t, network.Addr, nil)
		fillPool(t, locksOver(t, d), network)
		holds := []driver.Hold{acquire(t, d, "orders").Hold}
		network.Forget()
		renew := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return d.Renew(ctx, holds)[0]
		}
		var failures []string
		for err := renew(300 * time.Millisecond); err != nil; err = renew(300 * time.Millisecond) {
			failures = append(failures, fmt.Sprint(err))
			if len(failures) == 8 { // one, and a busy machine; there are more dead connections
				t.Fatalf("no renewal succeeds: %q", failures)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}
