//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// limit is how long anything may take that is expected to happen at once.
const limit = 90 * time.Second

// buffer is a bytes.Buffer for a process to write and a test to read.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// sandbox is a backend and a directory that the processes of one test share.
type sandbox struct {
	t   *testing.T
	dir string
	env []string

	files bool // the backend is the default one
}

// onFiles is the default backend, in a state directory of its own.
func onFiles(t *testing.T) *sandbox {
	dir := t.TempDir()
	return &sandbox{t, dir, []string{"XDG_STATE_HOME=" + filepath.Join(dir, "state")}, true}
}

func onRedis(t *testing.T, server *redistest.Server) *sandbox {
	return &sandbox{t, t.TempDir(), []string{"PAWL_BACKEND=" + server.URL}, false}
}

func onURL(t *testing.T, url string) *sandbox {
	return &sandbox{t: t, dir: t.TempDir(), env: []string{"PAWL_BACKEND=" + url}}
}

// restartable is a server that keeps its data.
type restartable interface {
	Kill()
	Restart()
}

// onRedisAndPostgres runs a test on both servers. Their URLs have a password.
func onRedisAndPostgres(t *testing.T, f func(t *testing.T, url string, server restartable)) {
	t.Parallel()
	t.Run("redis", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t, "--requirepass", "s3cret", "--appendonly", "yes", "--appendfsync", "always")
		f(t, "redis://:s3cret@"+server.Addr, server)
	})
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		server := sqltest.StartPostgres(t)
		f(t, server.URL, server)
	})
}

// eachBackend runs a test on each backend.
func eachBackend(t *testing.T, f func(t *testing.T, s *sandbox)) {
	t.Parallel()
	t.Run("files", func(t *testing.T) { t.Parallel(); f(t, onFiles(t)) })
	t.Run("redis", func(t *testing.T) { t.Parallel(); f(t, onRedis(t, redistest.Start(t))) })
}

// proc is a running pawl.
type proc struct {
	*exec.Cmd
	t        *testing.T
	out, err buffer
	done     chan struct{} // closed when it has ended
}

// start runs "pawl args" in the sandbox's directory.
func (s *sandbox) start(args ...string) *proc {
	s.t.Helper()
	return s.startCommand(exec.Command("pawl", args...))
}

// expect runs "pawl args", checks its exit code and a part of its standard error, and returns its standard output.
func (s *sandbox) expect(code int, message string, args ...string) string {
	s.t.Helper()
	p := s.start(args...)
	p.wantCode(code)
	p.wantErr(message)
	return p.out.String()
}

// startCommand runs any command in the sandbox's directory.
func (s *sandbox) startCommand(c *exec.Cmd) *proc {
	s.t.Helper()
	p := &proc{Cmd: c, t: s.t, done: make(chan struct{})}
	p.Dir = s.dir
	p.Env = append(os.Environ(), s.env...)
	p.Stdout, p.Stderr = &p.out, &p.err
	p.WaitDelay = time.Second
	if err := p.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() {
		defer close(p.done)
		p.Cmd.Wait()
	}()
	s.t.Cleanup(func() {
		p.Process.Signal(syscall.SIGCONT)
		p.Process.Kill()
		<-p.done
		if s.t.Failed() {
			s.t.Logf("%q\nstdout: %s\nstderr: %s", c.Args, p.out.String(), p.err.String())
		}
	})
	return p
}

// code waits for the end and returns the exit code, or -n if a signal n ended pawl itself.
func (p *proc) code() int {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(limit):
		p.t.Fatalf("pawl did not end within %v; stderr: %s", limit, p.err.String())
	}
	ws := p.ProcessState.Sys().(syscall.WaitStatus)
	if ws.Signaled() {
		return -int(ws.Signal())
	}
	return ws.ExitStatus()
}

func (p *proc) wantCode(want int) {
	p.t.Helper()
	if got := p.code(); got != want {
		p.t.Errorf("%sexit code %d, want %d; stderr: %s", violationIfRan(p.Args, got, want), got, want, p.err.String())
	}
}

