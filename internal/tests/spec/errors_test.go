package spec

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// status maps an error as an HTTP handler would.
func status(err error) int {
	held, unavailable := errors.Is(err, pawl.ErrHeld), errors.Is(err, pawl.ErrUnavailable)
	switch {
	case held && unavailable:
		return -1
	case err == nil:
		return 200
	case held:
		return 409
	case unavailable:
		return 503
	}
	return 500
}

// silent is a backend that never responds.
func silent(ctx context.Context, _ testkit.Call) error {
	<-ctx.Done()
	return ctx.Err()
}

func failing(err error) testkit.Fault {
	return func(context.Context, testkit.Call) error { return err }
}

func TestBackendFailuresMatchErrUnavailable(t *testing.T) {
	calls := map[string]func(context.Context, *pawl.Client) error{
		"Do":        func(ctx context.Context, c *pawl.Client) error { return c.Mutex("x").Do(ctx, nothing) },
		"TryDo":     func(ctx context.Context, c *pawl.Client) error { return c.Mutex("x").TryDo(ctx, nothing) },
		"fair":      func(ctx context.Context, c *pawl.Client) error { return c.FairMutex("x").Do(ctx, nothing) },
		"semaphore": func(ctx context.Context, c *pawl.Client) error { return c.Semaphore("x", 2).Do(ctx, nothing) },
		"All": func(ctx context.Context, c *pawl.Client) error {
			return pawl.All(c.Mutex("x"), c.Mutex("y")).Do(ctx, nothing)
		},
		"Once": func(ctx context.Context, c *pawl.Client) error {
			_, err := pawl.Once(ctx, c, "x", time.Hour, func(context.Context) (int, error) { return 0, nil })
			return err
		},
	}
	for backend, c := range map[string]struct {
		fault testkit.Fault
		want  int
	}{
		"silent":  {silent, 503},
		"reset":   {failing(io.EOF), 503},
		"refused": {failing(driver.ErrNotDone), 503},
		"denied":  {failing(driver.ErrDenied), 500},
	} {
		for name, call := range calls {
			for _, wait := range []time.Duration{0, 200 * time.Millisecond, 2 * time.Second} {
				t.Run(fmt.Sprint(backend, "/", name, "/", wait), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						locks := pawl.New(testkit.WithFault(memlock.New(), c.fault)).With(pawl.Options{Wait: wait})
						defer locks.Close()
						var wg sync.WaitGroup
						for range 3 { // one sends the request, and the others queue behind it
							wg.Go(func() {
								if err := call(t.Context(), locks); status(err) != c.want ||
									strings.Contains(err.Error(), "\n") {
									t.Errorf("status %d, want %d, in one line: %v", status(err), c.want, err)
								}
							})
						}
						wg.Wait()
					})
				})
			}
		}
	}
}

// A context's error does not say what was waited for, so the text adds that.
func TestUnavailableSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(testkit.WithFault(memlock.New(), silent)).With(pawl.Options{Wait: time.Second})
		defer locks.Close()
		want(t, "text", locks.Mutex("x").Do(t.Context(), nothing).Error(),
			`pawl: lock "x": backend unavailable: context deadline exceeded`)
	})
}

// What the caller itself causes is not blamed on the backend.
func TestPermanentErrorsDoNotMatchErrUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(testkit.WithFault(memlock.New(), silent))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		want(t, "cancelled", status(locks.Mutex("x").Do(ctx, nothing)), 500)
		want(t, "invalid", status(locks.Mutex("").Do(t.Context(), nothing)), 500)
		locks.Close()
		want(t, "closed", status(locks.Mutex("x").Do(t.Context(), nothing)), 500)
	})
}

// On a contended lock a deadline may pass between two holders, while a request is in flight. That is still "busy".
func TestContentionIsNotUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(testkit.WithFault(memlock.New(), func(ctx context.Context, c testkit.Call) error {
			time.Sleep(2 * time.Millisecond)
			return c.Send(context.WithoutCancel(ctx))
		}))
		defer locks.Close()
		var wg sync.WaitGroup
		for i := range 200 {
			wg.Go(func() {
				m := locks.With(pawl.Options{Wait: time.Duration(50+i) * time.Millisecond}).Mutex("x")
				err := m.Do(t.Context(), func(context.Context) error { time.Sleep(3 * time.Millisecond); return nil })
				if s := status(err); s != 200 && s != 409 {
					t.Errorf("status %d: %v", s, err)
				}
			})
		}
		wg.Wait()
	})
}

