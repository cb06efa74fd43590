// Package exit has the exit codes of pawl, and [Failure], the error with which a subcommand chooses one. It does not end
// the process: package cli prints the failure, and returns its code.
package exit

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
	OK          = 0
	Conflict    = 1 // the lock is held, or the state does not allow the action
	Usage       = 64
	TickFailed  = 65 // the tick of pawl run --schedule has not succeeded
	Unavailable = 69 // the backend cannot be reached
	Internal    = 70
	Lost        = 75 // the lock was lost
	Permission  = 77 // the backend denies access
)

// Failure ends the program with an exit code and a message.
type Failure struct {
	Code int
	Text string // printed as one line, shortened if it is very long; empty: nothing is printed
	Hint string // printed in full on a line of its own
	Err  error  // the cause, if any

	// Signal, if set, is the signal that asked the program to end. The program dies of it, so that a service manager
	// sees a clean stop.
	Signal os.Signal
}

func (f *Failure) Error() string { return f.Text }
func (f *Failure) Unwrap() error { return f.Err }

// Usagef returns a [Failure] with the code [Usage].
func Usagef(format string, args ...any) error {
	return &Failure{Code: Usage, Text: fmt.Sprintf(format, args...)}
}

// FromBackend classifies an error of a backend. source says where the backend was named, or what was being done.
func FromBackend(source string, err error) *Failure {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	f := &Failure{Code: Unavailable, Err: err}
	text := strings.TrimPrefix(err.Error(), "pawl: ")
	bad, isBad := errors.AsType[*backend.URLError](err)
	switch {
	case isBad:
		f.Code, text = Usage, bad.Text
	case errors.Is(err, pawl.ErrInvalid), errors.Is(err, pawl.ErrMismatch), errors.Is(err, errors.ErrUnsupported):
		f.Code = Usage
	case errors.Is(err, pawl.ErrDenied):
		f.Code = Permission
	case errors.Is(err, fs.ErrPermission):
		f.Code, f.Err = Permission, errors.Join(pawl.ErrDenied, err)
	case errors.Is(err, context.DeadlineExceeded):
		outage := pawl.ErrUnavailable.Error() + ": "
		text = outage + "no response in time: " + strings.Replace(text, outage, "", 1)
	}
	if missing, ok := errors.AsType[*backend.MissingTableError](err); ok {
		f.Hint = "pawl does not create the tables of a layout. These statements do:\n" + missing.Statements
	}
	f.Text = source + ": " + strings.TrimPrefix(text, source+": ") // A backend without a name is called by its URL.
	return f
}
