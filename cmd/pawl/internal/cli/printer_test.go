package cli

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
)

// attack clears the screen, sets the title, writes the clipboard, begins a line, turns text around, and has a C1
// command.
const attack = "bob\x1b]0;PWNED\x07\x1b[2J\r\npawl: \"deploy\" is free\x1b]52;c;Y3VybA==\x07\u202e\u009b2J\x7f\xff"

func tame(t *testing.T, what, text string) {
	t.Helper()
	for _, r := range strings.TrimSuffix(text, "\n") {
		if r != '\n' && !strconv.IsPrint(r) {
			t.Errorf("%s reaches the terminal with %q: %q", what, r, text)
			return
		}
	}
}

// Whatever others wrote is shown and commands nothing, on every way to a person; in JSON it keeps its value.
func TestStrangersWords(t *testing.T) {
	h := pawl.Holder{Label: attack, Host: attack, Note: attack, ID: attack, PID: 7}
	i := pawl.Info{Name: attack, Kind: "exclusive", Holders: []pawl.Holder{h}}
	for what, text := range map[string]string{
		"Holder": h.String(), "Holder without a label": pawl.Holder{ID: attack}.String(),
		"who holds": heldBy(i.Holders), "HeldError": (&pawl.HeldError{Name: attack, Holder: h}).Error(),
		"a row of ls": strings.Join(row(i, h), " "),
	} {
		if tame(t, what, text); strings.Contains(text, "\n") {
			t.Errorf("%s has a line of its own: %q", what, text)
		}
	}
	var b bytes.Buffer
	if err := show(&b, i); err != nil {
		t.Fatal(err)
	}
	tame(t, "inspect", b.String())
	for _, format := range []logFormat{"text", "json"} {
		b.Reset()
		p := printer{w: console.Output{Raw: &b}, format: format, verbose: true}
		p.error(attack)
		p.note("%s", attack)
		p.logger().Warn(attack, "who", attack)
		tame(t, "a message", b.String())
	}
	b.Reset()
	(&printer{w: console.Output{Raw: &b}}).overwrite(attack)
	tame(t, "the line of who waits", strings.TrimSuffix(strings.TrimPrefix(b.String(), "\r"), "\x1b[K"))
	if got := storeFailure("run", &pawl.HeldError{Name: "x", Holder: h}).text; strings.Contains(got, "\n") {
		t.Errorf("a server begins a line: %q", got)
	}

	b.Reset()
	if err := json.NewEncoder(console.JSONWriter{Writer: &b}).Encode(newEntry(i)); err != nil {
		t.Fatal(err)
	}
	tame(t, "JSON", b.String())
	var got entry
	if err := json.Unmarshal(b.Bytes(), &got); err != nil ||
		got.Holders[0].Label != strings.ToValidUTF8(attack, "\ufffd") {
		t.Errorf("JSON has %q, %v", got.Holders[0].Label, err)
	}
}
