package spec

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// bubble runs a program in fake time over a fresh backend; clients made from the backend contend like processes.
func bubble(t *testing.T, f func(t *testing.T, backend *memlock.Driver, locks *pawl.Client)) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks := pawl.New(backend)
		f(t, backend, locks)
		if err := locks.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

// cut is one client's connection to the backend; down cuts it.
type cut struct {
	*memlock.Driver // by type, not as driver.Driver: that would hide Inspector and Watcher
	down            atomic.Bool
}

func (d *cut) Renew(ctx context.Context, hs []driver.Hold) []error {
	if d.down.Load() {
		errs := make([]error, len(hs))
		for i := range errs {
			errs[i] = io.ErrUnexpectedEOF
		}
		return errs
	}
	return d.Driver.Renew(ctx, hs)
}

func errText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// faultyBackend is a backend, and the faults of its places. A nil hook does nothing.
type faultyBackend struct {
	backend driver.Driver
	try     func(context.Context) error // before
	after   func(context.Context) error // a grant
	leave   func(context.Context) error
	tries   atomic.Int64
}

// faultyClient returns a client whose requests meet s.
func faultyClient(s *faultyBackend) *pawl.Client {
	return pawl.New(testkit.WithFault(s.backend, func(ctx context.Context, c testkit.Call) error {
		var before, after func(context.Context) error
		switch c.Method {
		case "Try":
			s.tries.Add(1)
			before, after = s.try, s.after
		case "Leave":
			before = s.leave
		}
		for _, step := range []func(context.Context) error{before, c.Send, after} {
			if step == nil {
				continue
			} else if err := step(ctx); err != nil {
				return err
			}
		}
		return nil
	}))
}

// hangs is a hook that never responds.
func hangs(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

// delay delays the requests of these methods.
func delay(by time.Duration, methods ...string) testkit.Fault {
	return func(ctx context.Context, c testkit.Call) error {
		if slices.Contains(methods, c.Method) && !task.Sleep(ctx, by) {
			return ctx.Err()
		}
		return c.Send(ctx)
	}
}

func nothing(context.Context) error { return nil }

func want(t testing.TB, what string, got, exp any) {
	t.Helper()
	if got != exp {
		t.Errorf("%s: got %v, want %v", what, got, exp)
	}
}

// wantSafe is want for a value that shows exclusion, the order of tokens, or how often something has run.
func wantSafe(t testing.TB, what string, got, exp any) {
	t.Helper()
	want(t, "VIOLATION: "+what, got, exp)
}

func wantIs(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, x := range targets {
		if !errors.Is(err, x) {
			t.Errorf("%sgot %v, want it to match %v", safety.ViolationIfAccepted(err, x), err, x)
		}
	}
}

func wantText(t testing.TB, err error, parts ...string) {
	t.Helper()
	for _, s := range parts {
		if err == nil || !strings.Contains(err.Error(), s) {
			t.Errorf("got %v, want it to say %q", err, s)
		}
	}
}
