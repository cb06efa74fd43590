package pawl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// An outage leaves a bounded number of goroutines, and everything is cleaned up when it ends.
func TestOutageDoesNotPileUpGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls = 1000
		backend := memlock.New()
		var down atomic.Bool
		down.Store(true)
		c := New(testkit.WithFault(backend, func(ctx context.Context, call testkit.Call) error {
			if !down.Load() {
				return call.Send(ctx)
			}
			if call.Method == "Try" {
				call.Send(ctx)
			}
			<-ctx.Done()
			return ctx.Err()
		})).With(Options{TTL: time.Hour})
		defer c.Close()
		before := runtime.NumGoroutine()
		var wg sync.WaitGroup
		for i := range calls {
			wg.Go(func() { c.Mutex(fmt.Sprint(i)).TryLock(t.Context()) })
		}
		wg.Wait()
		time.Sleep(time.Minute)
		if more := runtime.NumGoroutine() - before; more > calls/4 {
			t.Errorf("%d more goroutines after %d failed TryLock calls", more, calls)
		}
		down.Store(false)
		time.Sleep(time.Minute)
		for r := range backend.List(t.Context(), "") {
			t.Fatalf("left in the backend: %+v", r)
		}
		c.empty(t)
	})
}

func TestCleanupQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(testkit.WithFault(memlock.New(), func(ctx context.Context, call testkit.Call) error {
			if call.Method == "Try" {
				return io.EOF
			}
			<-ctx.Done()
			return ctx.Err()
		})).With(Options{Logger: slog.New(slog.DiscardHandler)})
		for i := range maxCleanupsInDoubt + 1000 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			c.Mutex(fmt.Sprint(i)).TryLock(ctx)
			cancel()
		}
		c.mu.Lock()
		q := &c.cleanups
		if len(q.byID) != maxCleanupsInDoubt || q.recent.Len()+q.overdue.Len() > len(q.byID) || q.byName["0"] != nil {
			t.Errorf("%d cleanups, %d of them ready; the oldest: %v", len(q.byID), q.recent.Len()+q.overdue.Len(),
				q.byName["0"])
		}
		c.mu.Unlock()
		c.Close()
		c.empty(t)
	})
}

func TestStructSizes(t *testing.T) {
	if h, l := unsafe.Sizeof(hold{}), unsafe.Sizeof(Lease{}); h > 224 || l > 96 {
		t.Errorf("a hold has %d bytes and a Lease %d, want at most 224 and 96", h, l)
	}
}

// The clock may not advance between the end of a wait and the next call: in fake time, or if it is coarse.
func TestCleanupFromTheSameInstantIsNoHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(&nullDriver{func(context.Context) error { return &driver.HeldError{Ahead: 1} }})
		defer c.Close()
		m := c.FairMutex("x")
		c.mu.Lock()
		c.trackCleanupLocked(c.newHold(&waiter{target: &m.target}))
		c.mu.Unlock()
		if _, err := m.TryLock(t.Context()); errors.Is(err, ErrHeld) || !errors.Is(err, ErrUnavailable) {
			t.Errorf("TryLock behind a position that its client has left: %v, want ErrUnavailable", err)
		}
	})
}
