//go:build linux

package main

// These tests stop runs whose work is outside the command's process group.

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// workScript evaluates its argument, creates the file "working", and runs until that is removed. All its processes have a
// flock on "work.lock", which shows without any timing whether one of them is left.
const workScript = `exec 9>work.lock; flock 9; eval "$1"; echo $$ >work.pid; : >working; while test -e working; do sleep 0.05; done`

// Parts of commands.
const (
	awaitWork = `until test -e working; do sleep 0.05; done`
	idle      = `: >idle; while test -e idle; do sleep 0.05; done`
	inGroup   = `perl -e 'setpgrp; exec @ARGV' ` // Unlike timeout, it repeats no signal.

	// recordingWork survives SIGTERM and SIGUSR1, and records them in the file "signals".
	recordingWork = `sh work 'trap "echo TERM >>signals" TERM; trap "echo USR1 >>signals" USR1'`
)

// startWork starts "pawl run flags x -- sh -c script", and waits until the script has started "sh work".
func (s *sandbox) startWork(script string, flags ...string) *proc {
	s.t.Helper()
	s.script("work", workScript)
	p := s.start(append(append([]string{"run", "-v"}, flags...), "x", "--", "sh", "-c", script)...)
	s.awaitFile("working")
	return p
}

func (s *sandbox) awaitFile(name string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the file "+name+" exists", func() bool { return s.exists(name) })
}

func (s *sandbox) remove(name string) {
	s.t.Helper()
	if err := os.Remove(s.path(name)); err != nil {
		s.t.Fatal(err)
	}
}

// nextHolderMeetsWork waits for the lock, and reports whether the work was still running then.
func (s *sandbox) nextHolderMeetsWork() bool {
	s.t.Helper()
	return s.expect(0, "", "run", "-w", "1m", "x", "--", "sh", "-c", "flock -n work.lock true || echo running") != ""
}

func (s *sandbox) wantWorkEnded() {
	s.t.Helper()
	if s.nextHolderMeetsWork() {
		s.t.Error("VIOLATION: the work runs beside the next holder")
	}
}

func (s *sandbox) wantWorkLeftAlone() {
	s.t.Helper()
	if !s.nextHolderMeetsWork() {
		s.t.Error("the work has been stopped")
	}
}

// awaitSignals waits until recordingWork has recorded as many signals as want names, and compares them.
func (s *sandbox) awaitSignals(want string) {
	s.t.Helper()
	var got string
	testkit.Eventually(s.t, "the work has got "+want, func() bool {
		b, _ := os.ReadFile(s.path("signals"))
		got = strings.Join(strings.Fields(string(b)), " ")
		return len(got) >= len(want)
	})
	if got != want {
		s.t.Fatalf("the work has got %q, want %q", got, want)
	}
}

func TestStopReachesOtherGroups(t *testing.T) {
	t.Parallel()
	programs := map[string]string{
		"timeout":           `timeout 600 sh work; :`,
		"timeout and env":   `timeout 600 env -i sh work; :`,
		"two timeouts":      `timeout 600 sh -c 'timeout 600 sh work; :'; :`,
		"job control":       `bash -c 'set -m; sh work & wait'; :`,
		"perl":              inGroup + `sh work; :`,
		"joined run inside": `timeout 600 pawl run x -- sh -c 'timeout 600 sh work; :'; exit $?`,
	}
	ways := map[string]struct {
		flags  string
		signal syscall.Signal // for pawl
		outage bool
		code   int
	}{
		"max-hold":            {flags: "--max-hold 5s", code: 75},
		"on-loss kill":        {flags: "--max-hold 5s --on-loss kill", code: 75},
		"on-loss signal":      {flags: "--max-hold 5s --on-loss signal=USR1", code: 75},
		"outage":              {outage: true, code: 75},
		"outage without TERM": {flags: "--on-loss kill", outage: true, code: 75},
		"SIGTERM":             {signal: syscall.SIGTERM, code: -int(syscall.SIGTERM)},
		"SIGHUP":              {signal: syscall.SIGHUP, code: -int(syscall.SIGHUP)},
		"SIGKILL":             {signal: syscall.SIGKILL, code: -int(syscall.SIGKILL)},
		"SIGSTOP":             {signal: syscall.SIGSTOP, code: 75},
	}

	for program, script := range programs {
		for name, way := range ways {
			t.Run(program+"/"+name, func(t *testing.T) {
				t.Parallel()
				server := redistest.Start(t)
				s := onRedis(t, server)
				p := s.startWork(script, strings.Fields("--ttl 6s "+way.flags)...)

				p.Process.Signal(way.signal)
				if way.outage {
					server.Kill()
					p.code()
					server.Restart()
				}

				s.wantWorkEnded()
				p.Process.Signal(syscall.SIGCONT)
				p.wantCode(way.code)
			})
		}
	}
}

