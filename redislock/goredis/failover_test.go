package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// underWaiters lets processes wait behind a holder, has something happen, and wants all to get through, one at a time,
// with rising tokens, and notified. open returns the driver of the i-th process, of which the holder is the first.
func underWaiters(t *testing.T, n int, open func(i int) *redislock.Driver, happens func()) {
	t.Helper()
	with := func(i int) *pawl.Client { return pawl.New(open(i)).With(pawl.Options{TTL: ttl}) }
	holder, watcher := with(0), with(1)
	lease := locktest.Lock(t, holder, "orders")
	waiters := locktest.NewWaiters(t, "orders", lease)
	for i := range n {
		waiters.Add(with(2 + i))
	}
	testkit.Eventually(t, "all wait", func() bool {
		r, err := watcher.Inspect(t.Context(), "orders")
		return err == nil && r.Waiters == n
	})
	happens()
	testkit.Eventually(t, "a response", func() bool {
		l, err := watcher.Mutex("orders").TryLock(t.Context())
		if err == nil {
			t.Fatalf("VIOLATION: granted beside the holder, with token %d after %d", l.Token(), lease.Token())
		}
		return errors.Is(err, pawl.ErrHeld)
	})
	if err := lease.Err(); err != nil {
		t.Errorf("the lease did not outlive it: %v", err)
	}
	began := time.Now()
	if err := lease.Unlock(); err != nil {
		t.Errorf("Unlock: %v", err)
	}
	waiters.Wait(began.Add(ttl / 2))
}

// The primary fails under a holder and under waiters. Killed; frozen for good, so that its connections look alive;
// frozen and come back as a replica.
func TestFailoverOverSentinels(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"killed", "frozen", "frozen and back"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			s := locktest.AdvisedSentinel(t)
			open := func(i int) *redislock.Driver { return over(t, sentinels(t, s), locktest.EveryOtherConfirmed(i)) }
			underWaiters(t, 5, open, func() {
				old := s.Primary()
				old.InStep()
				if how == "killed" {
					old.Kill()
				} else {
					old.Stop()
				}
				if s.Primary() == old {
					t.Error("there was no failover")
				}
				if how == "frozen and back" {
					old.Cont()
					// Until a Sentinel has told it, it takes requests as a primary, and loses what they did.
					testkit.Eventually(t, "a replica of the new primary", func() bool { return old.Is("slave") })
				}
			})
		})
	}
}

// Whatever pool and hooks do, scripts that the server forgets are sent again, and a dead subscription is made again.
func TestLostScriptsAndSubscriptionsAreRestored(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw := single(t, s, redis.Options{})
	a, b := pawl.New(over(t, single(t, s, redis.Options{}), nil)), pawl.New(over(t, single(t, s, redis.Options{}), nil))
	for range 5 {
		lease := locktest.Lock(t, a, "orders")
		got := make(chan error, 1)
		go func() { got <- b.Mutex("orders").Do(t.Context(), func(context.Context) error { return nil }) }()
		testkit.Eventually(t, "a waiter", func() bool {
			r, err := a.Inspect(t.Context(), "orders")
			return err == nil && r.Waiters == 1
		})
		raw.ScriptFlush(t.Context())
		raw.ClientKillByFilter(t.Context(), "TYPE", "pubsub")
		testkit.Eventually(t, "a new subscription", func() bool {
			return strings.Contains(raw.ClientList(t.Context()).Val(), " sub=1 ")
		})
		lease.Unlock()
		if err := <-got; err != nil {
			t.Error(err)
		}
	}
}

func TestFirstCallAfterAFailover(t *testing.T) {
	t.Parallel()
	s := locktest.AdvisedSentinel(t)
	all := map[string]*pawl.Client{}
	for name, d := range bothWays(func(o *redislock.Options) drivers { return sentinelWays(t, s, o) }) {
		all[name] = locksOver(t, d)
		locktest.Lock(t, all[name], "before").Unlock()
	}
	old := s.Primary()
	old.InStep()
	old.Kill()
	if s.Primary() == old {
		t.Fatal("there was no failover")
	}
	time.Sleep(3 * time.Second) // the Sentinel that leads it tells its clients last
	for name, locks := range all {
		t.Run(name, func(t *testing.T) { firstCalls(t, locks) })
	}
}

// The address leads to the new primary, and the old one keeps its connections as a replica. The holder keeps its hold,
// and the waiter's subscription moves although it sends no request of its own.
func TestLocksFollowAnAddressToTheNewPrimary(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		old := redistest.Start(t)
		promoted, address := replicaOf(t, old), redistest.StartAddress(t, old)
		holder, confirmed := open(t, address.Addr, nil), open(t, address.Addr, &redislock.Options{Replicas: 1})
		renewsAll(t, holder, 40)
		renewsAll(t, confirmed, 40)
		held := acquire(t, holder, "orders").Hold
		waitsFor(t, open(t, address.Addr, nil), "orders")
		old.InStep()
		promoted.Do("REPLICAOF", "NO", "ONE")
		old.Do("REPLICAOF", "127.0.0.1", fmt.Sprint(promoted.Port()))
		address.MoveTo(promoted)
		began := time.Now()
		testkit.Eventually(t, "the subscription moves", func() bool {
			return strings.Contains(promoted.Do("PUBSUB", "CHANNELS"), "pawl:client:waiter")
		})
		t.Logf("the subscription moved after %v", time.Since(began))
		promoted.InStep()
		for _, d := range []*redislock.Driver{holder, confirmed} {
			var err error
			for range 3 { // as the client would
				if err = d.Renew(t.Context(), []driver.Hold{held})[0]; err == nil {
					break
				}
			}
			if err != nil {
				t.Errorf("Renew: %v", err)
			}
		}
	})
}

