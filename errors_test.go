package pawl_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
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

func nothing(context.Context) error { return nil }

// silent is a backend that never responds.
func silent(ctx context.Context, _ testkit.Call) error {
	<-ctx.Done()
	return ctx.Err()
}

func failing(err error) testkit.Fault {
	return func(context.Context, testkit.Call) error { return err }
}

func TestUnavailable(t *testing.T) {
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
func TestNotUnavailable(t *testing.T) {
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

// A repeated release that finds no hold reports a loss if the driver knows that the first one was not applied.
func TestRepeatedReleaseFindsNoHold(t *testing.T) {
	for second, wantErr := range map[error]error{driver.ErrRevoked: pawl.ErrLost, driver.ErrNotHeld: nil} {
		synctest.Test(t, func(t *testing.T) {
			responses := []error{io.EOF, second}
			locks := pawl.New(testkit.WithFault(memlock.New(), func(ctx context.Context, c testkit.Call) (err error) {
				if c.Method != "Release" {
					return c.Send(ctx)
				}
				err, responses = responses[0], responses[1:]
				return err
			}))
			defer locks.Close()
			wantIs(t, locks.Mutex("x").Do(t.Context(), nothing), wantErr)
		})
	}
}

// After a release with an unknown outcome, Once reports success only if its result is in the backend.
func TestOnceAfterALostResponse(t *testing.T) {
	for applied, wantErr := range map[bool]error{true: nil, false: pawl.ErrUnknown} {
		synctest.Test(t, func(t *testing.T) {
			backend, first := memlock.New(), true
			locks := pawl.New(testkit.WithFault(backend, func(ctx context.Context, c testkit.Call) error {
				if c.Method != "Release" || !first {
					return c.Send(ctx)
				}
				if first = false; applied {
					c.Send(ctx)
				} else {
					backend.Wipe()
				}
				return io.EOF
			}))
			defer locks.Close()
			_, err := pawl.Once(t.Context(), locks, "x", time.Hour, func(context.Context) (int, error) { return 1, nil })
			wantIs(t, err, wantErr)
		})
	}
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