func TestOtherGroupKeepsTheLock(t *testing.T) {
	t.Parallel()
	programs := map[string]string{
		"marked": inGroup + recordingWork + "; :",
		// SIGTERM ends the only process of the group that has the mark.
		"unmarked": inGroup + `sh -c '"$@"; :' sh env -i ` + recordingWork + "; :",
	}
	ends := map[string]func(*sandbox, *proc){
		"work ends": func(s *sandbox, p *proc) {
			s.remove("working")
			p.wantCode(-int(syscall.SIGTERM))
		},
		"pawl is killed": func(_ *sandbox, p *proc) { p.Process.Kill() },
		"lock is lost": func(s *sandbox, p *proc) {
			s.expect(0, "", "unlock", "--token", fmt.Sprint(s.number("token")), "x")
			p.wantCode(75)
		},
	}

	for program, script := range programs {
		for name, end := range ends {
			t.Run(program+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := onFiles(t)
				p := s.startWork("echo $PAWL_TOKEN >token; "+script, "--ttl", "6s")

				p.Process.Signal(syscall.SIGTERM)
				s.awaitSignals("TERM")
				p.awaitErr("the lock is kept until then")
				if !strings.Contains(p.err.String(), ` "sh"`) {
					t.Error("pawl does not name the processes of the other group")
				}
				s.expect(1, "held by", "run", "-n", "x", "--", "true")

				p.Process.Signal(syscall.SIGUSR1)
				s.awaitSignals("TERM USR1")

				end(s, p)
				s.wantWorkEnded()
			})
		}
	}
}

func TestOtherGroupKeepsTheLockAfterTheScriptHasEnded(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*sandbox, *proc){
		"work ends": func(s *sandbox, p *proc) {
			s.remove("working")
			p.wantCode(3)
		},
		"SIGTERM is forwarded once": func(s *sandbox, p *proc) {
			p.Process.Signal(syscall.SIGTERM)
			s.awaitSignals("USR1 TERM")
			s.expect(1, "held by", "run", "-w", "2", "x", "--", "true")
			s.awaitSignals("USR1 TERM")
			s.remove("working")
		},
		"the work is stopped": func(s *sandbox, p *proc) {
			syscall.Kill(-int(s.number("work.pid")), syscall.SIGSTOP)
			p.Process.Signal(syscall.SIGHUP)
		},
		"pawl is killed": func(_ *sandbox, p *proc) { p.Process.Kill() },
		"lock is lost": func(s *sandbox, p *proc) {
			s.expect(0, "", "unlock", "--token", fmt.Sprint(s.number("token")), "x")
			p.wantCode(75)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			p := s.startWork("echo $PAWL_TOKEN >token; "+inGroup+recordingWork+" & "+awaitWork+"; exit 3", "--ttl", "6s")
			p.awaitErr("the lock is kept until then")
			s.expect(1, "held by", "run", "-n", "x", "--", "true")
			p.Process.Signal(syscall.SIGUSR1)
			s.awaitSignals("USR1") // and none before it

			end(s, p)
			s.wantWorkEnded()
		})
	}
}

// The script does not wait until timeout has created its group.
func TestJobThatIsStartedLastKeepsTheLock(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	for range 50 {
		s.expect(0, "", "run", "x", "--", "sh", "-c", "timeout 600 sh -c 'sleep 0.05; : >done' >/dev/null 2>&1 &")
		if !s.exists("done") {
			t.Fatal("VIOLATION: the lock was released before the work had ended")
		}
		s.remove("done")
	}
}

// The terminal signals only the command's own group.
func TestOtherGroupKeepsTheLockAfterCtrlC(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.script("work", workScript)
	c := s.on("pawl", "run", "x", "--", "sh", "-c", "timeout 600 sh work & wait")
	s.awaitFile("working")

	c.keys(ctrlC)
	c.await("the lock is kept until then")
	s.expect(1, "held by", "run", "-n", "x", "--", "true")
	c.keys(ctrlC)

	c.state()
	s.wantWorkEnded()
}

// While a parent handles SIGTERM, it may be stopping its children in order, or running a cleanup under timeout.
func TestOtherGroupIsSignaledAfterItsParent(t *testing.T) {
	t.Parallel()
	for name, parent := range map[string]string{"in the command's group": "sh", "in another group": inGroup + "sh"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			s.script("work", workScript)
			s.script("parent", "cleanup() { "+inGroup+recordingWork+" & }; trap cleanup TERM; "+idle)
			p := s.start("run", "-v", "x", "--", "sh", "-c", parent+" parent; :")
			s.awaitFile("idle")

			p.Process.Signal(syscall.SIGTERM)
			s.awaitFile("working")
			p.awaitErr("the lock is kept until then")
			syscall.Kill(int(s.number("work.pid")), syscall.SIGUSR1)
			s.awaitSignals("USR1")

			s.remove("idle")
			s.awaitSignals("USR1 TERM")
		})
	}
}

