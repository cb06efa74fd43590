package goredis_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// waitsFor puts a waiter in the queue. told is set when its driver notifies it; it never retries by itself.
func waitsFor(t *testing.T, d driver.Driver, name string) (place driver.Place, told *atomic.Bool) {
	t.Helper()
	told = new(atomic.Bool)
	place, err := d.Enter(t.Context(), driver.Request{
		Hold: driver.Hold{Kind: driver.Exclusive, Name: name, ID: "waiter:1", TTL: ttl, Permits: 1},
		Wait: true, Notify: func(driver.Signal) { told.Store(true) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := place.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
	time.Sleep(time.Second) // for the notification that follows the first subscription
	told.Store(false)
	return place, told
}

// A firewall forgets the connection that listens, and tells neither end. The driver finds that out without a request
// of its caller's, and tells a waiter what it missed.
func TestSilentSubscriptionIsReplaced(t *testing.T) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			firewall := testkit.StartProxy(t, s.Addr)
			d := open(t, firewall.Addr, nil)
			holder, locks := pawl.New(open(t, s.Addr, nil)), pawl.New(d)
			defer holder.Close()
			defer locks.Close()
			fillPool(t, locks, firewall)
			lease := locktest.Lock(t, holder, "orders")
			place, told := waitsFor(t, d, "orders")
			firewall.Forget()
			began := time.Now()
			if err := lease.Unlock(); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "the place is told", told.Load)
			t.Logf("the waiter was notified after %v", time.Since(began).Round(time.Millisecond))
			if time.Since(began) > 20*time.Second { // 9 s, and a busy machine
				t.Error("that is too late")
			}
			if _, err := place.Try(t.Context(), 1); err != nil {
				t.Error(err)
			}
		})
	}
}

// A subscription that works is kept, also for a user who may not PING.
func TestSubscriptionIsKept(t *testing.T) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			holder, d := pawl.New(open(t, s.Addr, nil)), open(t, s.Addr, nil)
			defer holder.Close()
			defer d.Close()
			s.Do("ACL", "SETUSER", "default", "-ping")
			defer locktest.Lock(t, holder, "orders").Unlock()
			_, told := waitsFor(t, d, "orders")
			if time.Sleep(7 * time.Second); told.Load() || d.Deaf() != nil {
				t.Errorf("subscribed again: %v; deaf: %v", told.Load(), d.Deaf())
			}
		})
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

// rueidis panics when the server refuses an UNSUBSCRIBE, also one that it sends by itself. So there must be none.
func TestUnsubscribeIsNeverSent(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	network := testkit.StartProxy(t, s.Addr)
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("UNSUBSCRIBE")) {
			t.Errorf("sent %q", data)
		}
		return testkit.Pass
	})
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{network.Addr}, AlwaysPipelining: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := redislock.New(client, &redislock.Options{Replicas: 1})
	defer d.Close()
	acquire(t, openURL(t, s.URL+"?protocol=2", &redislock.Options{NoMessages: true}), "held")
	if _, err := d.Watch(t.Context(), "stays"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	for i := range 300 { // enough unused channels to have the connection replaced
		if _, err := d.Watch(ctx, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	testkit.Eventually(t, "only the channels in use", func() bool {
		channels := s.Do("PUBSUB", "CHANNELS", "pawl:watch:*")
		return strings.Count(channels, "pawl:watch:") == 1 && strings.Contains(channels, "stays")
	})
	os.MkdirAll(filepath.Join(s.Dir, "dump.rdb", "in the way"), 0o700)
	s.Do("CONFIG", "SET", "save", "3600 1")
	s.Do("BGSAVE")
	testkit.Eventually(t, "MISCONF", func() bool { _, err := s.Command("DEL", "x"); return err != nil })
	if err := try(d, t.Context(), "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sTry of a held name: %v", testkit.ViolationIf(err == nil), err)
	}
}

// A user who may not subscribe is noticed, and told about.
func TestUserWithoutPubSubIsReported(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Do("ACL", "SETUSER", "worker", "on", ">sesame", "~*", "+@all", "-subscribe", "allchannels")
	d := over(t, single(t, s, redis.Options{Username: "worker", Password: "sesame"}), nil)
	found := d.Examine(t.Context(), 0)
	if last := found[len(found)-1]; last.Check != "messages" || last.Level != driver.Warning {
		t.Errorf("Examine says %+v", last)
	}
	if err := pawl.New(d).Mutex("a").Do(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
	testkit.Eventually(t, "it is deaf", func() bool { return d.Deaf() != nil })
}
