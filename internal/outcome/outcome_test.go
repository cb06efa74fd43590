package outcome_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
)

func TestOutermostMarkDecides(t *testing.T) {
	failure := errors.New("failure")
	notApplied, unknown := outcome.NotApplied(failure), outcome.Unknown(failure)
	for name, c := range map[string]struct {
		err  error
		want outcome.Outcome
	}{
		"nil marked as unknown":     {outcome.Unknown(nil), outcome.IsApplied},
		"nil marked as not applied": {outcome.NotApplied(nil), outcome.IsApplied},
		"wrapped":                   {fmt.Errorf("try: %w", notApplied), outcome.IsNotApplied},
		"unknown outside":           {outcome.Unknown(fmt.Errorf("again: %w", notApplied)), outcome.IsUnknown},
		"not applied outside":       {outcome.NotApplied(fmt.Errorf("read: %w", unknown)), outcome.IsNotApplied},
		"unknown joined first":      {errors.Join(unknown, notApplied), outcome.IsUnknown},
		"unknown joined last":       {errors.Join(notApplied, unknown), outcome.IsUnknown},
		"joined with a sentinel":    {errors.Join(driver.ErrNotDone, unknown), outcome.IsUnknown},
	} {
		if got := outcome.Of(c.err); got != c.want {
			t.Errorf("%s: the outcome is %d, want %d", name, got, c.want)
		}
	}
}

func TestMarkHidesOnlyWhatContradictsIt(t *testing.T) {
	for _, c := range []struct {
		err                     error
		inNotApplied, inUnknown bool
	}{
		{driver.ErrHeld, false, false},
		{driver.ErrDone, false, false},
		{driver.ErrMismatch, false, false},
		{driver.ErrNotHeld, false, false},
		{driver.ErrRevoked, false, false},
		{driver.ErrNotDone, true, false},
		{driver.ErrDenied, true, false},
		{driver.ErrInvalid, true, false},
		{errors.ErrUnsupported, true, false},
		{driver.ErrClosed, true, true},
		{driver.ErrUnavailable, true, true},
		{context.DeadlineExceeded, true, true},
	} {
		wrapped := fmt.Errorf("try: %w", c.err)
		if got := errors.Is(outcome.NotApplied(wrapped), c.err); got != c.inNotApplied {
			t.Errorf("NotApplied matches %q: %v", c.err, got)
		}
		if got := errors.Is(outcome.Unknown(wrapped), c.err); got != c.inUnknown {
			t.Errorf("Unknown matches %q: %v", c.err, got)
		}
	}
	if !errors.Is(outcome.NotApplied(context.Canceled), driver.ErrNotDone) {
		t.Error("NotApplied does not match ErrNotDone")
	}
}

func TestMarkKeepsTheTextAndTypesOtherThanResponses(t *testing.T) {
	cause := &fs.PathError{Op: "write", Path: "lock", Err: fs.ErrClosed}
	inner := errors.Join(&driver.HeldError{}, &driver.DoneError{}, cause)
	for _, err := range []error{outcome.NotApplied(inner), outcome.Unknown(inner)} {
		if err.Error() != inner.Error() {
			t.Errorf("the text is %q", err)
		}
		if got, _ := errors.AsType[*fs.PathError](err); got != cause {
			t.Errorf("AsType found %v", got)
		}
		if _, ok := errors.AsType[*driver.HeldError](err); ok {
			t.Error("AsType found the HeldError")
		}
		if _, ok := errors.AsType[*driver.DoneError](err); ok {
			t.Error("AsType found the DoneError")
		}
	}
}
