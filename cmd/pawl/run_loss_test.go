//go:build linux

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// goneBefore watches a process group until it is gone, which must be before the instant at which the backend could give
// the name to another.
func goneBefore(t *testing.T, pgid int, frozen time.Time, ttl time.Duration) {
	t.Helper()
	last, stall := watchGroup(t, pgid, frozen)
	after := last.Sub(frozen) // and not when a busy test saw that it was gone
	t.Logf("gone %v after the backend froze; the trust deadline is at most %v, the ttl %v", after, ttl-ttl/10, ttl)
	if after > ttl {
		t.Errorf("%sgone %v after the backend froze, ttl %v", testkit.ViolationIf(after-stall > ttl), after, ttl)
	}
}

// The backend stops answering: the command is told, and is gone before anybody else could get the lock.
func TestPausedBackendStopsTheCommand(t *testing.T) {
	const ttl = 6 * time.Second
	t.Parallel()
	for _, c := range []struct {
		name, script string
		flags        []string
		ending       string
	}{
		{"stubborn", stubborn, nil, "the command was ended by SIGKILL (exit 75)"},
		{"polite", `trap 'echo >told; exit 0' TERM; ` + holds, nil, "the command ended with code 0 (exit 75)"},
		{"kill", `trap 'echo >told' TERM; ` + stubborn, []string{"--on-loss", "kill", "--lost-exit-code", "99"},
			"SIGKILL (exit 99)"},
		{"signal", `trap 'echo >told; exit 4' USR2; ` + holds, []string{"--on-loss", "signal=USR2"},
			"the command ended with code 4 (exit 75)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			s := onRedis(t, server)
			p, pgid := s.hold(c.script, append(c.flags, "--ttl", ttl.String(), "--status-fd", "1")...)
			frozen := time.Now()
			server.Stop()
			goneBefore(t, pgid, frozen, ttl)
			if told := s.exists("told"); told != (c.name == "polite" || c.name == "signal") {
				t.Errorf("the command was told: %v", told)
			}
			want := 75
			if c.name == "kill" {
				want = 99
			}
			p.wantCode(want)
			p.wantErr("the backend did not confirm a renewal in time")
			p.wantErr(c.ending)
			var st struct{ Acquired, Lost bool }
			if err := json.Unmarshal([]byte(p.out.String()), &st); err != nil || !st.Acquired || !st.Lost {
				t.Errorf("--status-fd wrote %q (%v), want acquired and lost", p.out.String(), err)
			}
			server.Cont()
			s.start("run", "-w", "25", "x", "--", "true").wantCode(0)
		})
	}
}

// A backend that comes back in time is no loss.
func TestShortOutageIsNoLoss(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	p, _ := s.hold(holds, "--ttl", "8s", "--kill-after", "100ms")
	server.Stop()
	time.Sleep(3 * time.Second) // past the first renewal
	server.Cont()
	time.Sleep(5500 * time.Millisecond) // past the ttl of the time before
	s.touch("go")
	p.wantCode(0)
}

// --on-loss warn: the command goes on, is told by the descriptor only, and the exit code tells the caller.
func TestOnLossWarn(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	p, pgid := s.hold(`(cat <&$PAWL_LOST_FD; echo >lost) & `+holds, "--ttl", "4s", "--on-loss", "warn")
	if s.exists("lost") {
		t.Fatal("PAWL_LOST_FD ended while the lock was held")
	}
	server.Stop()
	testkit.Eventually(t, "PAWL_LOST_FD ends", func() bool { return s.exists("lost") })
	time.Sleep(500 * time.Millisecond)
	if group(pgid) == 0 {
		t.Error("the command was killed")
	}
	s.touch("go")
	p.wantCode(75)
	p.wantErr("continues without it")
	p.wantErr("the command ended with code 0 (exit 75)")
}

// With a TTL of an hour, no renewal notices the loss before the command fails.
func TestLossFoundByTheRelease(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)

	for name, flags := range map[string][]string{
		"plain":      {"--ttl", "1h"},
		"lock-delay": {"--ttl", "1h", "--lock-delay", "10m"},
	} {
		t.Run(name, func(t *testing.T) {
			s := onRedis(t, server)
			p, _ := s.hold(holds+"; exit 3", flags...)
			server.Do("DEL", "pawl:{x}")

			s.touch("go")
			p.wantCode(75)
			s.start("run", "-n", "x", "--", "true").wantCode(0)
		})
	}
}

