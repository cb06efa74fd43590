package admin

import (
	"context"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
)

// callers starts a replica that makes a call at each interval. A call waits for a lock for two seconds.
func (s *shop) callers(interval time.Duration, call func(context.Context, *pawl.Client)) (stop func()) {
	return s.replica(func(ctx context.Context, c *pawl.Client) {
		var calls sync.WaitGroup
		for task.Sleep(ctx, interval) {
			calls.Go(func() { call(ctx, c.With(pawl.Options{Wait: 2 * time.Second})) })
		}
		calls.Wait()
	})
}

// staysStuck checks the number of stuck locks for two minutes.
func (s *shop) staysStuck(n string) {
	s.t.Helper()
	for second := range 120 {
		if !strings.Contains(s.get("/metrics"), `pawl_store_stuck{store="main"} `+n) {
			s.t.Errorf("after %d s, want %s stuck: %s", second, n, words(s.get("/")))
			return
		}
		time.Sleep(time.Second)
	}
}

func TestLateObserverNoticesALeakedLease(t *testing.T) {
	for interval, noticed := range map[time.Duration]time.Duration{
		300 * time.Millisecond: 125 * time.Second, // The calls overlap, and so share one position.
		5 * time.Second:        30 * time.Second,
		25 * time.Second:       90 * time.Second,
	} {
		t.Run("a call every "+interval.String(), func(t *testing.T) {
			inShop(t, func(s *shop) {
				s.page.Close()
				leaked := s.lock("stock")
				defer s.callers(interval, func(ctx context.Context, c *pawl.Client) { c.Mutex("stock").Do(ctx, working(0)) })()
				time.Sleep(4 * time.Minute)
				reader := pawl.New(s.backend.Share())
				defer reader.Close()
				s.page = New(nil, Store{Name: "main", Client: reader})
				time.Sleep(noticed)
				s.staysStuck("1")
				s.wants("/", "stock is stuck")
				leaked.Unlock()
				time.Sleep(2 * time.Second)
				s.staysStuck("0")
			})
		})
	}
}

func TestOldHoldWithANewWaiterMayBeStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		s.lock("stock")
		time.Sleep(3 * time.Minute)
		defer s.replica(func(ctx context.Context, c *pawl.Client) { c.Mutex("stock").Do(ctx, working(0)) })()
		time.Sleep(2 * time.Second)
		s.wants("/", "stock may be stuck in main")
		s.wantsMetrics(`pawl_store_stuck{store="main"} 0`)
	})
}

func TestLeakedReaderAmongOthersIsStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		if _, err := s.locks.RWMutex("prices").RLocker().Lock(context.Background()); err != nil {
			s.t.Fatal(err)
		}
		defer s.callers(4*time.Second, func(ctx context.Context, c *pawl.Client) {
			c.RWMutex("prices").RLocker().Do(ctx, working(1500*time.Millisecond))
		})()
		stopWriters := s.callers(7*time.Second, func(ctx context.Context, c *pawl.Client) {
			c.RWMutex("prices").Do(ctx, working(0))
		})
		defer stopWriters()
		time.Sleep(70 * time.Second)
		s.staysStuck("1")
		s.wants("/", "prices is stuck, and turns callers away")
		stopWriters()
		time.Sleep(100 * time.Second)
		s.staysStuck("0")
	})
}

func TestLocksThatChangeHandsAreNotStuck(t *testing.T) {
	inShop(t, func(s *shop) {
		if _, err := s.locks.Semaphore("pool", 2).Lock(context.Background()); err != nil {
			s.t.Fatal(err)
		}
		for range 3 {
			defer s.callers(3*time.Second, func(ctx context.Context, c *pawl.Client) {
				c.Mutex("stock").Do(ctx, working(40*time.Second))
				c.Semaphore("pool", 2).Do(ctx, working(20*time.Second))
			})()
		}
		s.staysStuck("0")
		s.staysStuck("0")
	})
}

// crowded is a backend with so many results that its listings are slow.
type crowded struct {
	*memlock.Driver
	takes    time.Duration
	listings atomic.Int64
}

func slowly[T any](ctx context.Context, c *crowded, entries iter.Seq2[T, error]) iter.Seq2[T, error] {
	c.listings.Add(1)
	if task.Sleep(ctx, c.takes) {
		return entries
	}
	return func(yield func(T, error) bool) { yield(*new(T), ctx.Err()) }
}

func (c *crowded) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return slowly(ctx, c, c.Driver.List(ctx, prefix))
}

func (c *crowded) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return slowly(ctx, c, c.Driver.ListResults(ctx, prefix))
}

func TestIdlePageRarelyRepeatsACostlyListing(t *testing.T) {
	for _, takes := range []time.Duration{500 * time.Millisecond, time.Hour} { // the second times out
		synctest.Test(t, func(t *testing.T) {
			backend := &crowded{Driver: memlock.New(), takes: takes}
			locks := pawl.New(backend)
			defer locks.Close()
			s := &shop{t: t, page: New(nil, Store{Name: "main", Client: locks})}
			defer s.page.Close()
			time.Sleep(4 * time.Minute)
			backend.listings.Store(0)
			for range 60 {
				s.get("/metrics")
				time.Sleep(30 * time.Second)
			}
			if n := backend.listings.Swap(0); n < 10 || n > 12 {
				t.Errorf("%v: %d listings in half an hour, want one of locks and one of jobs in five minutes", takes, n)
			}
			s.get("/")
			time.Sleep(2 * time.Second)
			if n := backend.listings.Load(); n != 2 {
				t.Errorf("%v: a viewer has caused %d listings, want 2", takes, n)
			}
		})
	}
}

func TestHoldOfPawlAcquireIsAWarningWithItsExpiry(t *testing.T) {
	for label, stuck := range map[string]bool{"ci:acquire": false, "renewed:acquire": true} {
		inShop(t, func(s *shop) {
			l, err := s.locks.With(pawl.Options{TTL: 10 * time.Minute, Holder: label}).Mutex("deploy").Lock(s.t.Context())
			if err == nil && !stuck {
				_, err = l.Detach()
			}
			if err != nil {
				s.t.Fatal(err)
			}
			defer s.replica(func(ctx context.Context, c *pawl.Client) { c.Mutex("deploy").Do(ctx, working(0)) })()
			time.Sleep(6 * time.Minute)
			if stuck {
				s.wants("/", "deploy is stuck")
				return
			}
			s.wants("/", "Nothing is stuck", "pawl acquire, expires in 4 min")
			s.wants("/lock?store=main&name=deploy", "It is from pawl acquire, and expires in 4 min")
			if text := s.get("/locks.json"); !strings.Contains(text, `"state":"odd"`) {
				s.t.Errorf("it is no warning: %s", text)
			}
		})
	}
}
