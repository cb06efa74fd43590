// Package console is how the commands of pawl deal with the terminal: output without passwords and control characters
// ([Output]), messages ([Printer]), tables, a progress line, questions, duration flags, typos and Ctrl-C.
//
// pawl bench and pawl seckill also read the global flags ([GlobalsOf]) and report errors ([ExitError]) through it. The
// other commands use packages cmdkit and exit for that.
package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/process"
)

// Exit codes that all commands use alike.
const (
	Usage       = 64 // bad flags
	Unavailable = 69 // the backend cannot be reached
	Internal    = 70
	Permission  = 77 // the backend denies access
)

// ExitError is an error that names the process's exit code.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string { return e.Err.Error() }
func (e *ExitError) Unwrap() error { return e.Err }

// ExitCode returns Code.
func (e *ExitError) ExitCode() int { return e.Code }

// Exit returns an *ExitError that begins with the command's name.
func Exit(command string, code int, err error) error {
	return &ExitError{code, fmt.Errorf("%s: %w", command, err)}
}

// interrupted is the cause of a context that a signal ended.
type interrupted struct{ sig os.Signal }

func (e interrupted) Error() string { return "interrupted (" + e.sig.String() + ")" }

// Interruptible returns a context that ends with ctx, and at a signal that would end the program, such as Ctrl-C.
// stop ends it, too.
func Interruptible(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 1)
	process.Catch(signals, append(process.Ending(), os.Interrupt)...) // A script's background job starts with it ignored.
	go func() {
		defer signal.Stop(signals)
		select {
		case s := <-signals:
			cancel(interrupted{s})
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// Interrupted returns the exit code and the error for a context of Interruptible that a signal has ended; otherwise 0.
func Interrupted(ctx context.Context) (code int, err error) {
	i, ok := errors.AsType[interrupted](context.Cause(ctx))
	if !ok {
		return 0, nil
	}
	return 128 + process.Number(i.sig), i
}

// Globals are the flags that all commands of the program have.
type Globals struct {
	Prefix       string
	PasswordFile string
	Quiet        bool
	Timeout      time.Duration // for connecting, and for each request
}

// GlobalsOf reads them. A program without one of the flags has its default.
func GlobalsOf(cmd *cobra.Command) Globals {
	value := func(name string) string {
		if f := cmd.Flag(name); f != nil {
			return f.Value.String()
		}
		return ""
	}
	g := Globals{Prefix: value("prefix"), PasswordFile: value("password-file"),
		Quiet: value("quiet") == "true", Timeout: 10 * time.Second}
	if d, err := time.ParseDuration(value("store-timeout")); err == nil {
		g.Timeout = d
	}
	return g
}

// Progress is one line of a terminal that is updated in place.
type Progress struct {
	w               io.Writer
	terminal, shown bool
}

// NewProgress returns the line for w. It stays empty if quiet is true or w is no terminal.
func NewProgress(w io.Writer, quiet bool) *Progress {
	w = Unfiltered(w)
	f, ok := w.(*os.File)
	return &Progress{w: w, terminal: ok && !quiet && isatty.IsTerminal(f.Fd())}
}

// Show replaces the line, and reports whether it did.
func (p *Progress) Show(text string) bool {
	if p.terminal {
		fmt.Fprintf(p.w, "\r%s\x1b[K", Escape(text))
		p.shown = true
	}
	return p.terminal
}

// Clear erases the line.
func (p *Progress) Clear() {
	if p.shown {
		fmt.Fprint(p.w, "\r\x1b[K")
		p.shown = false
	}
}
