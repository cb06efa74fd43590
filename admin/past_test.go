package admin

// This file tests what the page says about the time before and between its reads.

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

const stockPage = "/lock?store=main&name=stock"

// unlock force-releases the oldest hold of a lock without the page, as pawl unlock does.
func (s *shop) unlock(name string) {
	s.t.Helper()
	info, err := s.locks.Inspect(s.t.Context(), name)
	if err == nil {
		err = s.locks.Steal(s.t.Context(), name, info.Holders[0])
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// lockWith acquires the lock "stock" with some options.
func (s *shop) lockWith(o pawl.Options) *pawl.Lease {
	s.t.Helper()
	l, err := s.locks.With(o).Mutex("stock").Lock(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return l
}

func TestForceReleaseElsewhereIsNoRelease(t *testing.T) {
	for kind, lock := range map[string]func(*pawl.Client, context.Context) (*pawl.Lease, error){
		"mutex": func(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) { return c.Mutex("stock").Lock(ctx) },
		"semaphore": func(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) {
			return c.Semaphore("stock", 2).Lock(ctx)
		},
		"reader": func(c *pawl.Client, ctx context.Context) (*pawl.Lease, error) {
			return c.RWMutex("stock").RLocker().Lock(ctx)
		},
	} {
		t.Run(kind, func(t *testing.T) {
			inShop(t, func(s *shop) {
				if _, err := lock(s.locks, s.t.Context()); err != nil {
					s.t.Fatal(err)
				}
				time.Sleep(5 * time.Second)
				s.unlock("stock")
				s.wantsFree("stock", "5 sended")
				s.wants("/", "The last lock was stock, ended 1 s ago")
				s.lacks(stockPage, "released")
			})
		})
	}
}

func TestOnlyAHoldThatWasWatchedUntilItsExpiryHasExpired(t *testing.T) {
	unrenewed := pawl.Options{TTL: 30 * time.Second, NoKeepalive: true}
	for name, c := range map[string]struct {
		hold func(*shop)
		want string
	}{
		"not renewed": {func(s *shop) { s.lockWith(unrenewed) }, "expired"},
		"pawl acquire": {func(s *shop) {
			s.lockWith(pawl.Options{TTL: 30 * time.Second, NoKeepalive: true, Holder: "ann:acquire"})
		}, "expired"},
		"force-released before that": {func(s *shop) {
			s.lockWith(unrenewed)
			time.Sleep(20 * time.Second)
			s.unlock("stock")
		}, "ended"},
		"released, with a TTL below the interval of the polls": {func(s *shop) {
			defer s.lockWith(pawl.Options{TTL: 900 * time.Millisecond}).Unlock()
			time.Sleep(5 * time.Second)
		}, "ended"},
		"not renewed before an outage": {func(s *shop) {
			s.lockWith(unrenewed)
			time.Sleep(20 * time.Second)
			s.outage(time.Minute, func() {})
		}, "ended"},
	} {
		t.Run(name, func(t *testing.T) {
			inShop(t, func(s *shop) {
				c.hold(s)
				time.Sleep(time.Minute)
				s.wantsFree("stock", " s"+c.want)
			})
		})
	}
}

// outage keeps the page from reading the backend for d, and calls f at the start of that.
func (s *shop) outage(d time.Duration, f func()) {
	s.backend.Break(errors.New("connection refused"))
	f()
	time.Sleep(d)
	s.backend.Break(nil)
}

func TestEndInAnOutageIsNotDated(t *testing.T) {
	inShop(t, func(s *shop) {
		l := s.lockWith(pawl.Options{TTL: 3 * time.Hour})
		time.Sleep(10500 * time.Millisecond)
		s.outage(time.Hour, func() { l.Unlock() })
		time.Sleep(10 * time.Second)
		s.wantsFree("stock", "≥ 9 sended")
		s.wants("/", "The last lock was stock, ended at most 60 min ago")
	})
}

func TestUsualHoldTimeCountsOnlyOrdinaryHoldsOfKnownLength(t *testing.T) {
	long := pawl.Options{TTL: 3 * time.Hour}
	for name, c := range map[string]struct {
		options pawl.Options
		end     func(*shop, *pawl.Lease)
		counts  bool
	}{
		"released":           {long, func(_ *shop, l *pawl.Lease) { l.Unlock() }, true},
		"with a short TTL":   {pawl.Options{TTL: 900 * time.Millisecond}, func(_ *shop, l *pawl.Lease) { l.Unlock() }, true},
		"in an outage":       {long, func(s *shop, l *pawl.Lease) { s.outage(time.Hour, func() { l.Unlock() }) }, false},
		"in a short restart": {long, func(s *shop, _ *pawl.Lease) { s.outage(time.Second, func() { s.unlock("stock") }) }, false},
		"of a dead holder": {pawl.Options{TTL: 30 * time.Second, NoKeepalive: true},
			func(s *shop, _ *pawl.Lease) { s.unlock("stock") }, false},
		"of pawl acquire, expired": {pawl.Options{TTL: 21 * time.Second, NoKeepalive: true, Holder: "ann:acquire"},
			func(*shop, *pawl.Lease) {}, false},
		"force-released here": {long, func(s *shop, l *pawl.Lease) { s.forceRelease(s.link(stockPage, "break"), l) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			inShop(t, func(s *shop) {
				for range 3 {
					l := s.lockWith(c.options)
					time.Sleep(20 * time.Second)
					c.end(s, l)
					time.Sleep(10 * time.Second)
					l.Unlock()
				}
				s.lock("stock")
				time.Sleep(3 * time.Second)
				if c.counts {
					s.wants(stockPage, "Usually held for 20 s")
				} else {
					s.wants(stockPage, "stock is held")
					s.lacks(stockPage, "Usually")
				}
			})
		})
	}
}

// undated is a backend that does not store when a hold began.
type undated struct{ *memlock.Driver }

func withoutSince(r driver.Record, err error) (driver.Record, error) {
	for i := range r.Holds {
		r.Holds[i].Since = time.Time{}
	}
	return r, err
}

func (d undated) Inspect(ctx context.Context, name string) (driver.Record, error) {
	return withoutSince(d.Driver.Inspect(ctx, name))
}

func (d undated) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		for r, err := range d.Driver.List(ctx, prefix) {
			if !yield(withoutSince(r, err)) {
				return
			}
		}
	}
}

func TestWhatBeganBeforeTheFirstReadIsALowerBound(t *testing.T) {
	inShop(t, func(s *shop) {
		s.lockWith(pawl.Options{TTL: 30 * time.Second, NoKeepalive: true})
		time.Sleep(2 * time.Second)
		s.reopen(undated{s.backend.Share()})
		time.Sleep(5500 * time.Millisecond)
		s.wants("/", "≥ 5 s")
		s.wants(stockPage, "Sinceat least 5 s", "≥ 5 s", "TTL28 s or more (estimated), 22 s left")
	})
}
