package run

import (
	"reflect"
	"strings"
	"testing"
)

func TestParseTicket(t *testing.T) {
	want := ticket{Name: "deploy", Kind: "redis", Backend: "0a1b2c3d", Hold: []byte(`{"v":1}`)}
	// Other versions read this text.
	const text = "pawl1.eyJuYW1lIjoiZGVwbG95Iiwia2luZCI6InJlZGlzIiwiYmFja2VuZCI6IjBhMWIyYzNkIiwiaG9sZCI6eyJ2IjoxfX0.249acdf2"
	if got := want.encode(); got != text {
		t.Errorf("encoded as %s", got)
	}
	for _, saved := range []string{text, "\ufeff" + text + "\r\n", "\n\n " + text + "\r", `"` + text + "\"\r",
		text[:40] + "\r\n" + text[40:]} {
		if got, err := parseTicket(saved); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", saved, got, err)
		}
	}
	for saved, cause := range map[string]string{"\ufeff\r\n": "empty", text + "\n" + text: "2 tickets",
		"PAWL_TICKET=" + text: "text before", text + "\ndone": "text follows"} {
		if _, err := parseTicket(saved); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: %v, want %q", saved, err, cause)
		}
	}
	for i := range len(text) {
		for _, damaged := range []string{text[:i], text[:i] + "_" + text[i+1:]} {
			if _, err := parseTicket(damaged); err == nil {
				t.Errorf("%q was accepted", damaged)
			}
		}
	}
}
