package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
)

// The exit codes follow sysexits(3) and flock(1). A command that ran has its own.
const (
	exitOK          = 0
	exitConflict    = 1
	exitUsage       = 64
	exitTickFailed  = 65
	exitUnavailable = 69
	exitInternal    = 70
	exitLost        = 75
	exitPermission  = 77
)

// failure ends the program with an exit code and a message.
type failure struct {
	code int
	text string // printed as one line, shortened if it is very long; empty: nothing is printed
	hint string // printed in full on a line of its own
	err  error  // the cause, if any

	// signal, if set, is the signal that asked the program to end. The program dies of it, so that a service manager
	// sees a clean stop.
	signal os.Signal
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.err }

func usage(format string, args ...any) error {
	return &failure{code: exitUsage, text: fmt.Sprintf(format, args...)}
}

// backendFailure classifies an error of a backend. source says where the backend was named, or what was being done.
func backendFailure(source string, err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	f := &failure{code: exitUnavailable, err: err}
	text := strings.TrimPrefix(err.Error(), "pawl: ")
	bad, isBad := errors.AsType[*backend.URLError](err)
	switch {
	case isBad:
		f.code, text = exitUsage, bad.Text
	case errors.Is(err, pawl.ErrInvalid), errors.Is(err, pawl.ErrMismatch), errors.Is(err, errors.ErrUnsupported):
		f.code = exitUsage
	case errors.Is(err, pawl.ErrDenied):
		f.code = exitPermission
	case errors.Is(err, fs.ErrPermission):
		f.code, f.err = exitPermission, errors.Join(pawl.ErrDenied, err)
	case errors.Is(err, context.DeadlineExceeded):
		outage := pawl.ErrUnavailable.Error() + ": "
		text = outage + "no response in time: " + strings.Replace(text, outage, "", 1)
	}
	if missing, ok := errors.AsType[*backend.MissingTableError](err); ok {
		f.hint = "pawl does not create the tables of a layout. These statements do:\n" + missing.Statements
	}
	f.text = source + ": " + text
	return f
}

// failure classifies an error of a request to t.
func (t target) failure(err error) *failure {
	return backendFailure(t.source+": "+backend.Redact(t.url)+t.selection(), err)
}
