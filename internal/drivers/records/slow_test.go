package records_test

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
)

// slowServer takes 2 s for each request once it is slow, so a renewal has no time for a read and a write.
type slowServer struct {
	*server
	slow     atomic.Bool
	nextLoss atomic.Pointer[loss] // of the next write
}

// loss is what a write loses.
type loss string

const (
	lostRequest  loss = "request"
	lostResponse loss = "response"
)

// newSlowServer returns a server that applies a slow request after the given part of its time.
func newSlowServer(m *memory, appliesAfter time.Duration) *slowServer {
	s := &slowServer{}
	s.server = &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
		if verb == "watch" || !s.slow.Load() {
			return send()
		}
		var lost loss
		if verb == "put" {
			lost = *cmp.Or(s.nextLoss.Swap(nil), new(loss))
		}
		var err error
		if lost != lostRequest && task.Sleep(ctx, appliesAfter) {
			err = send()
		}
		if lost != "" {
			<-ctx.Done()
		}
		task.Sleep(ctx, 2*time.Second-appliesAfter)
		return cmp.Or(ctx.Err(), err)
	}}
	return s
}

func TestLeaseOutlastsOneTimeoutOnASlowServer(t *testing.T) {
	for _, c := range []struct {
		watched bool
		ttl     time.Duration
	}{
		{false, 30 * time.Second},
		{true, 30 * time.Second},
		{true, 15 * time.Second},  // as beside client-go
		{false, 10 * time.Minute}, // Each renewal begins with a read, for the backend's clock.
	} {
		for _, lost := range []loss{lostRequest, lostResponse} {
			for _, appliesAfter := range []time.Duration{100 * time.Millisecond, 1900 * time.Millisecond} {
				name := fmt.Sprintf("watched=%v, TTL %v, lost %s, applied after %v", c.watched, c.ttl, lost, appliesAfter)
				scenario(t, name, func(t *testing.T, m *memory) {
					s := newSlowServer(m, appliesAfter)
					var store records.Store = s
					if c.watched {
						store = watchingServer{s.server}
					}
					client, _ := open(t, store, records.Options{Retention: -1})
					l := must(client.With(pawl.Options{TTL: c.ttl}).Mutex("x").Lock(t.Context()))
					s.nextLoss.Store(&lost)
					s.slow.Store(true)
					time.Sleep(4 * c.ttl)
					s.slow.Store(false)
					check(t, l.Unlock())
				})
			}
		}
	}
}

// deniedWatch is a server whose watch is not permitted.
type deniedWatch struct{ *slowServer }

func (deniedWatch) Watch(context.Context, string, func(records.Object)) error {
	return driver.ErrDenied
}

// A lease of the default TTL is sure to have time for four attempts.
func TestRenewalOnASlowServerOutlastsAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowServer(newMemory(), 100*time.Millisecond)
		_, d := open(t, deniedWatch{s}, records.Options{})
		h := acquire(t, d, driver.Exclusive, "a:1", 30*time.Second)
		s.nextLoss.Store(new(lostResponse))
		s.slow.Store(true)
		renewInFourAttempts(t, d, h)
	})
}

// The server has time for a read and a write, and the lease for only two attempts. No watch replaces the cached version.
func TestRenewalWithADeniedWatchReadsAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowServer(newMemory(), 100*time.Millisecond)
		_, d := open(t, deniedWatch{s}, records.Options{})
		h := acquire(t, d, driver.Exclusive, "a:1", 30*time.Second)
		s.nextLoss.Store(new(lostResponse))
		s.slow.Store(true)
		attempt := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			return d.Renew(ctx, []driver.Hold{h})[0]
		}
		if attempt() == nil {
			t.Fatal("the first attempt had a response")
		}
		check(t, attempt())
	})
}

// renewInFourAttempts renews h as the client does, and returns when the successful attempt began.
func renewInFourAttempts(t *testing.T, d *records.Driver, h driver.Hold) (sent time.Time) {
	t.Helper()
	var err error
	for range 4 {
		time.Sleep(time.Second)
		sent = time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		err = d.Renew(ctx, []driver.Hold{h})[0]
		cancel()
		if err == nil {
			return sent
		}
	}
	t.Fatalf("the fourth attempt: %v", err)
	return sent
}

// The client counts a hold's validity from the call that succeeds. The write of an earlier call must not count for it.
func TestRenewalIsNotConfirmedByAnEarlierWrite(t *testing.T) {
	for _, watched := range []bool{false, true} {
		scenario(t, fmt.Sprint("watched=", watched), func(t *testing.T, m *memory) {
			const ttl = 30 * time.Second
			s := newSlowServer(m, time.Second)
			var store records.Store = s
			if watched {
				store = watchingServer{s.server}
			}
			d := newDriver(t, store)
			h := acquire(t, d, driver.Exclusive, "a:1", ttl)
			s.nextLoss.Store(new(lostResponse))
			s.slow.Store(true)
			sent := renewInFourAttempts(t, d, h)
			time.Sleep(time.Until(sent.Add(ttl - time.Millisecond)))
			_, rival := open(t, ahead(m, 0), records.Options{Skew: time.Millisecond})
			wantRefused(t, rival, driver.Exclusive)
		})
	}
}

// A new connection can make one read slow. If the renewal waited for its next attempt, the lease might end first.
func TestRenewalWritesAfterOneSlowRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := ahead(newMemory(), 0)
		d := newDriver(t, s)
		h := acquire(t, d, driver.Exclusive, "a:1", time.Hour)
		time.Sleep(20 * time.Minute)
		s.intercept = func(_ context.Context, verb string, send func() error) error {
			if verb == "get" {
				time.Sleep(2500 * time.Millisecond)
			}
			return send()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		check(t, d.Renew(ctx, []driver.Hold{h})[0])
	})
}

// Package s3lock gets rid of dead idle connections only with a read.
func TestUnwatchedRenewalReadsAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := ahead(newMemory(), 0)
		c, _ := open(t, s, records.Options{})
		var dead atomic.Bool
		s.intercept = func(ctx context.Context, verb string, send func() error) error {
			if verb == "get" {
				dead.Store(false)
			}
			if dead.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
			return send()
		}
		l := must(c.Mutex("x").Lock(t.Context()))
		dead.Store(true)
		time.Sleep(time.Minute)
		check(t, l.Unlock())
	})
}
