package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// flaky is a test that runs the given statement in its first run only, and passes when it is repeated.
const flaky = `package flaky

import (
	"os"
	"testing"
)

func TestFlaky(t *testing.T) {
	if _, err := os.Stat("ran"); err == nil {
		return
	}
	os.WriteFile("ran", nil, 0o600)
	%s
}
`

func TestOnlyHarmlessFailuresAreRepeated(t *testing.T) {
	script, err := filepath.Abs("../../scripts/test.sh")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, statement string
		passes          bool
	}{
		{"timeout", `t.Error("no reply within 5s")`, true},
		{"provoked violation", `t.Log("VIOLATION: two holders")`, true},
		{"violation", `t.Error("VIOLATION: two holders")`, false},
		{"violation in a subtest", `t.Run("sub", func(t *testing.T) { t.Fatal("VIOLATION: token fell") })`, false},
		{"panic", `go panic("crash"); select {}`, false},
		{"data race", `t.Error("child process:\nWARNING: DATA RACE")`, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			for name, text := range map[string]string{
				"go.mod": "module flaky\n\ngo 1.26\n", "flaky_test.go": fmt.Sprintf(flaky, c.statement),
			} {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			cmd := exec.Command(script, ".", "-count=1")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=off")
			out, err := cmd.CombinedOutput()
			if passed := err == nil; passed != c.passes {
				t.Errorf("passed: %v, want %v\n%s", passed, c.passes, out)
			}
			if refused := strings.Contains(string(out), "not repeated"); refused == c.passes {
				t.Errorf("refused to repeat: %v\n%s", refused, out)
			}
		})
	}
}
