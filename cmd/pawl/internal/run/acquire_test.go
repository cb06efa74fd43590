package run

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// The first holder leaves after 40 s, and the response that grants the lock to pawl acquire --fair is lost.
func TestAcquireThatCannotDetach(t *testing.T) {
	for _, c := range []struct {
		name         string
		wait         time.Duration
		otherWaiter  bool
		releaseFails bool

		code int
		hint string
		took time.Duration // to within a second
	}{
		{name: "queues again", wait: time.Minute, took: 42 * time.Second},
		{name: "queues again without -w", took: 42 * time.Second},
		{name: "waits only for the rest of -w", wait: time.Minute, otherWaiter: true, code: exit.Conflict, took: time.Minute},
		{name: "has no time left", wait: 41 * time.Second, code: exit.Unavailable, hint: "was released", took: 42 * time.Second},
		{name: "cannot release", wait: time.Minute, releaseFails: true, code: exit.Unavailable,
			hint: "expires at 2000-01-01T01:00:4", took: 43 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memlock.New()
				defer store.Close()
				holdFairly(t, store, 0, 40*time.Second)
				if c.otherWaiter {
					holdFairly(t, store, time.Second, time.Minute)
				}
				synctest.Wait()
				defer time.Sleep(time.Hour) // until the holders have left

				locks := pawl.New(losesFirstGrant(store.Share(), c.releaseFails)).With(pawl.Options{TTL: time.Hour})
				defer locks.Close()

				begin := time.Now()
				_, _, err := acquireRequest(c.wait).awaitDetached(locks, nil)
				took := time.Since(begin)

				f := &exit.Failure{}
				errors.As(err, &f)
				if f.Code != c.code || !strings.Contains(f.Hint, c.hint) || (took-c.took).Abs() > time.Second {
					t.Errorf("exit %d with %q after %v (%v), want %d with %q after %v",
						f.Code, f.Hint, took, err, c.code, c.hint, c.took)
				}
			})
		})
	}
}

// holdFairly starts a client that queues for the lock x after delay, and holds it for duration.
func holdFairly(t *testing.T, store *memlock.Driver, delay, duration time.Duration) {
	go func() {
		locks := pawl.New(store.Share())
		defer locks.Close()

		time.Sleep(delay)
		err := locks.FairMutex("x").Do(t.Context(), func(context.Context) error {
			time.Sleep(duration)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}()
}

// losesFirstGrant returns a driver that loses the response to its first grant. Its releases take 2 s, or fail.
func losesFirstGrant(d *memlock.Driver, releaseFails bool) driver.Driver {
	var grants atomic.Int64
	fault := func(ctx context.Context, c testkit.Call) error {
		if c.Method == "Release" {
			if releaseFails {
				return io.EOF
			}
			time.Sleep(2 * time.Second)
		}

		err := c.Send(ctx)
		if c.Method == "Try" && err == nil && grants.Add(1) == 1 {
			return io.EOF
		}
		return err
	}
	return struct {
		driver.Driver
		driver.Attacher
	}{testkit.WithFault(d, fault), d}
}

// failingDetacher is a backend that needs a request to detach a hold, as files and Redlock do. Its first ones fail.
type failingDetacher struct {
	*memlock.Driver
	failures int
}

func (d *failingDetacher) Detach(context.Context, driver.Hold) error {
	if d.failures == 0 {
		return nil
	}
	d.failures--
	return io.EOF
}

// clientThrough returns a client that detaches its holds in d, and sends its other requests to faulty.
func (d *failingDetacher) clientThrough(faulty driver.Driver) *pawl.Client {
	return pawl.New(struct {
		driver.Driver
		driver.Attacher
		driver.Detacher
	}{faulty, d, d})
}

func acquireRequest(wait time.Duration) *request {
	g := &cmdkit.Globals{Timeout: 10 * time.Second, Log: console.Printer{Out: console.Output{Raw: io.Discard}}}
	return &request{g: g, name: "x", detached: true, fair: true, wait: wait, conflict: exit.Conflict}
}

func TestAcquireRepeatsAFailedDetachOnce(t *testing.T) {
	for failures, want := range map[int]struct{ code, holds int }{1: {exit.OK, 1}, 100: {exit.Unavailable, 0}} {
		synctest.Test(t, func(t *testing.T) {
			store := memlock.New()
			defer store.Close()
			locks := pawl.New(&failingDetacher{store.Share(), failures})

			_, _, err := acquireRequest(0).awaitDetached(locks, nil)
			locks.Close()

			f := &exit.Failure{}
			errors.As(err, &f)
			record, _ := store.Inspect(t.Context(), "x")
			if f.Code != want.code || len(record.Holds) != want.holds {
				t.Errorf("%d failures: exit %d with %d holds (%v), want %+v", failures, f.Code, len(record.Holds), err, want)
			}
		})
	}
}

// The backend is silent after its first grant, which cannot be detached.
func TestAcquireQueuesAgainOnlyWithinItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &failingDetacher{memlock.New(), 1}
		var tries atomic.Int64
		silent := testkit.WithFault(store, func(ctx context.Context, c testkit.Call) error {
			if c.Method == "Try" && tries.Add(1) > 1 {
				<-ctx.Done()
				return ctx.Err()
			}
			return c.Send(ctx)
		})
		locks := store.clientThrough(silent)
		defer locks.Close()

		const wait = 100 * time.Millisecond
		begin := time.Now()
		_, _, err := acquireRequest(wait).awaitDetached(locks, nil)
		if took := time.Since(begin); err == nil || took != wait {
			t.Errorf("%v after %v, want an error after %v", err, took, wait)
		}
	})
}

// The first grant cannot be detached, and the backend refuses every later request.
func TestRefusalAfterAFailedDetach(t *testing.T) {
	heldBy := func(id string) *driver.HeldError {
		return &driver.HeldError{By: driver.HeldBy{Hold: driver.Hold{ID: id}}}
	}
	for name, c := range map[string]struct {
		refusal func(ownHold string) *driver.HeldError
		code    int
	}{
		"a locked directory": {func(string) *driver.HeldError { return &driver.HeldError{Ahead: -1} }, exit.Unavailable},
		"its own hold":       {heldBy, exit.Unavailable},
		"another holder":     {func(string) *driver.HeldError { return heldBy("other") }, exit.Conflict},
		"another waiter":     {func(string) *driver.HeldError { return &driver.HeldError{Ahead: 1} }, exit.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &failingDetacher{memlock.New(), 1}
				var ownHold string
				refusing := testkit.WithFault(store, func(ctx context.Context, call testkit.Call) error {
					switch {
					case call.Method != "Try":
					case ownHold == "":
						ownHold = call.Request.ID
					default:
						return c.refusal(ownHold)
					}
					return call.Send(ctx)
				})
				locks := store.clientThrough(refusing)
				defer locks.Close()

				_, _, err := acquireRequest(time.Minute).awaitDetached(locks, nil)

				f := &exit.Failure{}
				errors.As(err, &f)
				if f.Code != c.code {
					t.Errorf("exit %d (%v), want %d", f.Code, err, c.code)
				}
			})
		})
	}
}

func TestConflictWithoutAHolderClaimsNone(t *testing.T) {
	err := acquireRequest(time.Second).notAcquired(&pawl.HeldError{Name: "x"}, time.Second)

	f := &exit.Failure{}
	errors.As(err, &f)
	if f.Code != exit.Conflict || !strings.Contains(f.Text, "busy with other callers") {
		t.Errorf("exit %d: %v", f.Code, err)
	}
}