func (p *proc) wantErr(part string) {
	p.t.Helper()
	if !strings.Contains(p.err.String(), part) {
		p.t.Errorf("stderr %q, want it to contain %q", p.err.String(), part)
	}
}

// awaitErr waits until the standard error contains part.
func (p *proc) awaitErr(part string) {
	p.t.Helper()
	testkit.Eventually(p.t, "pawl prints "+part, func() bool { return strings.Contains(p.err.String(), part) })
}

func (s *sandbox) path(name string) string { return filepath.Join(s.dir, name) }

func (s *sandbox) exists(name string) bool {
	_, err := os.Stat(s.path(name))
	return err == nil
}

func (s *sandbox) touch(name string) {
	s.t.Helper()
	if err := os.WriteFile(s.path(name), nil, 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// number reads a file that holds one.
func (s *sandbox) number(name string) int64 {
	s.t.Helper()
	b, err := os.ReadFile(s.path(name))
	if err != nil {
		s.t.Fatal(err)
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// group counts the living processes of a process group.
func group(pgid int) int {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	n := 0
	for _, f := range stats {
		b, _ := os.ReadFile(f)
		var state string
		var ppid, pgrp int
		fmt.Sscan(string(b[bytes.LastIndexByte(b, ')')+1:]), &state, &ppid, &pgrp)
		if pgrp == pgid && state != "Z" && state != "X" {
			n++
		}
	}
	return n
}

// lastAlive waits until a process group is gone, and returns the last instant at which it was seen to be there, alive
// if that was the last one: the end of it came later.
func lastAlive(t *testing.T, pgid int, alive time.Time) time.Time {
	t.Helper()
	last, _ := watchGroup(t, pgid, alive)
	return last
}

// watchGroup is lastAlive that also returns the longest time between two polls, for which the machine may have stalled.
func watchGroup(t *testing.T, pgid int, alive time.Time) (last time.Time, stall time.Duration) {
	t.Helper()
	testkit.Eventually(t, "the command is gone", func() bool {
		now := time.Now()
		stall = max(stall, now.Sub(alive))
		if group(pgid) == 0 {
			return true
		}
		alive = now
		return false
	})
	return alive, stall
}

// holds is a script that says in file "held", with its process group, that it runs, and ends when there is a file "go".
const holds = `echo $$ >held.tmp; mv held.tmp held; while ! test -e go; do sleep 0.005; done; date +%s%N >ended`

// stubborn is a script of several processes that ignore what can be ignored and say so in file "held".
const stubborn = `trap '' TERM HUP INT; (sleep 1000; :) & sleep 1000 & echo $$ >held.tmp; mv held.tmp held;
	wait; sleep 1000`

// hold starts "pawl run flags x -- sh -c script" and waits until the script runs. It returns its process group too.
func (s *sandbox) hold(script string, flags ...string) (*proc, int) {
	s.t.Helper()
	p := s.start(append(append([]string{"run"}, flags...), "x", "--", "sh", "-c", script)...)
	testkit.Eventually(s.t, "the command runs", func() bool {
		select {
		case <-p.done:
			s.t.Fatalf("pawl ended; stderr: %s", p.err.String())
		default:
		}
		return s.exists("held")
	})
	pgid := int(s.number("held"))
	s.t.Cleanup(func() { syscall.Kill(-pgid, syscall.SIGKILL) })
	return p, pgid
}

func TestWaiterGetsTheLock(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		holder, _ := s.hold(holds, "--reason", "shipping")
		waiter := s.start("run", "-v", "x", "--", "sh", "-c", "date +%s%N >began")
		testkit.Eventually(t, "the waiter says whom it waits for", func() bool {
			return strings.Contains(waiter.err.String(), "waiting for")
		})
		waiter.wantErr(`pawl: waiting for "x": held by `)
		waiter.wantErr(fmt.Sprintf(`(pid %d, host `, holder.Process.Pid))
		waiter.wantErr(`"shipping"`)
		s.touch("go")
		holder.wantCode(0)
		waiter.wantCode(0)
		waited := time.Duration(s.number("began") - s.number("ended"))
		t.Logf("from the end of the first command to the start of the second: %v", waited)
		if waited < 0 {
			t.Errorf("VIOLATION: the second command began %v before the first ended", -waited)
		}
		if waited > 10*time.Second {
			t.Errorf("the second command began %v after the first ended", waited)
		}
	})
}

func TestKilledHolder(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		ttl, late := 3*time.Second, 13*time.Second
		if s.files {
			ttl = time.Hour // the kernel tells of the death
		}
		holder, pgid := s.hold(stubborn, "--ttl", ttl.String())
		waiter := s.start("run", "-v", "x", "--", "sh", "-c", "date +%s%N >began")
		time.Sleep(300 * time.Millisecond) // it is in the queue
		killed := time.Now()
		holder.Process.Kill()
		alive := lastAlive(t, pgid, killed)
		holder.wantCode(-9)
		waiter.wantCode(0)
		began := time.Unix(0, s.number("began"))
		t.Logf("command alive until %v after the kill at least; next command began after %v, ttl %v", alive.Sub(killed),
			began.Sub(killed), ttl)
		if began.Before(alive) {
			t.Errorf("VIOLATION: the next command began %v before the last one had ended", alive.Sub(began))
		}
		if d := began.Sub(killed); d > late {
			t.Errorf("the lock was free %v after the kill, ttl %v", d, ttl)
		}
	})
}

