//go:build linux

package main

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var crowdOf = flag.Int("crowd", 48, "how many commands TestCrowdLosesNoUpdate runs at once")

// A crowd of commands adds one to a number in a file, and some of their pawls are killed. No update is lost, nobody
// fails, and nothing is left behind.
func TestCrowdLosesNoUpdate(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	s.script("number", "0\n")
	s.script("tokens", "")
	s.script("add.sh", `n=$(cat number); echo $((n+1)) >number.tmp && mv number.tmp number; echo $PAWL_FENCE >>tokens`)
	crowd, killed := *crowdOf, *crowdOf/8
	var ps []*proc
	for range crowd {
		ps = append(ps, s.start("run", "x", "--", "sh", "add.sh"))
	}
	for _, p := range ps[crowd-killed:] {
		time.Sleep(20 * time.Millisecond)
		p.Process.Kill()
	}
	done := int64(0)
	for i, p := range ps {
		switch code := p.code(); {
		case code == 0:
			done++
		case i < crowd-killed:
			t.Errorf("number %d ended with %d: %s", i, code, p.err.String())
		}
	}
	if n := s.number("number"); n < done || n > done+int64(killed) {
		t.Errorf("VIOLATION: %d commands have counted to %d", done, n)
	}
	s.start("run", "x", "--", "sort", "-nc", "tokens").wantCode(0)
	testkit.Eventually(t, "nothing is left but the lock file", func() bool {
		left, _ := os.ReadDir(filepath.Join(s.dir, "state", "pawl", "locks"))
		return len(left) == 1
	})
	s.noOffers()
}
