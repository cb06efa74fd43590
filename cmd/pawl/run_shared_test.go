//go:build linux

package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// The lines of docs/reference/command.md for shared locks and semaphores admit as many runs as their comments say.
func TestPagesShareLocks(t *testing.T) {
	t.Parallel()
	for name, scripts := range map[string][]string{ // Only the last one waits.
		"a writer waits for readers":  {"export.sh", "export.sh", "import.sh"},
		"a reader waits for a writer": {"import.sh", "export.sh"},
		"a writer waits for a writer": {"import.sh", "import.sh"},
		"a fourth run waits":          {"encode.sh", "encode.sh", "encode.sh", "encode.sh"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			started := func() int { text, _ := os.ReadFile(s.path("started")); return len(text) }
			for _, script := range scripts {
				text := "#!/bin/sh\necho >>started; while ! test -e finish; do sleep 0.05; done\n"
				if err := os.WriteFile(s.path(script), []byte(text), 0o700); err != nil {
					t.Fatal(err)
				}
			}

			var runs []*proc
			admitted := len(scripts) - 1
			for _, script := range scripts[:admitted] {
				runs = append(runs, s.startLineOf(script))
			}
			testkit.Eventually(t, "the admitted runs overlap", func() bool { return started() == admitted })

			last := s.startLineOf(scripts[admitted])
			last.awaitErr("waiting")
			if started() > admitted {
				t.Error("VIOLATION: the last run has not waited")
			}

			s.touch("finish")
			for _, run := range append(runs, last) {
				run.wantCode(0)
			}
		})
	}
}

// startLineOf starts the line of docs/reference/command.md that runs a script. It adds -v, so that a wait is reported.
func (s *sandbox) startLineOf(script string) *proc {
	s.t.Helper()
	for line := range strings.Lines(pages(s.t)["docs/reference/command.md"]) {
		if args, ok := strings.CutPrefix(line, "pawl run "); ok && strings.HasSuffix(args, " ./"+script+"\n") {
			return s.startCommand(exec.Command("sh", "-c", "exec pawl run -v "+args))
		}
	}
	s.t.Fatalf("docs/reference/command.md has no line that runs %s", script)
	return nil
}