// Every signal reaches every process of the command, and the lock is kept until the command has done with it.
func TestSignals(t *testing.T) {
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGWINCH} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			s := onFiles(t)
			p, _ := s.hold(fmt.Sprintf(`
				trap "echo >>outer; exit 9" %[1]d
				sh -c 'trap "echo >>inner; exit" %[1]d; echo $PPID >held.tmp; mv held.tmp held;
					while :; do sleep 0.01; done'
				exit 1`, int(sig)))
			if probe := s.start("run", "-n", "x", "--", "true"); probe.code() != 1 {
				t.Error("VIOLATION: the lock is not held")
			}
			p.Process.Signal(sig)
			p.wantCode(9)
			for _, name := range []string{"inner", "outer"} {
				if b, err := os.ReadFile(s.path(name)); err != nil || len(b) != 1 {
					t.Errorf("the %s process got %v %d times (%v), want once", name, sig, len(b), err)
				}
			}
			s.start("run", "-n", "x", "--", "true").wantCode(0)
		})
	}
}

// Who is told to end by a signal ends by it, if the command does: systemd and shells know the difference.
func TestSignalEndsCommand(t *testing.T) {
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		s := onFiles(t)
		p, pgid := s.hold(holds + "; sleep 1000")
		p.Process.Signal(sig)
		p.wantCode(-int(sig))
		if said := p.err.String(); said != "" {
			t.Errorf("%v: pawl says %q", sig, said)
		}
		if n := group(pgid); n != 0 {
			t.Errorf("VIOLATION: %v: %d processes are left", sig, n)
		}
	}
}

// The Go runtime would answer these with a stack dump, and the lock would stay until it expires.
func TestCrashSignalReleasesLock(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	for _, sig := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV, syscall.SIGBUS, syscall.SIGFPE,
		syscall.SIGILL, syscall.SIGTRAP, syscall.SIGSYS, syscall.SIGSTKFLT} {
		// The signals before it end no Go program.
		p := s.start("run", "-v", "-n", "x", "--", "sh", "-c",
			fmt.Sprintf("ulimit -c 0; for n in PIPE XCPU XFSZ %d; do kill -$n $PPID; done; exec sleep 1000", int(sig)))
		p.wantCode(128 + int(sig))
		if said := p.err.String(); !strings.Contains(said, "released after") || strings.Contains(said, "goroutine") {
			t.Errorf("%v: pawl says %.300q", sig, said)
		}
	}
}

// systemd and timeout(1) send SIGCONT after SIGTERM. The command still dies of the forwarded SIGTERM.
func TestSignalFollowedByAnother(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	p, _ := s.hold(`trap 'touch term' TERM; trap 'trap - TERM; kill $$' CONT; exec 2>/dev/null; ` + holds)
	p.Process.Signal(syscall.SIGTERM)
	testkit.Eventually(t, "the command gets SIGTERM", func() bool { return s.exists("term") })
	p.Process.Signal(syscall.SIGCONT)
	p.wantCode(-int(syscall.SIGTERM))
	if said := p.err.String(); said != "" {
		t.Errorf("pawl says %q", said)
	}
}