// A TryLock that got no response is unavailable, whatever a Lock beside it has learned meanwhile.
func TestTimedOutTryIsNotHeld(t *testing.T) {
	for after := 100 * time.Millisecond; after < 2*time.Second; after += 200 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			backend := memlock.New()
			other := pawl.New(testkit.WithFault(backend, func(ctx context.Context, c testkit.Call) error { return c.Send(ctx) }))
			defer other.Close()
			if _, err := other.FairMutex("x").Lock(t.Context()); err != nil {
				t.Fatal(err)
			}
			locks := pawl.New(testkit.WithFault(backend, func(ctx context.Context, c testkit.Call) error {
				if !c.Request.Wait {
					return silent(ctx, c)
				}
				return c.Send(ctx)
			}))
			defer locks.Close()
			time.AfterFunc(after, func() { locks.FairMutex("x").Do(t.Context(), nothing) })
			_, err := locks.FairMutex("x").TryLock(t.Context())
			if status(err) != 503 {
				t.Errorf("beside a Lock that began after %v: %v", after, err)
			}
		})
	}
}

func TestHeldErrorOfTryDoNamesTheInnerLock(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		l, _ := locks.Mutex("inner").Lock(t.Context())
		err := locks.Mutex("job").TryDo(t.Context(), func(ctx context.Context) error {
			_, err := locks.Mutex("inner").TryLock(ctx)
			return err
		})
		wantIs(t, err, pawl.ErrHeld)
		held, _ := errors.AsType[*pawl.HeldError](err)
		want(t, "name", held.Name, "inner")
		l.Unlock()
	})
}

// An errgroup cancels its context with the first error, and a lease with the reason for its end. Such a cause can match
// any error of a driver, but says nothing about the request in flight.
func TestCancelledWithAnErrorOfPawl(t *testing.T) {
	causes := []error{pawl.ErrHeld, pawl.ErrMismatch, pawl.ErrNotHeld, pawl.ErrClosed, driver.ErrNotDone}
	for _, method := range []string{"Try", "Leave"} {
		for _, cause := range causes {
			t.Run(fmt.Sprint(method, " ", cause), func(t *testing.T) {
				bubble(t, func(t *testing.T, backend *memlock.Driver, other *pawl.Client) {
					ctx, cancel := context.WithCancelCause(t.Context())
					defer cancel(nil)
					locks := pawl.New(testkit.WithFault(backend.Share(), func(call context.Context, c testkit.Call) error {
						if ctx.Err() != nil {
							return c.Send(call)
						}
						if c.Method == "Try" {
							c.Send(call) // it is granted, and the response is lost
						}
						if c.Method != method {
							return errors.New("connection reset")
						}
						cancel(cause)
						<-call.Done()
						return fmt.Errorf("no response: %w", context.Cause(call))
					}))
					defer locks.Close()
					_, err := locks.Mutex("x").TryLock(ctx)
					wantIs(t, err, cause)
					time.Sleep(time.Second)
					if err := other.Mutex("x").TryDo(t.Context(), nothing); err != nil {
						t.Errorf("the abandoned request was not cleaned up: %v", err)
					}
				})
			})
		}
	}
}

func TestHeldErrorDescribesTheHolder(t *testing.T) {
	host, _ := os.Hostname()
	pid := strconv.Itoa(os.Getpid())
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process(pawl.Options{Note: "deploy #812", TTL: 10 * time.Second})
		l := t.must(b.Mutex("x"))
		time.Sleep(time.Second)
		text := `pawl: "x": held by b (pid ` + pid + `, host ` + host + `) "deploy #812"`

		_, err := a.Mutex("x").TryLock(t.Context())
		he, _ := errors.AsType[*pawl.HeldError](err)
		want(t, "text", err.Error(), text)
		want(t, "token", he.Holder.Token, l.Token())
		want(t, "id", he.Holder.ID, l.ID())
		want(t, "remaining", he.Remaining, 9*time.Second)
		want(t, "waiters", he.Waiters, 0)
		want(t, "here", he.Here, false)
		want(t, "since", time.Since(he.Holder.Since), time.Second)
		if errors.Unwrap(err) != nil {
			t.Errorf("a TryLock has no wait to end: %v", errors.Unwrap(err))
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = a.Mutex("x").Lock(ctx)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "text of a wait", err.Error(), text+": gave up: context deadline exceeded")

		const here = `pawl: "x": held by another lease of this client`
		for _, k := range []pawl.Locker{b.Mutex("x"), b.FairMutex("x"),
			b.With(pawl.Options{Note: "other"}).Mutex("x")} {
			_, err = k.TryLock(t.Context())
			he, _ = errors.AsType[*pawl.HeldError](err)
			want(t, "text here", err.Error(), here)
			want(t, "here", he.Here, true)
			want(t, "note", he.Holder.Note, "deploy #812")
		}
		_, err = b.With(pawl.Options{Wait: time.Second}).Mutex("x").Lock(t.Context())
		want(t, "text of a wait here", err.Error(), here+": gave up: context deadline exceeded")

		inner := t.got(t.lock(l.Context(t.Context()), b.Mutex("x")))
		_, err = b.Mutex("x").TryLock(l.Context(t.Context()))
		wantIs(t, err, pawl.ErrHeld)
		inner.Unlock()
		l.Unlock()
	})
}

