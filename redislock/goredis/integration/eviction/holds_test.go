package eviction_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestConformanceOnACache(t *testing.T) {
	s := cache(t, "volatile-lru")
	drivertest.Run(t, drivertest.Harness{
		Open:  func(t testing.TB) driver.Driver { return locktest.Open(t, s.URL, nil) },
		Kinds: testkit.AllKinds, MinTTL: time.Second, WriterFirst: true, Wanted: true,
	})
}

func TestConformanceOfPlainKeysOnACache(t *testing.T) {
	s := cache(t, "volatile-lru")
	drivertest.Run(t, drivertest.Harness{
		Open:  func(t testing.TB) driver.Driver { return openPlain(t, s) },
		Kinds: []driver.Kind{driver.Exclusive}, MinTTL: time.Second,
	})
}

func TestClientOnACache(t *testing.T) {
	s := cache(t, "volatile-lru")
	clienttest.Run(t, clienttest.Harness{
		Open:  func(t testing.TB) driver.Driver { return locktest.Open(t, s.URL, nil) },
		Kinds: testkit.AllKinds,
	})
}

func openPlain(t testing.TB, s *redistest.Server) driver.Driver {
	d, err := plain.Open(t.Context(), s.URL, &plain.Options{Fenced: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// kinds has for each kind of lock a holder, and a request that conflicts with it.
var kinds = map[string]func(c client, name string) (holder, rival pawl.Locker){
	"mutex":  func(c client, n string) (_, _ pawl.Locker) { return c.Mutex(n), c.Mutex(n) },
	"fair":   func(c client, n string) (_, _ pawl.Locker) { return c.FairMutex(n), c.FairMutex(n) },
	"reader": func(c client, n string) (_, _ pawl.Locker) { return c.RWMutex(n).RLocker(), c.RWMutex(n) },
	"writer": func(c client, n string) (_, _ pawl.Locker) { return c.RWMutex(n), c.RWMutex(n).RLocker() },
	"permit": func(c client, n string) (_, _ pawl.Locker) { return c.Semaphore(n, 1), c.Semaphore(n, 1) },
}

func holdersOf(t *testing.T, locks client, name string) []pawl.Holder {
	t.Helper()
	for info, err := range locks.List(t.Context(), name) {
		must(t, "List", err)
		return info.Holders
	}
	return nil
}

// Each step follows an eviction, so that it is the one that finds the lock missing.
func TestHolderKeepsItsLease(t *testing.T) {
	for name, start := range deployments {
		t.Run(name, func(t *testing.T) {
			d := start(t, "volatile-lru")
			mine, theirs := locksOver(t, d.open(t)), locksOver(t, d.goRedis(t))
			for kind, locks := range kinds {
				if name == "Redlock" && kind == "fair" {
					continue
				}
				holder, _ := locks(mine, kind)
				_, rival := locks(theirs, kind)
				lease := acquire(t, holder)

				locktest.EvictAll(t, d.primaries...)
				wantHeld(t, kind, rival)
				locktest.EvictAll(t, d.primaries...)
				must(t, "Renew of "+kind, mine.renew(t, kind, lease))
				locktest.EvictAll(t, d.primaries...)
				if got := holdersOf(t, theirs, kind); len(got) != 1 || got[0].PID == 0 {
					t.Errorf("%s is listed with the holders %+v", kind, got)
				}
				locktest.EvictAll(t, d.primaries...)
				must(t, "Unlock of "+kind, lease.Unlock())

				locktest.EvictAll(t, d.primaries...)
				next := acquire(t, rival)
				if next.Token() <= lease.Token() {
					t.Errorf("VIOLATION: %s: token %d follows %d", kind, next.Token(), lease.Token())
				}
				must(t, "Unlock", next.Unlock())
			}
			testkit.Eventually(t, "no backup of a released lock", func() bool { return backups(d.primaries...) == nil })
		})
	}
}

func TestMergedRequestsKeepBackups(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	mine, theirs := locksOver(t, d.open(t)), locksOver(t, d.goRedis(t))
	leases, errs := make([]*pawl.Lease, 300), make([]error, 300)
	together := func(what string, f func(i int, name string) error) {
		t.Helper()
		task.Each(errs, len(errs), func(i int, _ error) { errs[i] = f(i, fmt.Sprint("stock:", i)) })
		must(t, what, errors.Join(errs...))
	}

	together("TryLock", func(i int, name string) (err error) {
		leases[i], err = mine.Mutex(name).TryLock(t.Context())
		return err
	})
	locktest.EvictAll(t, d.primaries...)
	together("a second TryLock", func(_ int, name string) error {
		if _, err := theirs.Mutex(name).TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			return fmt.Errorf("%s%s: %v", testkit.ViolationIf(err == nil), name, err)
		}
		return nil
	})
	together("Unlock", func(i int, _ string) error { return leases[i].Unlock() })
	if left := backups(d.primaries...); left != nil {
		t.Errorf("%d keys of backups are left, such as %q", len(left), left[0])
	}
}

func TestElectionKeepsItsLeaderAndValue(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	leader := driver.Request{Hold: driver.Hold{Kind: driver.Leader, Name: "scheduler", ID: "a:1", Permits: 1, TTL: ttl},
		Value: []byte("10.0.0.7:80 \x00\xff"), Notify: func(driver.Signal) {}}
	try := func(r driver.Request) error {
		p, err := d.open(t).Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		return err
	}
	must(t, "the first campaign", try(leader))

	locktest.EvictAll(t, d.primaries...)
	rival := leader
	rival.ID, rival.Value = "b:1", nil
	err := try(rival)
	if held, ok := errors.AsType[*driver.HeldError](err); !ok || !slices.Equal(held.By.Value, leader.Value) {
		t.Errorf("%sthe second campaign: %v", testkit.ViolationIf(err == nil), err)
	}
}

// A semaphore has two keys, and the server may evict either.
func TestSemaphoreKeepsItsPermitsAndItsNewLimit(t *testing.T) {
	for _, key := range []string{"pawl:{seats}", "pawl:{seats}:holds"} {
		d := oneServer(t, "volatile-lru")
		mine := locksOver(t, d.open(t))
		first, second := mine.Semaphore("seats", 5), locksOver(t, d.open(t)).Semaphore("seats", 5)
		leases := []*pawl.Lease{acquire(t, first), acquire(t, second)}
		must(t, "Resize", mine.Semaphore("seats", 2).Resize(t.Context()))

		d.primaries[0].Do("DEL", key)
		must(t, "Renew", mine.renew(t, "permit", leases[0]))
		d.primaries[0].Do("DEL", key)
		third := locksOver(t, d.open(t)).Semaphore("seats", 5)
		wantHeld(t, "a third permit of two, without "+key, third)
		must(t, "Unlock", leases[1].Unlock())
		acquire(t, third)
	}
}

// subscription says whether clients receive messages.
type subscription bool

const withMessages, noMessages subscription = true, false

// sharedLayouts opens a driver for each layout that other clients use too.
func sharedLayouts(t *testing.T, messages subscription, f func(t *testing.T, s *redistest.Server, open func() client, kinds []string)) {
	t.Run("Redisson", func(t *testing.T) {
		s, o := cache(t, "volatile-lru"), &redislock.Options{NoMessages: messages == noMessages}
		f(t, s, func() client { return locksOver(t, locktest.Open(t, s.URL+"?layout=redisson", o)) },
			[]string{"mutex", "fair", "reader", "writer"})
	})
	t.Run("plain", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		f(t, s, func() client {
			d, err := plain.Open(t.Context(), s.URL, &plain.Options{Fenced: true, NoMessages: messages == noMessages})
			must(t, "Open", err)
			return locksOver(t, d)
		}, []string{"mutex"})
	})
}

// Another client may have had the lock meanwhile, so the hold does not come back.
func TestHolderInASharedLayoutIsToldAndOthersWait(t *testing.T) {
	sharedLayouts(t, withMessages, func(t *testing.T, s *redistest.Server, open func() client, names []string) {
		mine, theirs := open(), open()
		for _, kind := range names {
			holder, _ := kinds[kind](mine, kind)
			_, rival := kinds[kind](theirs, kind)
			lease := acquire(t, holder)

			locktest.EvictAll(t, s)
			wantHeld(t, kind, rival)
			if err := mine.renew(t, kind, lease); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("%s%s: Renew: %v, want ErrNotHeld", testkit.ViolationIf(err == nil), kind, err)
			}
			wantHeld(t, kind+", while its holder stops", rival)

			holders := holdersOf(t, theirs, kind)
			if len(holders) != 1 {
				t.Fatalf("%s is listed with the holders %+v", kind, holders)
			}
			must(t, "Steal of "+kind, theirs.Steal(t.Context(), kind, holders[0]))
			must(t, "Unlock", acquire(t, rival).Unlock())
		}
		if left := backups(s); left != nil {
			t.Errorf("backups are left: %q", left)
		}
	})
}