// Somebody takes the lock away: there is no deadline to wait for.
func TestForceReleaseStopsTheCommand(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		p, pgid := s.hold(stubborn, "--ttl", "6s", "--kill-after", "0.3")
		if file := filepath.Join(s.dir, "state", "pawl", "locks", "lock-x"); s.exists("state") {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		} else {
			url := strings.TrimPrefix(s.env[0], "PAWL_BACKEND=redis://")
			host, port, _ := strings.Cut(url, ":")
			if out, err := exec.Command("redis-cli", "-h", host, "-p", port, "del",
				"pawl:{x}").CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "1" {
				t.Fatalf("redis-cli: %s, %v", out, err)
			}
		}
		p.wantCode(75)
		p.wantErr("it was force-released, deleted or has expired")
		if n := group(pgid); n != 0 {
			t.Errorf("VIOLATION: %d processes are left", n)
		}
	})
}

// A directory that somebody keeps locked is a backend that does not answer.
func TestLockedDirectory(t *testing.T) {
	t.Parallel()
	const ttl = 6 * time.Second
	s := onFiles(t)
	p, pgid := s.hold(stubborn, "--ttl", ttl.String())
	lockFile, err := os.Open(filepath.Join(s.dir, "state", "pawl", "locks", "door"))
	if err != nil {
		t.Fatal(err)
	}
	defer lockFile.Close()
	if err := syscall.Flock(int(lockFile.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	goneBefore(t, pgid, time.Now(), ttl)
	p.wantCode(75)
}

// pawl itself is stopped: the watchdog kills the command before its lock is given to another.
func TestWatchdogActsWhenPawlIsPaused(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		const ttl = 5 * time.Second
		p, pgid := s.hold(stubborn, "--ttl", ttl.String())
		p.Process.Signal(syscall.SIGSTOP)
		stopped := time.Now()
		waiter := s.start("run", "x", "--", "sh", "-c", "date +%s%N >began")
		alive := lastAlive(t, pgid, stopped)
		t.Logf("alive until %v after pawl was stopped at least, ttl %v", alive.Sub(stopped), ttl)
		waiter.wantCode(0)
		if began := time.Unix(0, s.number("began")); began.Before(alive) {
			t.Errorf("VIOLATION: another ran %v before it was gone", alive.Sub(began))
		}
		p.Process.Signal(syscall.SIGCONT)
		p.wantCode(75)
	})
}

func TestMaxHold(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		p, pgid := s.hold(stubborn, "--max-hold", "4", "--kill-after", "0.3") // long enough for the trap to be set
		p.wantCode(75)
		p.wantErr("the lock was held for --max-hold 4s")
		if n := group(pgid); n != 0 {
			t.Errorf("VIOLATION: %d processes are left", n)
		}
		// Nothing was lost in the backend, so the name is free at once and not when the ttl of 30 s is over.
		s.start("run", "-w", "10", "x", "--", "true").wantCode(0)
		s.start("run", "--max-hold", "60", "x", "--", "true").wantCode(0)
	})
}

// A standard error that nobody reads, as with a pager or Ctrl-S, does not delay SIGKILL.
func TestLossWithBlockedStderr(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.inTemp()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
	if err == nil {
		_, err = w.Write(make([]byte, size))
	}
	if err != nil {
		t.Fatal(err)
	}
	var out buffer
	c := exec.Command("pawl", "run", "--print-lock=1", "--ttl", "1h", "--max-hold", "1", "--kill-after", "0.1",
		"--on-loss", "signal=WINCH", "x", "sleep", "1000") // sleep ignores SIGWINCH
	c.Env, c.Stdout, c.Stderr, c.WaitDelay = append(os.Environ(), s.env...), &out, w, time.Second
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer c.Wait()
	defer c.Process.Kill()
	testkit.Eventually(t, "the lock is acquired", func() bool { return out.String() != "" })
	s.start("run", "-w", "30", "x", "true").wantCode(0)
}

// A lock in a lock: the inner command is not in the outer one's group, but its own pawl is.
func TestNested(t *testing.T) {
	t.Parallel()
	s := onRedis(t, redistest.Start(t))
	p := s.start("run", "outer", "--", "pawl", "run", "inner", "--", "sh", "-c", stubborn)
	testkit.Eventually(t, "the inner command runs", func() bool { return s.exists("held") })
	pgid := int(s.number("held"))
	p.Process.Kill()
	testkit.Eventually(t, "the inner command is gone", func() bool { return group(pgid) == 0 })
}

func TestKillAfterIsCapped(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	p := s.start("run", "--kill-after", "20", "--ttl", "30", "x", "--", "true")
	p.wantCode(0)
	p.wantErr("--kill-after 20s is reduced to 10s")
}
