//go:build linux

package main

// These tests stop runs whose work is in the session that su -c or runuser -c has started. They need root.

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// onFilesWithNobody is onFiles with a directory in which the user nobody can work.
func onFilesWithNobody(t *testing.T) *sandbox {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("only root can use su: run this test with make test-cmd, or with go test -exec sudo")
	}
	s := onURL(t, "file://"+t.TempDir())
	if err := os.Chmod(s.path(""), 0o777); err != nil {
		t.Fatal(err)
	}
	s.env = append(s.env, "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	return s
}

const asNobody = " nobody -s /bin/sh -c "

func TestOtherUserWorkUnderSuIsStopped(t *testing.T) {
	t.Parallel()
	programs := map[string]string{
		"su":                 `exec su` + asNobody + `'sh work; :'`,
		"runuser":            `runuser` + asNobody + `'sh work; :'; :`,
		"without a mark":     `env -i /bin/su` + asNobody + `'timeout 600 sh work; :'; :`,
		"su under a timeout": `timeout 600 su` + asNobody + `'sh work; :'; :`,
	}
	ways := map[string]struct {
		flags  string
		signal syscall.Signal // for pawl
		code   int
	}{
		"max-hold":     {flags: "--max-hold 6s", code: 75},
		"on-loss kill": {flags: "--max-hold 6s --on-loss kill", code: 75},
		"SIGTERM":      {signal: syscall.SIGTERM, code: -int(syscall.SIGTERM)},
		"SIGKILL":      {signal: syscall.SIGKILL, code: -int(syscall.SIGKILL)},
		"SIGSTOP":      {signal: syscall.SIGSTOP, code: 75},
	}

	for program, script := range programs {
		for name, way := range ways {
			t.Run(program+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := onFilesWithNobody(t)
				p := s.startWork(script, strings.Fields("--ttl 6s "+way.flags)...)
				if program == "su" && way.signal == syscall.SIGKILL {
					time.Sleep(2 * time.Second) // su dies with pawl, so the watchdog must know its session by then.
				}

				p.Process.Signal(way.signal)
				s.wantWorkEnded()
				p.Process.Signal(syscall.SIGCONT)
				p.wantCode(way.code)
			})
		}
	}
}

// su ends its shell at Ctrl-C, but not the shell's children.
func TestOtherUserWorkUnderSuKeepsTheLockAfterCtrlC(t *testing.T) {
	t.Parallel()
	s := onFilesWithNobody(t)
	s.script("work", workScript)
	c := s.on("pawl", "run", "x", "--", "su", "nobody", "-s", "/bin/sh", "-c", "sh work; :")
	s.awaitFile("working")

	c.keys(ctrlC)
	s.expect(1, "held by", "run", "-w", "5", "x", "--", "true") // su takes 2 s to end

	s.remove("working")
	c.state()
	s.wantWorkEnded()
}

// The signal does not go through pawl, and the script goes on.
func TestOtherUserWorkUnderSuKeepsTheLockAfterATimeout(t *testing.T) {
	t.Parallel()
	for _, signal := range []string{"TERM", "KILL"} {
		t.Run(signal, func(t *testing.T) {
			t.Parallel()
			s := onFilesWithNobody(t)
			p := s.startWork(`timeout -s ` + signal + ` 5 su` + asNobody + `'sh work; :'; sleep 2`)
			p.awaitErr("the lock is kept until then")
			s.expect(1, "held by", "run", "-n", "x", "--", "true")

			s.remove("working")
			p.wantCode(0)
		})
	}
}

func TestOtherUserDaemonIsLeftAlone(t *testing.T) {
	t.Parallel()
	const lasting = "sleep 2" // pawl sees the session meanwhile
	for name, script := range map[string]string{
		"setsid":       `su` + asNobody + `'setsid -f sh work; ` + idle + `'`,
		"su has ended": `su` + asNobody + `'sh work & ` + lasting + `'; ` + lasting + `; ` + idle,
	} {
		for _, sig := range []syscall.Signal{0, syscall.SIGTERM, syscall.SIGKILL} {
			t.Run(name+"/"+sig.String(), func(t *testing.T) {
				t.Parallel()
				s := onFilesWithNobody(t)
				p := s.startWork(script, "--ttl", "3s")
				s.awaitFile("idle")

				p.Process.Signal(sig)
				if sig == 0 {
					s.remove("idle")
				}
				p.wantCode(-int(sig))
				s.wantWorkLeftAlone()
			})
		}
	}

	t.Run("su ends the command", func(t *testing.T) {
		t.Parallel()
		s := onFilesWithNobody(t)
		s.startWork(`exec su` + asNobody + `'sh work & ` + lasting + `'`).wantCode(0)
		s.wantWorkLeftAlone()
	})
	t.Run("the command has survived a signal", func(t *testing.T) {
		t.Parallel()
		s := onFilesWithNobody(t)
		s.startWork(`trap 'reloaded=1' HUP; kill -HUP $PPID; until test "$reloaded"; do sleep 0.05; done; su` + asNobody +
			`'sh work & ` + lasting + `'`).wantCode(0)
		s.wantWorkLeftAlone()
	})
	t.Run("su is not the run's", func(t *testing.T) {
		t.Parallel()
		s := onFilesWithNobody(t)
		p := s.startWork(`PAWL_TOKEN=0 timeout 600 su` + asNobody + `'sh work; :' & ` + lasting + `; ` + idle)
		s.awaitFile("idle")
		p.Process.Signal(syscall.SIGTERM)
		p.wantCode(-int(syscall.SIGTERM))
		s.wantWorkLeftAlone()
	})
}
