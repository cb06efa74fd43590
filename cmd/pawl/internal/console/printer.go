package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"
)

// Printer writes the program's own messages to standard error. It is safe for concurrent use once its fields are set.
type Printer struct {
	Out            Output
	Quiet, Verbose bool
	Format         LogFormat

	mu     sync.Mutex
	status bool // the last line is a status line, to be overwritten
}

// Fail prints why the program ends, even with --quiet. Without a text, it prints nothing.
func (p *Printer) Fail(text, hint string) {
	if text != "" {
		p.Print(slog.LevelError, text, hint)
	}
}

// Alert prints a warning that --quiet does not suppress, because the lock may not exclude what the user expects.
func (p *Printer) Alert(text string) { p.Print(slog.LevelWarn, "warning: "+text, "") }

// Warn prints a warning about doubtful input or configuration.
func (p *Printer) Warn(format string, args ...any) { p.Note("warning: "+format, args...) }

// Note prints a message unless --quiet is set.
func (p *Printer) Note(format string, args ...any) {
	if !p.Quiet {
		p.Print(slog.LevelWarn, fmt.Sprintf(format, args...), "")
	}
}

// Detail prints a message if --verbose is set.
func (p *Printer) Detail(format string, args ...any) {
	if p.Verbose {
		p.Print(slog.LevelInfo, fmt.Sprintf(format, args...), "")
	}
}

// DetailOrTerminal is Detail, and Note on a terminal. It explains to a person what cron must not mail.
func (p *Printer) DetailOrTerminal(format string, args ...any) {
	if f, ok := p.Out.Raw.(*os.File); ok && term.IsTerminal(int(f.Fd())) && !p.Verbose {
		p.Note(format, args...)
	}
	p.Detail(format, args...)
}

// SetStatus shows text on a terminal, in a line that the next message replaces.
func (p *Printer) SetStatus(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprint(p.Out.Raw, "\r", Escape(p.Out.Redactor.Redact(text)), "\x1b[K")
	p.status = true
}

// ClearStatus erases the line of SetStatus.
func (p *Printer) ClearStatus() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearStatusLocked()
}

func (p *Printer) clearStatusLocked() {
	if p.status {
		fmt.Fprint(p.Out.Raw, "\r\x1b[K")
		p.status = false
	}
}

// maxMessage bounds the width of a message, which may repeat an argument or a server's reply.
const maxMessage = 800

// OneLine joins lines, so that text from a backend cannot pose as a message of pawl.
func OneLine(text string) string { return lineJoiner.Replace(text) }

var lineJoiner = strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ")

// Print prints a message, whatever --quiet and --verbose say. The hint, if any, follows in full on a line of its own.
func (p *Printer) Print(level slog.Level, text, hint string) {
	// Redact first: a password that is shortened or escaped is no longer recognized.
	text = Fit(OneLine(Reword(p.Out.Redactor.Redact(text))), maxMessage)
	if hint != "" {
		text += "\n" + p.Out.Redactor.Redact(hint)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clearStatusLocked()
	if p.Format == "json" {
		p.Logger().Log(context.Background(), level, text)
		return
	}
	fmt.Fprintf(p.Out, "pawl: %s\n", text)
}

// Logger returns a logger in the format of --log-format.
func (p *Printer) Logger() *slog.Logger {
	o := &slog.HandlerOptions{ReplaceAttr: rewordAttr}
	if p.Format == "json" {
		return slog.New(slog.NewJSONHandler(JSONWriter{Writer: p.Out}, o))
	}
	return slog.New(slog.NewTextHandler(p.Out, o))
}

// rewordAttr applies Reword to the message and the errors of a log record.
func rewordAttr(_ []string, a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		return slog.Any(a.Key, RewordError(err))
	}
	if a.Key == slog.MessageKey {
		return slog.String(a.Key, Reword(a.Value.String()))
	}
	return a
}

// DriverLogger returns the logger for the warnings of drivers, which use the default one.
func (p *Printer) DriverLogger() *slog.Logger {
	if p.Quiet {
		return slog.New(slog.DiscardHandler)
	}
	return p.Logger()
}

// ClientLogger returns the logger for the library. It is silent without --verbose, since the commands report what
// matters themselves.
func (p *Printer) ClientLogger() *slog.Logger {
	if !p.Verbose {
		return slog.New(slog.DiscardHandler)
	}
	return p.Logger()
}

// LogFormat is the flag --log-format.
type LogFormat string

func (f *LogFormat) String() string {
	if *f == "" {
		return "text"
	}
	return string(*f)
}

func (f *LogFormat) Set(s string) error {
	s = strings.ToLower(strings.TrimSpace(s))
	if s != "text" && s != "json" {
		return errors.New("must be text or json")
	}
	*f = LogFormat(s)
	return nil
}

func (f *LogFormat) Type() string { return "FORMAT" }
