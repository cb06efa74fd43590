package cli

import (
	"strings"
	"testing"
)

// The generator prints --name=DefValue, and --wait=0 would mean "do not wait".
func TestManualShowsNoZeroAsADefault(t *testing.T) {
	run, _, err := Manual().Find([]string{"run"})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"wait": "forever", "ttl": "30s", "store-timeout": "10s"} {
		f := run.Flag(name)
		if f.DefValue != "DUR" || strings.Count(f.Usage, "(default") != 1 || !strings.Contains(f.Usage, want) {
			t.Errorf("--%s=%s: %s, want the default %s in the text", name, f.DefValue, f.Usage, want)
		}
	}
}
