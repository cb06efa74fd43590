package console

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Output is standard output or standard error. Everything that the program prints passes through it: it masks
// passwords, and escapes what a terminal would interpret, since names, holders and error replies come from the backend.
// Each Write is filtered by itself, so write whole lines or whole fields.
type Output struct {
	Raw      io.Writer
	Redactor *Redactor
}

// Write filters p and writes it.
func (o Output) Write(p []byte) (int, error) {
	if _, err := io.WriteString(o.Raw, escape(o.Redactor.Redact(string(p)), "\n\t")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Unfiltered returns the writer behind w if w is an Output, else w. It is for the program's own terminal control
// sequences and for the pipe between a worker and its parent.
func Unfiltered(w io.Writer) io.Writer {
	if o, ok := w.(Output); ok {
		return o.Raw
	}
	return w
}

// Escape returns text as one line, with every unprintable character and invalid byte as a Go escape sequence.
func Escape(text string) string { return escape(text, "") }

func escape(text, keep string) string {
	var b strings.Builder
	for i, r := range text {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(r)):
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case strconv.IsPrint(r) || strings.ContainsRune(keep, r):
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

// JSONWriter takes whole lines of JSON and escapes unprintable characters in JSON's own notation, which changes no
// value.
type JSONWriter struct{ io.Writer }

// Write escapes line and writes it.
func (w JSONWriter) Write(line []byte) (int, error) {
	var b []byte
	for _, r := range string(line) {
		if r == '\n' || strconv.IsPrint(r) {
			b = utf8.AppendRune(b, r)
			continue
		}
		for _, u := range utf16.AppendRune(nil, r) {
			b = fmt.Appendf(b, `\u%04x`, u)
		}
	}
	if _, err := w.Writer.Write(b); err != nil {
		return 0, err
	}
	return len(line), nil
}
