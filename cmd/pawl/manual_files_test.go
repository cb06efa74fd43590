//go:build linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file runs the manual's examples for one machine beside the processes that they must exclude.

// addsOrder is a script that appends to the application's file "orders", and then works until the file "go" exists, or the
// test has ended.
const addsOrder = `cd "$SHOP"; echo $$ >>orders; while test -e orders && ! test -e go; do sleep 0.005; done`

// inOwnDirectory returns a sandbox with the same backend and the same $SHOP, but another working directory.
func (s *sandbox) inOwnDirectory() *sandbox {
	return &sandbox{t: s.t, dir: s.t.TempDir(), env: append([]string{"SHOP=" + s.dir}, s.env...)}
}

// orders returns how often addsOrder has begun.
func (s *sandbox) orders() int {
	text, _ := os.ReadFile(s.path("orders"))
	return strings.Count(string(text), "\n")
}

// buildWithWork builds a program of the manual, whose work becomes addsOrder.
func buildWithWork(t *testing.T, program string) string {
	const work = `log.Print("one process at a time gets here")`
	if !strings.Contains(program, work) {
		t.Fatalf("the program lacks the line %s", work)
	}
	program = strings.Replace(program, work, "exec.Command(\"sh\", \"-c\", `"+addsOrder+"`).Run()", 1)
	program = strings.Replace(program, `"log"`, `"log"; "os/exec"`, 1)

	dir := t.TempDir()
	source, binary := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
	if err := os.WriteFile(source, []byte(program), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-o", binary, source).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return binary
}

func TestPagesFileProgramExcludesOtherWorkingDirectories(t *testing.T) {
	t.Parallel()
	program := buildWithWork(t, blocks(pages(t)["docs/backends/files.md"], "go")[0])
	s := onFiles(t)

	first := s.inOwnDirectory().startCommand(exec.Command(program))
	testkit.Eventually(t, "the first copy works", func() bool { return s.orders() == 1 })
	second := s.inOwnDirectory().startCommand(exec.Command(program))
	testkit.Eventually(t, "the second copy waits or works", func() bool {
		inspect := s.start("inspect", "--json", "report")
		inspect.code()
		return strings.Contains(inspect.out.String(), `"waiters":1`) || s.orders() > 1
	})
	if s.orders() > 1 {
		t.Fatal("VIOLATION: two copies of the program hold the lock")
	}

	s.touch("go")
	for _, p := range []*proc{first, second} {
		p.wantCode(0)
		if left, _ := os.ReadDir(p.Dir); len(left) > 0 {
			t.Errorf("the program has left %v in its working directory", left)
		}
	}
	if n := s.orders(); n != 2 {
		t.Errorf("two runs have added %d orders", n)
	}
}

// The line for the transition excludes the old line and the final one, whichever starts first.
func TestPagesTransitionFromFlock(t *testing.T) {
	t.Parallel()
	page := pages(t)["docs/operations/sharing-locks.md"]
	lines := regexp.MustCompile("`(flock .*?)` becomes `(pawl .*?)`").FindStringSubmatch(page)
	transitions := blocks(page, "sh")
	if lines == nil || len(transitions) != 1 {
		t.Fatal("docs/operations/sharing-locks.md has no transition from flock")
	}

	old, final, transition := lines[1], lines[2], transitions[0]
	for _, pair := range [][2]string{{old, transition}, {transition, old}, {final, transition}, {transition, final}} {
		s := onFiles(t)
		start := func(line string) *proc {
			own := s.inOwnDirectory()
			if err := os.WriteFile(own.path("backup.sh"), []byte("#!/bin/sh\n"+addsOrder), 0o700); err != nil {
				t.Fatal(err)
			}
			return own.startCommand(exec.Command("sh", "-c", strings.ReplaceAll(line, "/tmp/", s.dir+"/")))
		}

		first := start(pair[0])
		testkit.Eventually(t, "the first script works", func() bool { return s.orders() == 1 })
		second := start(pair[1])
		testkit.Eventually(t, "the second script ends or works", func() bool {
			select {
			case <-second.done:
				return true
			default:
				return s.orders() > 1
			}
		})
		if s.orders() > 1 || second.code() == 0 {
			t.Fatalf("VIOLATION: %q has run beside %q", pair[1], pair[0])
		}
		second.wantCode(1)

		s.touch("go")
		first.wantCode(0)
		start(pair[1]).wantCode(0)
		if n := s.orders(); n != 2 {
			t.Errorf("two runs have added %d orders", n)
		}
	}
}
