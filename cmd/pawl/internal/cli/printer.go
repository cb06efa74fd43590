package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

// printer writes the program's own messages to standard error. It is safe for concurrent use.
type printer struct {
	w              console.Output
	quiet, verbose bool
	format         logFormat

	mu     sync.Mutex
	status bool // the last line is a status line, to be overwritten
}

// fail prints why the program ends, even with --quiet.
func (p *printer) fail(f *failure) {
	if f.text != "" {
		p.print(slog.LevelError, f.text, f.hint)
	}
}

// alert prints a warning that --quiet does not suppress, because the lock may not exclude what the user expects.
func (p *printer) alert(text string) { p.print(slog.LevelWarn, "warning: "+text, "") }

// warn prints a warning about doubtful input or configuration.
func (p *printer) warn(format string, args ...any) { p.note("warning: "+format, args...) }

// note prints a message unless --quiet is set.
func (p *printer) note(format string, args ...any) {
	if !p.quiet {
		p.print(slog.LevelWarn, fmt.Sprintf(format, args...), "")
	}
}

// detail prints a message if --verbose is set.
func (p *printer) detail(format string, args ...any) {
	if p.verbose {
		p.print(slog.LevelInfo, fmt.Sprintf(format, args...), "")
	}
}

// detailOrTerminal is detail, and note on a terminal. It explains to a person what cron must not mail.
func (p *printer) detailOrTerminal(format string, args ...any) {
	if f, ok := p.w.Raw.(*os.File); ok && term.IsTerminal(int(f.Fd())) && !p.verbose {
		p.note(format, args...)
	}
	p.detail(format, args...)
}

// setStatus shows text on a terminal, in a line that the next message replaces.
func (p *printer) setStatus(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprint(p.w.Raw, "\r", console.Escape(p.w.Redactor.Redact(text)), "\x1b[K")
	p.status = true
}

// clearStatus erases the line of setStatus.
func (p *printer) clearStatus() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearStatusLocked()
}

func (p *printer) clearStatusLocked() {
	if p.status {
		fmt.Fprint(p.w.Raw, "\r\x1b[K")
		p.status = false
	}
}

// maxMessage bounds the width of a message, which may repeat an argument or a server's reply.
const maxMessage = 800

// oneLine joins lines, so that text from a backend cannot pose as a message of pawl.
var oneLine = strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ")

func (p *printer) print(level slog.Level, text, hint string) {
	// Redact first: a password that is shortened or escaped is no longer recognized.
	text = console.Fit(oneLine.Replace(console.Reword(p.w.Redactor.Redact(text))), maxMessage)
	if hint != "" {
		text += "\n" + p.w.Redactor.Redact(hint)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearStatusLocked()
	if p.format == "json" {
		p.logger().Log(context.Background(), level, text)
		return
	}
	fmt.Fprintf(p.w, "pawl: %s\n", text)
}

// logger returns a logger in the format of --log-format.
func (p *printer) logger() *slog.Logger {
	o := &slog.HandlerOptions{ReplaceAttr: rewordAttr}
	if p.format == "json" {
		return slog.New(slog.NewJSONHandler(console.JSONWriter{Writer: p.w}, o))
	}
	return slog.New(slog.NewTextHandler(p.w, o))
}

// rewordAttr applies console.Reword to the message and the errors of a log record.
func rewordAttr(_ []string, a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		return slog.Any(a.Key, console.RewordError(err))
	}
	if a.Key == slog.MessageKey {
		return slog.String(a.Key, console.Reword(a.Value.String()))
	}
	return a
}

// driverLogger returns the logger for the warnings of drivers, which use the default one.
func (p *printer) driverLogger() *slog.Logger {
	if p.quiet {
		return slog.New(slog.DiscardHandler)
	}
	return p.logger()
}

// clientLogger returns the logger for the library. It is silent without --verbose, since the commands report what
// matters themselves.
func (p *printer) clientLogger() *slog.Logger {
	if !p.verbose {
		return slog.New(slog.DiscardHandler)
	}
	return p.logger()
}

// logFormat is the flag --log-format.
type logFormat string

func (f *logFormat) String() string {
	if *f == "" {
		return "text"
	}
	return string(*f)
}

func (f *logFormat) Set(s string) error {
	s = strings.ToLower(strings.TrimSpace(s))
	if s != "text" && s != "json" {
		return errors.New("must be text or json")
	}
	*f = logFormat(s)
	return nil
}

func (f *logFormat) Type() string { return "FORMAT" }
