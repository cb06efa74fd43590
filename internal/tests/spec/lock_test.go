package spec

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestTryLockTellsABusyLockFromAFailedBackend(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		stock, sold, busy := 10, 0, 0
		buy := func(ctx context.Context) (int, error) {
			lease, err := locks.Mutex("stock:1001").TryLock(ctx)
			if errors.Is(err, pawl.ErrHeld) {
				return http.StatusTooManyRequests, nil
			}
			if err != nil {
				return http.StatusServiceUnavailable, err
			}
			defer lease.Unlock()
			if stock == 0 {
				return http.StatusGone, nil
			}
			s := stock
			time.Sleep(time.Millisecond)
			stock = s - 1
			return http.StatusOK, nil
		}
		var mu sync.Mutex
		var wg sync.WaitGroup
		for i := range 300 {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 300 * time.Microsecond)
				code, err := buy(t.Context())
				if err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				switch code {
				case http.StatusOK:
					sold++
				case http.StatusTooManyRequests:
					busy++
				}
			})
		}
		wg.Wait()
		wantSafe(t, "sold", sold, 10)
		if busy == 0 {
			t.Error("nobody was turned away")
		}
		backend.Break(errors.New("connection refused"))
		code, _ := buy(t.Context())
		want(t, "store down", code, http.StatusServiceUnavailable)
		backend.Break(nil)
	})
}

func TestDeadlineOfDoEndsTheWorkAndReleases(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		start := time.Now()
		err := locks.Mutex("report").Do(ctx, func(ctx context.Context) error {
			select {
			case <-time.After(time.Hour):
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
		wantIs(t, err, context.DeadlineExceeded)
		want(t, "took", time.Since(start), 5*time.Second)
		l, err := locks.Mutex("report").TryLock(t.Context()) // released although ctx has ended
		want(t, "free", err, error(nil))
		l.Unlock()
	})
}

// sale is an application's code that takes a client.
type sale struct {
	Locks *pawl.Client
	Stock int
}

func (s *sale) Buy(ctx context.Context) error {
	return s.Locks.With(pawl.Options{Wait: time.Second}).Mutex("stock").Do(ctx, func(ctx context.Context) error {
		time.Sleep(400 * time.Millisecond)
		s.Stock--
		return nil
	})
}

// An application can test its code over memlock in fake time.
func TestUnclosedIdleClientLeavesNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sale{Locks: pawl.New(memlock.New()), Stock: 10}
		var wg sync.WaitGroup
		var waited atomic.Int32
		for range 5 {
			wg.Go(func() {
				if errors.Is(s.Buy(t.Context()), pawl.ErrHeld) {
					waited.Add(1)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "stock", s.Stock, 7)
		want(t, "gave up", waited.Load(), int32(2))
		// no Close: nothing is held, so nothing runs, and the bubble ends
	})
}

func TestTimeoutOfTheWaitDoesNotLimitTheWork(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		wait, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		lease, err := locks.Mutex("x").Lock(wait)
		if err != nil {
			t.Fatal(err)
		}
		work := lease.Context(t.Context())
		time.Sleep(time.Hour)
		want(t, "work", work.Err(), error(nil))
		want(t, "lease", lease.Err(), error(nil))
		cancel()

		start := time.Now()
		quick := locks.With(pawl.Options{Wait: 2 * time.Second})
		err = quick.Mutex("x").Do(t.Context(), func(context.Context) error { return nil })
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "waited", time.Since(start), 2*time.Second)
		lease.Unlock()
		err = quick.Mutex("x").Do(t.Context(), func(ctx context.Context) error {
			time.Sleep(time.Minute)
			return ctx.Err()
		})
		want(t, "work outlives the wait limit", err, error(nil))
	})
}

func TestDoReleasesAtAPanic(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		func() {
			defer func() { want(t, "panic", recover(), any("boom")) }()
			locks.Mutex("p").Do(t.Context(), func(context.Context) error { panic("boom") })
		}()
		l, err := locks.Mutex("p").TryLock(t.Context())
		want(t, "free", err, error(nil))
		l.Unlock()
	})
}

func TestEndedContextAcquiresNothing(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(errGaveUp)
		for kind, k := range lockers(a) {
			for _, f := range []func(context.Context) (*pawl.Lease, error){k.Lock, k.TryLock} {
				_, err := f(ctx)
				wantIs(t, err, errGaveUp)
				if errors.Is(err, pawl.ErrHeld) {
					t.Errorf("%s: %v: nobody holds it", kind, err)
				}
			}
		}
		want(t, "calls", wire.Calls("Enter"), 0)
	})
}
