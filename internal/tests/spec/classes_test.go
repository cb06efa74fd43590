package spec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/memlock"
)

// failingCalls is a backend whose reads of holds fail with one error, and whose writes fail with another.
type failingCalls struct {
	*memlock.Driver
	read  error
	write atomic.Pointer[error] // A release may be repeated in the background.
}

func (d *failingCalls) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Driver.Inspect(ctx, name)
	return r, errors.Join(err, d.read)
}

func (d *failingCalls) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return d.unlessFailing(func() error { return d.Driver.Release(ctx, h, end) })
}

func (d *failingCalls) Resize(ctx context.Context, name string, limit int) error {
	return d.unlessFailing(func() error { return d.Driver.Resize(ctx, name, limit) })
}

func (d *failingCalls) DeleteResult(ctx context.Context, r driver.Result) error {
	return d.unlessFailing(func() error { return d.Driver.DeleteResult(ctx, r) })
}

func (d *failingCalls) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return d.unlessFailing(func() error { return d.Driver.PutResult(ctx, name, value, keep) })
}

func (d *failingCalls) unlessFailing(write func() error) error {
	if err := d.write.Load(); err != nil {
		return *err
	}
	return write()
}

// classOf returns which of the two classes of an outage err matches.
func classOf(err error) (class string) {
	for _, target := range []error{pawl.ErrUnavailable, pawl.ErrUnknown} {
		if errors.Is(err, target) {
			class += target.Error()
		}
	}
	return class
}

func TestWriteIsUnknownOnlyIfItMayHaveBeenApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, d := t.Context(), &failingCalls{Driver: memlock.New()}
		locks := pawl.New(d)
		defer locks.Close()
		lease, _ := locks.Mutex("held").Lock(ctx)
		defer lease.Unlock()
		info, _ := locks.Inspect(ctx, "held")
		tick := time.Now().Truncate(time.Hour)
		locks.Schedule("failed", time.Hour).RunTick(ctx, tick, 0, func(context.Context) error { return errGaveUp })
		locks.PauseJob(ctx, "paused", "", "")

		for failure, class := range map[error]string{
			errBroken:        pawl.ErrUnknown.Error(),
			errCertain:       pawl.ErrUnavailable.Error(),
			driver.ErrDenied: "",
		} {
			d.write.Store(&failure)
			for name, err := range map[string]error{
				"Steal":        locks.Steal(ctx, "held", info.Holders[0]),
				"Resize":       locks.Semaphore("permits", 2).Resize(ctx),
				"DeleteResult": locks.DeleteResult(ctx, "once", "id", nil),
				"PauseJob":     locks.PauseJob(ctx, "failed", "", ""),
				"ResumeJob":    locks.ResumeJob(ctx, "paused"),
				"RerunJob":     locks.RerunJob(ctx, "failed", tick, 1),
				"DeleteJob":    locks.DeleteJob(ctx, "failed"),
			} {
				if classOf(err) != class || !errors.Is(err, failure) {
					t.Errorf("%s after %q: got %v, want that error with the class %q", name, failure, err, class)
				}
			}
		}
		d.write.Store(nil)
	})
}

func TestReadIsUnavailableOnlyInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &failingCalls{Driver: memlock.New()}
		locks := pawl.New(d)
		defer locks.Close()
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		for _, row := range []struct {
			ctx     context.Context
			failure error
		}{
			{t.Context(), driver.ErrDenied},
			{t.Context(), driver.ErrInvalid},
			{t.Context(), driverkit.ErrUnreadable},
			{cancelled, context.Canceled},
			{expired, context.DeadlineExceeded},
		} {
			d.read = row.failure
			if _, err := locks.Inspect(row.ctx, "a"); classOf(err) != "" || !errors.Is(err, row.failure) {
				t.Errorf("got %v, want only %q", err, row.failure)
			}
		}
	})
}

// fullPool is a model of a driver whose requests wait for a connection until their context ends.
type fullPool struct {
	*memlock.Driver
	driverkit.Pooled
	mark func(error) error // the outcome of such a request
}

func newFullPool(mark func(error) error) fullPool {
	full := func() error { return &driverkit.PoolError{Err: errors.New("the pool is full")} }
	return fullPool{memlock.New(), driverkit.NewPooled(full), mark}
}

func (d fullPool) Enter(context.Context, driver.Request) (driver.Place, error) { return d, nil }
func (fullPool) Leave(context.Context) error                                   { return nil }

func (d fullPool) Try(ctx context.Context, _ int) (driver.Grant, error) {
	<-ctx.Done()
	return driver.Grant{}, d.mark(fmt.Errorf("no connection: %w", context.Cause(ctx)))
}

// Callers that wait behind the request of another one learn the cause too.
func TestFullPoolIsNamedToEveryCaller(t *testing.T) {
	withDeadline := func(m *pawl.Mutex, ctx context.Context) (*pawl.Lease, error) {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		defer cancel()
		return m.Lock(ctx)
	}
	for name, lock := range map[string]func(*pawl.Mutex, context.Context) (*pawl.Lease, error){
		"TryLock": (*pawl.Mutex).TryLock, "Lock": (*pawl.Mutex).Lock, "Lock with a deadline": withDeadline,
	} {
		synctest.Test(t, func(t *testing.T) {
			locks := pawl.New(newFullPool(outcome.NotApplied))
			defer locks.Close()
			var wg sync.WaitGroup
			for range 5 {
				wg.Go(func() {
					for range 8 { // Later calls find the errors of abandoned requests.
						_, err := lock(locks.Mutex("a"), t.Context())
						named := strings.Count(errText(err), "the pool is full") == 1
						if !named || classOf(err) != pawl.ErrUnavailable.Error() || !errors.Is(err, context.DeadlineExceeded) {
							t.Errorf("%s: got %v, want a timeout that names the pool, without ErrUnknown", name, err)
						}
					}
				})
			}
			wg.Wait()
		})
	}
}

func TestRequestThatMayStillGetAConnectionIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(newFullPool(outcome.Unknown))
		defer locks.Close()
		for _, lock := range []func(context.Context) (*pawl.Lease, error){locks.Mutex("a").TryLock, locks.Mutex("b").Lock} {
			_, err := lock(t.Context())
			wantIs(t, err, pawl.ErrUnavailable, pawl.ErrUnknown)
			wantText(t, err, "the pool is full")
		}
	})
}