// A client checks its holds when its subscription begins. If that found the loss first, no release would be sent.
func TestReleaseInASharedLayoutReportsTheLossAndFreesTheName(t *testing.T) {
	sharedLayouts(t, noMessages, func(t *testing.T, s *redistest.Server, open func() client, names []string) {
		for _, kind := range names {
			holder, _ := kinds[kind](open(), kind)
			_, rival := kinds[kind](open(), kind)
			lease := acquire(t, holder)
			locktest.EvictAll(t, s)
			if err := lease.Unlock(); !errors.Is(err, pawl.ErrLost) {
				t.Errorf("%s%s: Unlock: %v, want ErrLost", testkit.ViolationIf(err == nil), kind, err)
			}
			acquire(t, rival)
		}
	})
}

func TestRedissonSemaphoreIsNotEvicted(t *testing.T) {
	s := cache(t, "volatile-lru")
	open := func() client { return locksOver(t, locktest.Open(t, s.URL+"?layout=redisson", nil)) }
	mine := open()
	lease := acquire(t, mine.Semaphore("seats", 1))
	locktest.EvictAll(t, s)
	wantHeld(t, "the only permit", open().Semaphore("seats", 1))
	must(t, "Renew", mine.renew(t, "permit", lease))
	must(t, "Unlock", lease.Unlock())
}

