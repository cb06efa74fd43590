//go:build linux

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// abandon leaves a lock that is held for an hour with nobody behind it, and returns its token, or its id where it has
// none.
func (s *sandbox) abandon() string {
	s.t.Helper()
	s.start("run", "--min-hold", "1h", "x", "--", "true").wantCode(0)
	p := s.start("inspect", "--json", "x")
	p.wantCode(0)
	var found struct {
		Holders []struct {
			Token int64
			ID    string
		}
	}
	if err := json.Unmarshal([]byte(p.out.String()), &found); err != nil || len(found.Holders) != 1 {
		s.t.Fatalf("%v: %s", err, p.out.String())
	}
	if h := found.Holders[0]; h.Token == 0 {
		return h.ID
	}
	return strconv.FormatInt(found.Holders[0].Token, 10)
}

// A script names the hold, and takes the lock from no other.
func TestUnlock(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		s.start("unlock", "x").wantCode(1)
		token := s.abandon()
		p := s.start("unlock", "x")
		p.wantCode(64)
		p.wantErr(" --token " + token + " x\n")
		p = s.start("unlock", "--token", token+"0", "x")
		p.wantCode(1)
		p.wantErr("held by")
		s.start("run", "-n", "x", "--", "true").wantCode(1)

		s.start("unlock", "--token", token, "x").wantCode(0)
		s.start("run", "-n", "x", "--", "true").wantCode(0)
		p = s.start("unlock", "--token", token, "x")
		p.wantCode(1)
		p.wantErr("free")
	})
}

// One that lives loses the lock too, and its command ends.
func TestUnlockEndsALiveHolder(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		p, pgid := s.hold(holds, "--ttl", "2", "--print-lock=2")
		testkit.Eventually(t, "pawl prints the token", func() bool { return strings.Contains(p.err.String(), " ttl=") })
		_, token, _ := strings.Cut(p.err.String(), "fence=")
		token, _, _ = strings.Cut(token, " ")
		s.start("unlock", "--token", token, "x").wantCode(0)
		s.start("run", "-w", "60", "x", "--", "true").wantCode(0)
		p.wantCode(75)
		if n := group(pgid); n != 0 {
			t.Errorf("VIOLATION: %d processes are left", n)
		}
	})
}

// A person is shown the holder, and asked.
func TestUnlockAsksForConfirmation(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	token := s.abandon()
	for _, answer := range []struct {
		keys string
		code int
	}{{"\n", 1}, {"n\n", 1}, {ctrlC, -int(syscall.SIGINT)}, {"y\n", 0}} {
		s.start("run", "-n", "x", "--", "true").wantCode(1)
		c := s.on("pawl", "unlock", "x")
		c.await("[y/N]")
		if !strings.Contains(c.text.String(), "token:  "+token) {
			t.Errorf("the terminal shows %q, without the token %s", c.text.String(), token)
		}
		c.keys(answer.keys)
		ws := c.state()
		if got := ws.ExitStatus(); got != answer.code && (!ws.Signaled() || -int(ws.Signal()) != answer.code) {
			t.Errorf("after %q: %v, want %d", answer.keys, ws, answer.code)
		}
	}
	s.start("run", "-n", "x", "--", "true").wantCode(0)
}

// The shell completes the names of locks that are held.
func TestCompletion(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.abandon()
	s.start("run", "--min-hold", "1h", "deploy web", "--", "true").wantCode(0)
	for _, command := range []string{"run", "unlock", "inspect", "ls", "resize"} {
		c := exec.Command("pawl", "__complete", command, "dep")
		c.Dir, c.Env = s.dir, append(os.Environ(), s.env...)
		out, err := c.Output()
		if got := string(out); err != nil || !strings.HasPrefix(got, "deploy web\t") || strings.Contains(got, "x\t") {
			t.Errorf("pawl %s dep: %q, %v", command, got, err)
		}
	}
}
