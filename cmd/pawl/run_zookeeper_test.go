//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// A fleet adds --schedule one machine at a time, as the manual says, and its calls are further apart than a session lasts.
func TestMinHoldOutlastsTheSessionOnZooKeeper(t *testing.T) {
	t.Parallel()
	server := zktest.Start(t, zktest.Config{})
	s := onURL(t, "zk://"+server.Addr+"/locks?timeout=5s")
	plain := func(name string) *proc { return s.start("run", "-n", "--min-hold", "1h", name, "--", "mkdir", name) }
	scheduled := func(name string) *proc {
		return s.start("run", "--schedule", "@yearly", "--min-hold", "1h", "-w", "1", name, "--", "mkdir", name)
	}

	for _, first := range []*proc{plain("a"), scheduled("b")} {
		first.wantCode(0)
		if printed := first.err.String(); printed != "" {
			t.Errorf("pawl printed %q", printed)
		}
	}
	testkit.Eventually(t, "the sessions end", func() bool {
		return strings.Contains(server.Ask("mntr"), "zk_global_sessions\t0\n")
	})

	for _, name := range []string{"a", "b"} {
		if err := os.Remove(filepath.Join(s.dir, name)); err != nil {
			t.Fatal(err)
		}
		plain(name).wantCode(1)
		scheduled(name).code()
		if _, err := os.Stat(filepath.Join(s.dir, name)); err == nil {
			t.Errorf("VIOLATION: %s ran again", name)
		}
	}
}
