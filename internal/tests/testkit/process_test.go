//go:build unix

package testkit

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A program is paused and killed together with its children, and Await reports why it is not ready.
func TestProcess(t *testing.T) {
	beat := filepath.Join(t.TempDir(), "beat")
	size := func() int64 {
		st, err := os.Stat(beat)
		if err != nil {
			return 0
		}
		return st.Size()
	}
	p, err := Start(exec.Command("sh", "-c", `while :; do echo x >> "$0"; sleep 0.01; done & wait`, beat),
		filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	Eventually(t, "the child works", func() bool { return size() > 0 })
	if err := p.Stop(); err != nil {
		t.Fatal(err)
	}
	if before := size(); size() != before {
		t.Error("the child works while it is stopped")
	}
	p.Cont()
	before := size()
	Eventually(t, "the child goes on", func() bool { return size() > before })
	p.Kill()
	<-p.Ended()

	p, err = Start(exec.Command("sh", "-c", "echo no disk; exit 1"), filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	unready := errors.New("not ready")
	if err := p.Await(func() error { return unready }); !errors.Is(err, unready) ||
		!strings.Contains(err.Error(), "no disk") {
		t.Errorf("Await returned %v", err)
	}
}

// A Standalone runs its cleanups, and reports failures.
func TestStandalone(t *testing.T) {
	s := &Standalone{}
	var ended []int
	err := s.Try(func() {
		s.Cleanup(func() { ended = append(ended, 1) })
		s.Cleanup(func() { ended = append(ended, 2) })
		s.Fatalf("no %s", "server")
	})
	s.Close()
	if err == nil || err.Error() != "no server" || len(ended) != 2 || ended[0] != 2 {
		t.Errorf("%v, ended %v", err, ended)
	}
}