func TestWhichEndStopsOtherGroups(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script, flags string
		after         string // a message that precedes the signal
		signal        syscall.Signal
		endsItself    bool // after the signal
		stops         bool
		leaves        bool // If neither is set, the work keeps the lock.
	}{
		"exit 0 at SIGTERM":   {script: "trap 'exit 0' TERM; " + idle, signal: syscall.SIGTERM, stops: true},
		"exit 128+n":          {script: "trap 'exit 129' HUP; " + idle, signal: syscall.SIGHUP, stops: true},
		"exit 0 at a loss":    {script: "trap 'exit 0' USR1; " + idle, flags: "--max-hold 5s --on-loss signal=USR1", stops: true},
		"the work is stopped": {script: "kill -STOP $(cat work.pid); " + idle, signal: syscall.SIGTERM, stops: true},
		"a signal ends the rest of the group": {script: "(" + idle + ") &", after: "the command has ended",
			signal: syscall.SIGHUP, stops: true},

		"exit 143 by itself":  {script: idle + "; exit 143", endsItself: true},
		"exit 1 at SIGHUP":    {script: "trap 'exit 1' HUP; " + idle, signal: syscall.SIGHUP},
		"a survived signal":   {script: "trap 'rm idle' HUP; " + idle + "; :", signal: syscall.SIGHUP},
		"on-loss warn":        {script: idle, flags: "--max-hold 5s --on-loss warn", after: "continues without it", endsItself: true},
		"foreground, SIGTERM": {script: idle, flags: "--foreground", signal: syscall.SIGTERM, leaves: true},
		"foreground, SIGKILL": {script: idle, flags: "--foreground --ttl 3s", signal: syscall.SIGKILL, leaves: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			p := s.startWork(inGroup+"sh work & "+awaitWork+"; "+c.script, strings.Fields(c.flags)...)
			s.awaitFile("idle")

			p.awaitErr(c.after)
			p.Process.Signal(c.signal)
			if c.endsItself {
				s.remove("idle")
			}
			if !c.stops && !c.leaves {
				p.awaitErr("the lock is kept until then")
				if syscall.Kill(int(s.number("work.pid")), 0) != nil {
					t.Error("the work has been stopped")
				}
				s.remove("working")
			}
			p.code()

			if c.leaves {
				s.wantWorkLeftAlone()
			} else {
				s.wantWorkEnded()
			}
		})
	}
}

func TestStopLeavesBystandersAlone(t *testing.T) {
	t.Parallel()
	const run = "exec pawl run -s --ttl 3s x -- "
	for name, line := range map[string]string{
		"setsid":                 run + `sh -c 'setsid -f sh work; sh command'`,
		"child from before exec": `timeout 600 sh work & ` + run + `sh command`,
		"without an environment": `env -i timeout 600 sh work & ` + run + `sh command`,
		"left by a past run":     `pawl run --foreground x -c 'timeout 600 sh work & ` + awaitWork + `'; ` + run + `sh command`,
		"another token":          run + `sh -c 'PAWL_TOKEN=${PAWL_TOKEN}0 timeout 600 sh work & sh command'`,
		"another owner":          run + `sh -c 'PAWL_OWNER=${PAWL_OWNER}0 timeout 600 sh work & sh command'`,
		"pawl's own group":       run + `sh -c "perl -e 'setpgrp 0, $$ or die; exec @ARGV' sh work & sh command"`,
	} {
		for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
			t.Run(name+"/"+sig.String(), func(t *testing.T) {
				t.Parallel()
				s := onFiles(t)
				s.script("work", workScript)
				s.script("command", awaitWork+"; "+idle)
				shell := exec.Command("sh", "-c", line)
				shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
				p := s.startCommand(shell)
				s.awaitFile("idle")

				p.Process.Signal(sig)
				p.wantCode(-int(sig))
				s.wantWorkLeftAlone()
			})
		}
	}
}

// The command's group had the terminal, and has ended. Ctrl-Z must not stop what nobody would continue.
func TestCtrlCReachesAnAwaitedGroup(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.script("work", workScript)
	c := s.on("pawl", "run", "x", "--", "sh", "-c", inGroup+recordingWork+"; :")
	s.awaitFile("working")

	c.Process.Signal(syscall.SIGTERM)
	s.awaitSignals("TERM")
	c.keys(ctrlZ)
	c.await("the lock is kept until then")
	c.keys(ctrlC)

	c.state()
	s.wantWorkEnded()
}

// detachingTool imitates a rootless "podman run -d", which ends while a helper stays in its process group.
const detachingTool = `sh work </dev/null >/dev/null 2>&1 & ` + awaitWork + `; exit 3`

// The output is no terminal and there is no --verbose, as in a pipeline.
func TestNoteNamesWhatTheCommandHasLeft(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.script("work", workScript)
	p := s.start("run", "x", "--", "sh", "-c", detachingTool)
	p.awaitErr("setsid -w COMMAND")
	p.wantErr(fmt.Sprintf(`%d "sh"`, s.number("work.pid")))

	s.start("run", "-n", "x", "--", "true").wantCode(1)
	s.remove("working")
	p.wantCode(3)
}

func TestSetsidEndsTheRunWithItsCommand(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	s.script("work", workScript)
	t.Cleanup(func() { os.Remove(s.path("working")) })
	s.start("run", "x", "--", "setsid", "-w", "sh", "-c", detachingTool).wantCode(3)
	s.wantWorkLeftAlone()
}