// A descriptor that the Go runtime has opened is not the caller's.
func TestStatusDescriptorNotInherited(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	p := s.start("run", "outer", "--", "sh", "-c", `exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-
		for fd in 3 4 5 6 7 8 9; do pawl run --status-fd $fd x true; echo $?; done
		pawl run --status-fd 3 --print-lock=3 x true 3>/dev/null`)
	p.wantCode(0)
	if got := p.out.String(); got != strings.Repeat("64\n", 7) {
		t.Errorf("exit codes %q, want 64 each", got)
	}
}

func TestInterruptedWhileWaiting(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		holder, _ := s.hold(holds)
		for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
			waiter := s.start("run", "-v", "x", "--", "sh", "-c", "echo >ran")
			testkit.Eventually(t, "it waits", func() bool {
				return strings.Contains(waiter.err.String(), "waiting for")
			})
			waiter.Process.Signal(sig)
			waiter.wantCode(-int(sig))
			waiter.wantErr("before the lock was acquired")
		}
		s.touch("go")
		holder.wantCode(0)
		s.start("run", "-w", "20", "x", "--", "true").wantCode(0)
		if s.exists("ran") {
			t.Error("the command of an interrupted pawl ran")
		}
	})
}

// nohup: a signal that pawl was told to ignore is ignored by the command too.
func TestIgnoredHangup(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	c := exec.Command("sh", "-c", `trap '' HUP; exec pawl run x -- sh -c 'kill -HUP $$; echo alive'`)
	c.Dir, c.Env = s.dir, append(os.Environ(), s.env...)
	if out, err := c.CombinedOutput(); err != nil || string(out) != "alive\n" {
		t.Errorf("%q, %v", out, err)
	}
}

// The lock is kept as long as a background process of the command works.
func TestBackgroundProcess(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	p, _ := s.hold(`(`+holds+`) & while ! test -e held; do sleep 0.01; done; exit 5`, "-v")
	testkit.Eventually(t, "pawl says what it waits for", func() bool {
		return strings.Contains(p.err.String(), "has ended, but not its process group: 1 process") ||
			strings.Contains(p.err.String(), "2 processes")
	})
	s.start("run", "-n", "x", "--", "true").wantCode(1)
	s.touch("go")
	p.wantCode(5)
	s.start("run", "-n", "x", "--", "true").wantCode(0)
}

func TestMinHold(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		s.start("run", "--min-hold", "60", "x", "--", "true").wantCode(0)
		s.start("run", "-n", "x", "--", "true").wantCode(1)
		s.start("run", "--min-hold", "0.2", "y", "--", "true").wantCode(0)
		s.start("run", "-w", "20", "y", "--", "true").wantCode(0)
	})
}

func TestLockDelay(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		s.start("run", "--lock-delay", "60", "x", "--", "true").wantCode(0)
		s.start("run", "-n", "x", "--", "true").wantCode(0)
		p := s.start("run", "--lock-delay", "60", "x", "--", "sh", "-c", "exit 3")
		p.wantCode(3)
		p.wantErr("stays held for 1m (--lock-delay)")
		s.start("run", "-n", "x", "--", "true").wantCode(1)

		begin := time.Now()
		s.start("run", "--lock-delay", "0.5", "y", "--", "false").wantCode(1)
		s.start("run", "-w", "20", "y", "--", "true").wantCode(0)
		if d := time.Since(begin); d < 500*time.Millisecond {
			t.Errorf("VIOLATION: free %v after the failure, want at least 500ms", d)
		}
	})
}

