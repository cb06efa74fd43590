package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
)

// hostile clears the screen, sets the title, writes the clipboard, begins a line, turns text around, and has a C1
// command.
const hostile = "bob\x1b]0;PWNED\x07\x1b[2J\r\npawl: \"deploy\" is free\x1b]52;c;Y3VybA==\x07\u202e\u009b2J\x7f\xff"

func wantPrintable(t *testing.T, what, text string) {
	t.Helper()
	for _, r := range strings.TrimSuffix(text, "\n") {
		if r != '\n' && !strconv.IsPrint(r) {
			t.Errorf("%s reaches the terminal with %q: %q", what, r, text)
			return
		}
	}
}

// Text from the backend cannot control the terminal in any output. In JSON it keeps its value.
func TestForeignTextIsEscaped(t *testing.T) {
	h := pawl.Holder{Label: hostile, Host: hostile, Note: hostile, ID: hostile, PID: 7}
	i := pawl.Info{Name: hostile, Kind: "exclusive", Holders: []pawl.Holder{h}}
	for what, text := range map[string]string{
		"Holder": h.String(), "Holder without a label": pawl.Holder{ID: hostile}.String(),
		"who holds": cmdkit.HeldBy(i.Holders), "HeldError": (&pawl.HeldError{Name: hostile, Holder: h}).Error(),
		"a row of ls": strings.Join(row(i, h), " "),
	} {
		if wantPrintable(t, what, text); strings.Contains(text, "\n") {
			t.Errorf("%s has a line of its own: %q", what, text)
		}
	}
	var b bytes.Buffer
	if err := show(&b, i, "mem:"); err != nil {
		t.Fatal(err)
	}
	wantPrintable(t, "inspect", b.String())
	for _, format := range []console.LogFormat{"text", "json"} {
		b.Reset()
		p := console.Printer{Out: console.Output{Raw: &b}, Format: format, Verbose: true}
		p.Fail(hostile, "")
		p.Note("%s", hostile)
		p.Logger().Warn(hostile, "who", hostile)
		wantPrintable(t, "a message", b.String())
	}
	b.Reset()
	(&console.Printer{Out: console.Output{Raw: &b}}).SetStatus(hostile)
	wantPrintable(t, "the line of who waits", strings.TrimSuffix(strings.TrimPrefix(b.String(), "\r"), "\x1b[K"))
	b.Reset()
	f := exit.FromBackend("run", errors.New(hostile))
	(&console.Printer{Out: console.Output{Raw: &b}}).Fail(f.Text, f.Hint)
	if strings.Count(b.String(), "\n") != 1 {
		t.Errorf("an error reply starts a line of its own: %q", b.String())
	}

	b.Reset()
	if err := json.NewEncoder(console.JSONWriter{Writer: &b}).Encode(newEntry(i)); err != nil {
		t.Fatal(err)
	}
	wantPrintable(t, "JSON", b.String())
	var got entry
	if err := json.Unmarshal(b.Bytes(), &got); err != nil ||
		got.Holders[0].Label != strings.ToValidUTF8(hostile, "\ufffd") {
		t.Errorf("JSON has %q, %v", got.Holders[0].Label, err)
	}
}
