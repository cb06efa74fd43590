package cli

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
)

func TestResultIsPrintedSafely(t *testing.T) {
	for value, want := range map[string]string{
		`{"a": "é\n"}`:            `{"a": "é\n"}`,
		"\x1b[2J\nkind: \xff":     `"\x1b[2J\nkind: \xff" (escaped)`,
		"\u202e":                  `"\u202e" (escaped)`,
		"":                        "(empty)",
		strings.Repeat("a", 5000): strings.Repeat("a", maxShownResult) + " (the first 1024 of 5000 bytes; --json prints all)",
	} {
		if got := describeValueOfResult([]byte(value)); got != want {
			t.Errorf("%.40q is shown as %s, want %s", value, got, want)
		}

		text, err := json.Marshal(newEntry(pawl.Info{Result: &pawl.Result{Value: []byte(value)}}))
		var e entry
		if err != nil || json.Unmarshal(text, &e) != nil {
			t.Fatalf("%s: %v", text, err)
		}
		got := e.Result.Base64
		if e.Result.Value != nil {
			got = []byte(*e.Result.Value)
		}
		if !bytes.Equal(got, []byte(value)) {
			t.Errorf("%.40q is %.80s in JSON", value, text)
		}
	}
}