// A closed standard error must not end pawl, since the command would go on without it.
func TestBrokenStderr(t *testing.T) {
	t.Parallel()
	s := onFiles(t)
	_, _ = s.hold(holds)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command("pawl", "run", "-v", "x", "--", "sh", "-c", "echo >ran")
	c.Dir, c.Env, c.Stderr = s.dir, append(os.Environ(), s.env...), w
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	r.Close()
	time.Sleep(1200 * time.Millisecond) // past the first message
	s.touch("go")
	if err := c.Wait(); err != nil {
		t.Error(err)
	}
	if !s.exists("ran") {
		t.Error("the command did not run")
	}
}

func TestBackendErrors(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "--requirepass", "s3cretW0rd")
	run := func(want int, part string, args ...string) {
		t.Helper()
		s := onFiles(t)
		p := s.start(append(args, "run", "x", "--", "true")...)
		p.wantCode(want)
		p.wantErr(part)
		if strings.Contains(p.err.String(), "s3cret") || strings.Contains(p.err.String(), "panic") {
			t.Errorf("stderr: %s", p.err.String())
		}
	}
	run(0, "", "--backend", "redis://:s3cretW0rd@"+server.Addr)
	run(77, "", "--backend", "redis://:s3cretWrong@"+server.Addr)
	run(77, "", "--backend", server.URL)
	run(69, "", "--backend", "redis://:s3cretW0rd@"+closedAddr(t))
	run(69, "", "--backend", "unix:///no/such/socket")
	run(64, "", "--backend", "redis://:s3cretW0rd@"+server.Addr+"/0?colour=s3cret")

	maria := sqltest.StartMariaDB(t)
	run(0, "", "--backend", maria.URL)
	run(77, "--backend: mysql://", "--backend", strings.Replace(maria.URL, "sesame-open", "s3cretWrong", 1))

	frozen := redistest.Start(t)
	frozen.Stop()
	run(69, "no response in time", "--store-timeout", "0.5", "--backend", frozen.URL)

	if os.Getuid() != 0 { // root may write everywhere
		dir := t.TempDir()
		os.Chmod(dir, 0o500)
		run(77, "", "--backend", "file://"+dir+"/locks")
	}
	other := filepath.Join(t.TempDir(), "text")
	os.WriteFile(other, []byte("this is no directory"), 0o600)
	run(64, "/text", "--backend", "file://"+other)
}

// Kinds that a backend does not have yet, and names that are in use as another kind.
func TestWrongKindsAreRefused(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	for flag, mode := range map[string]string{"-s": "read", "-x": "write", "--fair": "fair", "--permits=2": "permits"} {
		p := s.start("run", flag, "kind"+mode, "--", "sh", "-c", "echo $PAWL_MODE")
		p.wantCode(0)
		if got := strings.TrimSpace(p.out.String()); got != mode {
			t.Errorf("%s: mode %q, want %q", flag, got, mode)
		}
	}
	_, _ = s.hold(holds, "--permits", "2")
	s.start("run", "-n", "--permits", "2", "x", "--", "true").wantCode(0)
	p := s.start("run", "-n", "x", "--", "true")
	p.wantCode(64)
	p.wantErr("All users of a semaphore must pass --permits")
	s.touch("go")
}

// Two programs cannot be in at once, whatever they do: many short runs of one name, each reading and writing a file.
func TestExclusion(t *testing.T) {
	eachBackend(t, func(t *testing.T, s *sandbox) {
		const workers, rounds = 4, 5
		if err := os.WriteFile(s.path("count"), []byte("0"), 0o600); err != nil {
			t.Fatal(err)
		}
		errs := make(chan error, workers)
		for range workers {
			go func() {
				for range rounds {
					c := exec.Command("pawl", "run", "x", "--", "sh", "-c",
						`n=$(cat count); sleep 0.01; echo $((n+1)) >count`)
					c.Dir, c.Env = s.dir, append(os.Environ(), s.env...)
					if out, err := c.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
						errs <- fmt.Errorf("%w: %s", err, out)
						return
					}
				}
				errs <- nil
			}()
		}
		for range workers {
			if err := <-errs; err != nil {
				t.Error(err)
			}
		}
		if n := s.number("count"); n != workers*rounds {
			t.Errorf("VIOLATION: counted to %d, want %d", n, workers*rounds)
		}
	})
}