// No error of a lock is about another outcome too.
func TestErrorsAreDistinct(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{TTL: 3 * time.Second})
		b, _ := t.process()
		sentinels := map[string]error{"held": pawl.ErrHeld, "mismatch": pawl.ErrMismatch, "invalid": pawl.ErrInvalid,
			"not held": pawl.ErrNotHeld, "lost": pawl.ErrLost, "unknown": pawl.ErrUnknown, "closed": pawl.ErrClosed}
		check := func(what string, err error, is ...string) {
			t.Helper()
			if err == nil || !strings.HasPrefix(err.Error(), "pawl: ") {
				t.Errorf("%s: got %v, want an error of pawl", what, err)
			}
			for name, s := range sentinels {
				exp := false
				for _, i := range is {
					exp = exp || i == name
				}
				if errors.Is(err, s) != exp {
					t.Errorf("%s: %v: matches %q: %v", what, err, name, !exp)
				}
			}
		}
		held := t.must(b.Mutex("x"))
		_, err := a.Mutex("x").TryLock(t.Context())
		check("held", err, "held")
		_, err = a.RWMutex("x").TryLock(t.Context())
		check("mismatch", err, "mismatch")
		_, err = a.Mutex("").TryLock(t.Context())
		check("invalid", err, "invalid")
		held.Unlock()
		check("unlocked twice", held.Unlock(), "not held")
		l := t.must(a.Mutex("x"))
		t.store.Expire("x")
		check("lost", l.Err(), "lost")
		check("unlock of a lost one", l.Unlock(), "lost")
		check("lost and unlocked twice", l.Unlock(), "not held")
		check("lost and unlocked", l.Err(), "lost")
		wire.all("Try", fault{Lost: true})
		wire.all("Leave", fault{Never: true})
		_, err = a.Mutex("x").TryLock(t.Context())
		check("unknown lock", err, "unknown")
		wire.heal()
		time.Sleep(2 * time.Second)
		l = t.must(a.Mutex("x"))
		wire.all("Release", fault{Never: true})
		check("unknown unlock", l.Unlock(), "unknown")
		wire.heal()
		time.Sleep(5 * time.Second)
		wire.cut(errBroken)
		_, err = a.Mutex("x").TryLock(t.Context())
		check("store down", err, "unknown")
		wire.cut(errCertain)
		_, err = a.Mutex("x").TryLock(t.Context())
		check("never sent", err)
		wire.reconnect()
		l = t.must(a.Mutex("y"))
		a.Close()
		check("closing", l.Err(), "lost", "closed")
		l.Unlock()
		_, err = a.Mutex("x").TryLock(t.Context())
		check("closed", err, "closed")
	})
}

// The caller has waited for a local lease, which is lost just before the deadline. The backend is not to blame.
func TestWaitBehindALostLeaseIsBusy(t *testing.T) {
	for name, opts := range map[string]pawl.Options{
		"MaxHold":     {MaxHold: 2 * time.Second},
		"NoKeepalive": {NoKeepalive: true, TTL: 3 * time.Second, Margin: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				l := t.must(a.With(opts).Mutex("x"))
				defer l.Unlock()
				wire.next("Try", fault{After: 10 * time.Millisecond})
				_, err := a.With(pawl.Options{Wait: 2*time.Second + time.Millisecond}).Mutex("x").Lock(t.Context())
				wantIs(t, err, pawl.ErrHeld)
			})
		})
	}
}

// The request of a cancelled Lock must not make the name look held until it is cleaned up.
func TestCancelledRequestIsNoHolder(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		wire.next("Try", fault{Lost: true, Hang: true})
		wire.next("Leave", fault{Before: 200 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		ch := t.lock(ctx, a.Mutex("x"))
		cancel()
		wantIs(t, t.ended(ch).err, context.Canceled)
		t.must(a.Mutex("x")).Unlock()
	})
}

func TestFullSemaphoreIsNotBlamedOnOneLease(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		provider := locks.Semaphore("provider", 5)
		for range 5 {
			lease, err := provider.Lock(t.Context())
			wantIs(t, err, nil)
			defer lease.Unlock()
		}
		_, err := provider.TryLock(t.Context())
		wantText(t, err, "all 5 permits are in use")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = provider.Lock(ctx)
		wantText(t, err, "all 5 permits are in use: gave up")
	})
}
