package pawl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
)

func TestEveryDriverErrorHasOneClass(t *testing.T) {
	for _, c := range []struct {
		err     error
		certain bool
		result  attemptResult
	}{
		{driver.ErrHeld, true, held},
		{&driver.HeldError{}, true, held},
		{driver.ErrDone, true, rejected},
		{&driver.DoneError{}, true, rejected},
		{driver.ErrMismatch, true, rejected},
		{&driver.MismatchError{}, true, rejected},
		{driver.ErrInvalid, true, rejected},
		{driver.ErrDenied, true, rejected},
		{errors.ErrUnsupported, true, rejected},
		{driverkit.ErrClosed, true, rejected},
		{driver.ErrNotDone, true, notSent},
		{driverkit.ErrLeft, true, notSent},

		{driver.ErrNotHeld, false, unknown},
		{driver.ErrRevoked, false, unknown},
		{driver.ErrUnavailable, false, unknown},
		{context.Canceled, false, unknown},
		{context.DeadlineExceeded, false, unknown},
		{io.EOF, false, unknown},

		// A closed driver can neither retry nor clean up.
		{driver.ErrClosed, false, rejected},
		{driverkit.ErrInterrupted, false, rejected},
		{outcome.Unknown(driverkit.ErrClosed), false, rejected},

		{outcome.NotApplied(io.EOF), true, notSent},
		{outcome.NotApplied(&driver.HeldError{}), true, notSent},
		{outcome.NotApplied(driver.ErrDenied), true, rejected},
		{outcome.Unknown(driver.ErrNotDone), false, unknown},
		{outcome.Unknown(&driver.HeldError{}), false, unknown},
		{outcome.Unknown(driver.ErrDenied), false, unknown},
		{errors.Join(driver.ErrHeld, outcome.Unknown(io.EOF)), false, unknown},
	} {
		for _, err := range []error{c.err, fmt.Errorf("try: %w", c.err)} {
			if got := driver.Certain(err); got != c.certain {
				t.Errorf("Certain(%q) = %v", err, got)
			}
			if got := resultOf(err); got != c.result {
				t.Errorf("resultOf(%q) = %d, want %d", err, got, c.result)
			}
		}
	}
	if driver.Certain(nil) || resultOf(nil) != granted {
		t.Error("nil is not a grant")
	}
}