func TestMinimumHoldSurvives(t *testing.T) {
	keeps := func(t *testing.T, s *redistest.Server, open func() client, names []string) {
		for _, kind := range names {
			holder, _ := kinds[kind](client{Client: open().With(pawl.Options{MinHold: time.Hour})}, kind)
			_, rival := kinds[kind](open(), kind)
			must(t, "Unlock", acquire(t, holder).Unlock())
			locktest.EvictAll(t, s)
			wantHeld(t, "the minimum hold of "+kind, rival)
		}
	}
	sharedLayouts(t, withMessages, keeps)
	d := oneServer(t, "volatile-lru")
	keeps(t, d.primaries[0], func() client { return locksOver(t, d.open(t)) },
		[]string{"mutex", "fair", "reader", "writer", "permit"})
}

// With only keys without a TTL, the server evicts each lock at once, and refuses writes that need memory.
func TestLeaseOutlastsAServerThatIsFullOfPermanentKeys(t *testing.T) {
	d := oneServer(t, "volatile-lru")
	s, mine, theirs := d.primaries[0], locksOver(t, d.open(t)), locksOver(t, d.goRedis(t))
	for kind, locks := range kinds {
		holder, _ := locks(mine, kind)
		_, rival := locks(theirs, kind)
		lease := acquire(t, holder)

		s.Do("CONFIG", "SET", "maxmemory", "1")
		must(t, "Renew of "+kind, mine.renew(t, kind, lease))
		wantHeld(t, kind, rival)
		must(t, "Unlock of "+kind, lease.Unlock())
		locktest.MakeCache(s, "volatile-lru")
	}
}

func TestLeaseOutlastsTheMigrationOfItsSlot(t *testing.T) {
	c := redistest.NewCluster(t, 2, false, 60_000)
	for _, s := range c.Primaries {
		locktest.MakeCache(s, "volatile-lru")
	}
	mine := locksOver(t, locktest.Open(t, c.URL, nil))
	lease := acquire(t, mine.Mutex("orders"))
	slot, from := c.Slot("pawl:{orders}")
	to := c.Primaries[1-slices.Index(c.Primaries, from)]
	c.Migrate(slot, from, to, func() {
		must(t, "Renew", mine.renew(t, "mutex", lease))
		if found := backups(c.Primaries...); len(found) != 2 {
			t.Errorf("VIOLATION: of the backup and its index, a renewal has left %q", found)
		}
	})

	locktest.EvictAll(t, c.Primaries...)
	wantHeld(t, "after the migration", locksOver(t, locktest.Open(t, c.URL, nil)).Mutex("orders"))
	must(t, "Unlock", lease.Unlock())
}