func TestDoReportsALeaseThatARestartLost(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		for _, down := range []bool{false, true} {
			s := redistest.Start(t)
			locks := locksOver(t, open(t, s.Addr, &redislock.Options{NoMessages: true})) // so that only the release can tell
			var restart sync.WaitGroup
			err := locks.Mutex("orders").Do(t.Context(), func(context.Context) error {
				if s.Kill(); down { // the first attempts to release find no server
					restart.Go(func() { time.Sleep(200 * time.Millisecond); s.Restart() })
				} else {
					s.Restart()
				}
				return nil
			})
			if restart.Wait(); err == nil {
				t.Errorf("VIOLATION: Do returned nil for a lease that was lost (down: %v)", down)
			}
		}
	})
}

// A connection to an old primary reads a stale copy. Nothing that it finds there counts.
func TestStaleReplicaIsNotBelieved(t *testing.T) {
	t.Parallel()
	nobody, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	s := redistest.Start(t)
	client := clientAt(t, s.Addr)
	all := []driver.Driver{goredis.New(client, nil), goredis.NewRedisson(client, &redislock.Options{Prefix: "java:"}),
		goredis.NewPlain(client, nil)}
	for _, d := range all {
		defer d.Close()
		if err := try(d, t.Context(), "held"); err != nil {
			t.Fatal(err)
		}
	}
	s.Do("REPLICAOF", "127.0.0.1", nobody[strings.LastIndex(nobody, ":")+1:])
	for i, d := range all {
		rival, newer := request("held"), request("acquired at the new primary").Hold
		rival.ID, newer.Token = "rival:1", 1
		place, err := d.Enter(t.Context(), rival)
		if err == nil {
			_, err = place.Try(t.Context(), 1)
		}
		for what, err := range map[string]error{"Try": err, "Renew": d.Renew(t.Context(), []driver.Hold{newer})[0],
			"Release": d.Release(t.Context(), newer, driver.End{})} {
			if !strings.Contains(fmt.Sprint(err), "READONLY") {
				t.Errorf("layout %d: %s at a replica: %v", i, what, err)
			}
		}
	}
}

// A killed primary restarts empty, and refuses writes until Sentinel demotes it. It must not tell a holder that a hold
// is lost which the new primary has.
func TestStalePrimaryWithoutReplicasReportsNoLoss(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	client := clientAt(t, s.Addr)
	all := []driver.Driver{goredis.New(client, nil), goredis.NewRedisson(client, &redislock.Options{Prefix: "java:"}),
		goredis.NewPlain(client, &goredis.PlainOptions{Fenced: true})}
	for _, d := range all {
		defer d.Close()
		// The release of a hold that the driver does not know would write in any case, to bar its ID.
		if err := try(d, t.Context(), "held"); err != nil {
			t.Fatal(err)
		}
	}
	s.Do("FLUSHALL")
	s.Do("CONFIG", "SET", "min-replicas-to-write", "1")
	hold := request("held").Hold
	for i, d := range all {
		errs := map[string]error{"Renew": d.Renew(t.Context(), []driver.Hold{hold})[0],
			"Raise": d.(driver.Raiser).Raise(t.Context(), hold, 1), "Release": d.Release(t.Context(), hold, driver.End{})}
		if r, ok := d.(driver.Resizer); ok {
			errs["Resize"] = r.Resize(t.Context(), "in use at the new primary", 2)
		}
		for what, err := range errs {
			if !strings.Contains(fmt.Sprint(err), "NOREPLICAS") {
				t.Errorf("layout %d: %s: %v", i, what, err)
			}
		}
	}
}

// Nor must it report that a result is deleted, which the new primary still has.
func TestStalePrimaryWithoutReplicasDeletesNoResult(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		s := redistest.Start(t, "--min-replicas-to-write", "1")
		s.Do("CONFIG", "SET", "min-replicas-to-write", "0") // until the restart
		d := open(t, s.Addr, &redislock.Options{NoMessages: true})
		if err := d.PutResult(t.Context(), "report", []byte("1"), time.Hour); err != nil {
			t.Fatal(err)
		}
		stored, err := d.Result(t.Context(), "report")
		if err != nil {
			t.Fatal(err)
		}
		s.Kill()
		s.Restart()
		if err := d.DeleteResult(t.Context(), stored); !strings.Contains(fmt.Sprint(err), "NOREPLICAS") {
			t.Errorf("DeleteResult: %v", err)
		}
		if _, err := d.Result(t.Context(), "report"); !errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("Result: %v; a primary without replicas must still serve reads", err)
		}
	})
}
