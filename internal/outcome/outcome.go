// Package outcome states what became of a request to a backend: applied, not applied, or unknown.
//
// The client cleans up after a request whose outcome is unknown, and after no other. So the code that knows the outcome
// says so with [NotApplied] or [Unknown], and the code that acts on it calls [Of]. Wrapping a marked error, with %w or
// in any other way that errors.Is follows, keeps its outcome. Only another mark changes it.
//
// An error without a mark has the outcome that the contract of package driver gives it.
package outcome

import (
	"errors"
	"reflect"
	"slices"
)

// Package driver exports and documents these errors. They are declared here because driver imports this package.
var (
	ErrHeld     = errors.New("held by another")
	ErrNotHeld  = errors.New("not held")
	ErrDone     = errors.New("already done")
	ErrMismatch = errors.New("name is in use as another kind of lock")
	ErrInvalid  = errors.New("invalid")
	ErrDenied   = errors.New("access denied")
	ErrNotDone  = errors.New("nothing was done")
)

var (
	// responses are the errors that describe the state of a lock. Only a request that the backend decided has one.
	responses = []error{ErrHeld, ErrDone, ErrMismatch, ErrNotHeld}
	// refusals are the errors that say, in an error without a mark, that the request was not applied.
	refusals = []error{ErrHeld, ErrDone, ErrMismatch, ErrInvalid, ErrDenied, ErrNotDone, errors.ErrUnsupported}
)

// Outcome is what became of a request.
type Outcome uint8

const (
	IsApplied    Outcome = iota + 1 // it succeeded
	IsNotApplied                    // it has acquired or released nothing, and never will
	IsUnknown                       // it may have been applied, or may still be
)

// Of returns the outcome of a request that returned err. The outermost mark decides. Among joined errors, an [Unknown]
// mark overrides a [NotApplied] one.
//
// An ErrNotHeld without a mark is unknown, since it is no response to a Try. Callers of Renew and Release check for it
// first.
func Of(err error) Outcome {
	if err == nil {
		return IsApplied
	}
	if marked := outermostMark(err); marked != 0 {
		return marked
	}
	if matchesAny(err, refusals) {
		return IsNotApplied
	}
	return IsUnknown
}

// outermostMark returns the outcome that err is marked with, or 0.
func outermostMark(err error) Outcome {
	switch err := err.(type) {
	case *mark:
		return err.outcome
	case interface{ Unwrap() error }:
		return outermostMark(err.Unwrap())
	case interface{ Unwrap() []error }:
		var worst Outcome
		for _, branch := range err.Unwrap() {
			worst = max(worst, outermostMark(branch))
		}
		return worst
	}
	return 0
}

// NotApplied marks err as the failure of a request that had no effect and never will. It returns nil for nil.
//
// The result has the text of err. It matches ErrNotDone, and what err matches except for ErrHeld, ErrDone, ErrMismatch
// and ErrNotHeld. So an ErrDenied or an ErrInvalid remains permanent.
func NotApplied(err error) error { return newMark(IsNotApplied, err) }

// Unknown marks err as the failure of a request that may have been applied, or may still be. It returns nil for nil.
//
// The result has the text of err. It matches what err matches, except for the errors of this package and
// errors.ErrUnsupported.
func Unknown(err error) error { return newMark(IsUnknown, err) }

func newMark(o Outcome, err error) error {
	if err == nil {
		return nil
	}
	return &mark{outcome: o, err: err}
}

// mark is an error with an outcome. It has no Unwrap, through which errors.Is would find what contradicts the outcome.
type mark struct {
	outcome Outcome
	err     error
}

func (m *mark) Error() string { return m.err.Error() }

func (m *mark) Is(target error) bool {
	switch {
	case matchesAny(target, responses):
		return false
	case m.outcome == IsUnknown && matchesAny(target, refusals):
		return false
	case m.outcome == IsNotApplied && target == ErrNotDone:
		return true
	}
	return errors.Is(m.err, target)
}

// As finds the errors inside m, except for responses such as a *driver.HeldError.
func (m *mark) As(target any) bool {
	result := reflect.ValueOf(target).Elem()
	found := reflect.New(result.Type())
	if !errors.As(m.err, found.Interface()) {
		return false
	}
	if err, ok := found.Elem().Interface().(error); ok && matchesAny(err, responses) {
		return false
	}
	result.Set(found.Elem())
	return true
}

func matchesAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
