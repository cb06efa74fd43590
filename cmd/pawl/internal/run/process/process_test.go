//go:build linux

package process

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// limit is how long anything may take that is expected to happen at once.
const limit = 20 * time.Second

// held names a file that a supervisor has a lock on.
const held = "PAWL_TEST_HELD"

// With the arguments "thread FILE", the test binary ends its main thread, and runs on in another until FILE exists.
// Only an init function is sure to run on the main thread.
func init() {
	if len(os.Args) != 3 || os.Args[1] != "thread" {
		return
	}
	runtime.LockOSThread()
	go func() {
		for unix.Access(os.Args[2], unix.F_OK) != nil {
			time.Sleep(5 * time.Millisecond)
		}
		os.Exit(0)
	}()
	unix.Syscall(unix.SYS_EXIT, 0, 0, 0)
}

// TestMain lets the test binary be a helper, and a supervisor of a shell script that is to be killed.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[0] == "supervisor" {
		os.Exit(supervise(os.Args[1], os.Args[2]))
	}
	os.Exit(m.Run())
}

// supervise runs a script until all of it has gone. It prints "pid N" and "code N".
func supervise(script, killAfter string) int {
	var at int64
	if d, _ := time.ParseDuration(killAfter); d > 0 {
		at = Now() + int64(d)
	}
	c := Command{Path: "/bin/sh", Argv: []string{"sh", "-c", script}, Env: os.Environ(), LostFD: "LOST"}
	if path := os.Getenv(held); path != "" {
		f, err := os.Open(path)
		if err == nil {
			err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		}
		if err != nil {
			fmt.Println(err)
			return 1
		}
		c.Hold, c.Scratch = f, path+".scratch"
	}
	Catch(make(chan os.Signal, 1), unix.SIGTERM) // It is never forwarded.
	p, err := Start(c, at)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer p.Close()
	fmt.Println("pid", p.pid)
	<-p.Ended()
	fmt.Println("code", p.Result().Code)
	<-p.Gone()
	fmt.Println("gone 0")
	return 0
}

type supervised struct {
	*exec.Cmd
	out *bufio.Scanner
	pid int // of the command, and its group
}

func startSupervisor(t *testing.T, script, killAfter string, env ...string) *supervised {
	t.Helper()
	c := exec.Command("/proc/self/exe")
	c.Env = append(os.Environ(), env...)
	c.Args = []string{"supervisor", script, killAfter}
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	s := &supervised{Cmd: c, out: bufio.NewScanner(out)}
	s.pid = s.expect(t, "pid")
	t.Cleanup(func() {
		unix.Kill(-s.pid, unix.SIGKILL)
		c.Process.Kill()
		c.Wait()
	})
	return s
}

// expect reads the next line of the supervisor, which must be a word and a number.
func (s *supervised) expect(t *testing.T, word string) int {
	t.Helper()
	if !s.out.Scan() {
		t.Fatalf("supervisor ended; want %q", word)
	}
	got, n, _ := strings.Cut(s.out.Text(), " ")
	v, err := strconv.Atoi(n)
	if got != word || err != nil {
		t.Fatalf("supervisor says %q, want %q", s.out.Text(), word)
	}
	return v
}

// watchdogOf is the pid of the watchdog of a supervisor, or 0.
func watchdogOf(supervisor int) int {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, f := range stats {
		b, _ := os.ReadFile(f)
		var pid, ppid int
		var state string
		s := string(b)
		i := strings.LastIndexByte(s, ')')
		if i < 0 || !strings.Contains(s[:i], "("+watchdog.Name) {
			continue
		}
		fmt.Sscan(s, &pid)
		fmt.Sscan(s[i+1:], &state, &ppid)
		if ppid == supervisor && state != "Z" {
			return pid
		}
	}
	return 0
}

// stubborn is a script whose processes ignore everything that can be ignored. It says in a file that it is under way.
func stubborn(t *testing.T) (script string, ready func() bool) {
	file := filepath.Join(t.TempDir(), "ready")
	script = `trap '' TERM HUP INT; (sleep 1000; :) & sleep 1000 & touch ` + file + `; wait`
	return script, func() bool { _, err := os.Stat(file); return err == nil }
}

func TestKilledSupervisor(t *testing.T) {
	t.Parallel()
	script, ready := stubborn(t)
	s := startSupervisor(t, script, "")
	testkit.Eventually(t, "script ready", ready)
	if n := watchdog.Members(s.pid); n < 3 {
		t.Fatalf("%d processes in the group, want at least 3", n)
	}
	begin := time.Now()
	s.Process.Kill()
	testkit.Eventually(t, "group gone after kill -9 of the supervisor", func() bool {
		return watchdog.Members(s.pid) == 0
	})
	t.Logf("gone after %v", time.Since(begin))
}

// What a killed supervisor held is kept until its watchdog has seen the command end.
func TestHoldOutlivesTheSupervisor(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "hold")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	scratch := path + ".scratch"
	if err := os.WriteFile(scratch, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	free := func() bool { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil }
	script, ready := stubborn(t)
	s := startSupervisor(t, script, "", held+"="+path)
	testkit.Eventually(t, "script ready", ready)
	var dog int
	testkit.Eventually(t, "a watchdog", func() bool { dog = watchdogOf(s.Process.Pid); return dog != 0 })
	unix.Kill(dog, unix.SIGSTOP)
	testkit.Eventually(t, "watchdog stopped", func() bool {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", dog))
		return strings.Contains(string(b), ") T ")
	})
	s.Process.Kill()
	s.Wait()
	if watchdog.Members(s.pid) == 0 {
		t.Fatal("nothing is left of the command, although its watchdog does not run")
	}
	if free() {
		t.Error("VIOLATION: free while the command runs")
	}
	unix.Kill(dog, unix.SIGCONT)
	testkit.Eventually(t, "free in the end", free)
	if n := watchdog.Members(s.pid); n != 0 {
		t.Errorf("VIOLATION: free with %d processes left", n)
	}
	testkit.Eventually(t, "the file is removed", func() bool { _, err := os.Stat(scratch); return os.IsNotExist(err) })
}

// A supervisor that does not run cannot act, but the watchdog can.
func TestStoppedSupervisor(t *testing.T) {
	t.Parallel()
	script, ready := stubborn(t)
	const after = 1500 * time.Millisecond
	begin := time.Now()
	s := startSupervisor(t, script, after.String())
	testkit.Eventually(t, "script ready", ready)
	s.Process.Signal(syscall.SIGSTOP)
	testkit.Eventually(t, "group killed by the watchdog", func() bool { return watchdog.Members(s.pid) == 0 })
	if d := time.Since(begin); d < after-100*time.Millisecond {
		t.Errorf("killed after %v, too early", d)
	} else {
		t.Logf("killed %v after the deadline", d-after)
	}
	s.Process.Signal(syscall.SIGCONT)
	if code := s.expect(t, "code"); code != 137 {
		t.Errorf("code %d, want 137", code)
	}
}

func TestKilledWatchdog(t *testing.T) {
	t.Parallel()
	script, ready := stubborn(t)
	s := startSupervisor(t, script, "")
	testkit.Eventually(t, "script ready", ready)
	var first, second int
	testkit.Eventually(t, "a watchdog", func() bool { first = watchdogOf(s.Process.Pid); return first != 0 })
	unix.Kill(first, unix.SIGKILL)
	testkit.Eventually(t, "a second watchdog", func() bool {
		second = watchdogOf(s.Process.Pid)
		return second != 0 && second != first
	})
	if watchdog.Members(s.pid) == 0 {
		t.Fatal("the command died with its watchdog")
	}
	s.Process.Kill()
	testkit.Eventually(t, "group gone", func() bool { return watchdog.Members(s.pid) == 0 })
}

// What a user who kills "everything named pawl" does: the watchdog is not named so.
func TestWatchdogName(t *testing.T) {
	t.Parallel()
	s := startSupervisor(t, "sleep 1000", "")
	var pid int
	testkit.Eventually(t, "a watchdog", func() bool { pid = watchdogOf(s.Process.Pid); return pid != 0 })
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || string(b) != "lockguard\x00guard\x00" {
		t.Errorf("command line %q, %v", b, err)
	}
	sid, err := unix.Getsid(pid)
	if err != nil || sid != pid {
		t.Errorf("the watchdog's session is %d, %v, want its own, %d", sid, err, pid)
	}
	// Polite signals are for the command.
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT} {
		unix.Kill(pid, sig)
	}
	time.Sleep(100 * time.Millisecond)
	if got := watchdogOf(s.Process.Pid); got != pid {
		t.Errorf("watchdog %d was replaced by %d", pid, got)
	}
}

// With supervisor and watchdog killed at once, the kernel still ends the command itself.
func TestKilledBoth(t *testing.T) {
	t.Parallel()
	s := startSupervisor(t, "exec sleep 1000", "")
	var dog int
	testkit.Eventually(t, "a watchdog", func() bool { dog = watchdogOf(s.Process.Pid); return dog != 0 })
	unix.Kill(s.Process.Pid, unix.SIGSTOP) // so that it starts no other watchdog
	unix.Kill(dog, unix.SIGKILL)
	s.Process.Kill()
	testkit.Eventually(t, "command gone", func() bool { return watchdog.Members(s.pid) == 0 })
}

// A command whose supervisor has died before the watchdog knew of it never runs.
func TestGate(t *testing.T) {
	t.Parallel()
	for _, open := range []bool{false, true} {
		file := filepath.Join(t.TempDir(), "ran")
		startR, startW, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		statusR, statusW, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		c := exec.Command("/proc/self/exe")
		c.Args = []string{watchdog.Name, "launch", "3", "4", "/bin/sh", "sh", "-c", "touch " + file}
		c.ExtraFiles = []*os.File{startR, statusW}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		startR.Close()
		statusW.Close()
		if open {
			startW.Write([]byte{1})
		} else {
			time.Sleep(50 * time.Millisecond)
			if _, err := os.Stat(file); err == nil {
				t.Fatal("ran before the start signal")
			}
		}
		startW.Close()
		c.Wait()
		statusR.Close()
		_, err = os.Stat(file)
		if ran := err == nil; ran != open {
			t.Errorf("start signal sent: %v, command ran: %v", open, ran)
		}
	}
}

// The name must stay taken while a background process of the command works.
func TestGoneWaitsForTheGroup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "go")
	s := startSupervisor(t, `(while ! test -e `+file+`; do sleep 0.01; done) & exit 4`, "")
	if code := s.expect(t, "code"); code != 4 {
		t.Errorf("code %d, want 4", code)
	}
	said := make(chan bool, 1)
	go func() { said <- s.out.Scan() }()
	select {
	case <-said:
		t.Fatalf("VIOLATION: said %q while a process of the group was alive", s.out.Text())
	case <-time.After(200 * time.Millisecond):
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	select {
	case <-said:
	case <-time.After(limit):
		t.Fatal("not gone after the last process ended")
	}
	if s.out.Text() != "gone 0" {
		t.Errorf("said %q", s.out.Text())
	}
}

// pkill -f signals both the supervisor and its command, which can then end before the signal is forwarded.
func TestSignalCountsBeforeItIsForwarded(t *testing.T) {
	t.Parallel()
	const script = `timeout 90 sh -c 'sleep 0.5; echo other $PPID; exec sleep 90' & wait`
	s := startSupervisor(t, script, "", "PAWL_OWNER="+t.TempDir(), "PAWL_TOKEN=1")
	other := s.expect(t, "other")

	s.Process.Signal(unix.SIGTERM)
	time.Sleep(500 * time.Millisecond) // for its handler to run
	unix.Kill(s.pid, unix.SIGTERM)
	s.expect(t, "code")
	s.expect(t, "gone")

	if watchdog.Members(other) != 0 {
		t.Error("VIOLATION: the other group is left")
		unix.Kill(-other, unix.SIGKILL)
	}
}

// A process that forks and exits while /proc is being read leaves a child that the listing does not have.
func TestGoneWaitsForForks(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "ended")
	s := startSupervisor(t, `f() { if test $1 = 0; then touch `+file+`; else f $(($1-1)) & fi; }; f 500`, "")
	s.expect(t, "code")
	s.expect(t, "gone")
	if _, err := os.Stat(file); err != nil {
		t.Error("VIOLATION: gone before the last process of the group had ended")
	}
}

// A process whose main thread has ended looks like a zombie in /proc.
func TestGoneWaitsForThreads(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "go")
	s := startSupervisor(t, `/proc/$PPID/exe thread `+file+` &
		until grep -q ') Z ' /proc/$!/stat; do sleep 0.01; done`, "")
	s.expect(t, "code")
	if n := watchdog.Members(s.pid); n != 1 {
		t.Errorf("VIOLATION: the watchdog counts %d processes, want 1", n)
	}
	timer := time.AfterFunc(500*time.Millisecond, func() { os.WriteFile(file, nil, 0o600) })
	s.expect(t, "gone")
	if timer.Stop() {
		t.Error("VIOLATION: gone while a thread of the group was running")
	}
}

// A daemon that leaves the group on purpose is not waited for.
func TestGoneDoesNotWaitForDaemons(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	s := startSupervisor(t, `setsid sh -c 'echo $$ >`+file+`.tmp; mv `+file+`.tmp `+file+
		`; exec sleep 1000' >/dev/null & while ! test -e `+file+`; do sleep 0.01; done`, "")
	s.expect(t, "code")
	s.expect(t, "gone")
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		t.Errorf("the daemon did not live on: %v", err)
	}
}

func TestTable(t *testing.T) {
	old := inherited
	defer func() { inherited = old }()
	inherited = []int{3, 5}
	tb := newFDTable(0)
	if a, b := tb.add(40), tb.add(41); a != 4 || b != 6 {
		t.Errorf("added at %d and %d, want the free 4 and 6", a, b)
	}
	want := fdTable{0, 1, 2, 3, 40, 5, 41}
	if fmt.Sprint(tb) != fmt.Sprint(want) {
		t.Errorf("table %v, want %v", tb, want)
	}
}

func TestParseSignal(t *testing.T) {
	for in, want := range map[string]os.Signal{"TERM": syscall.SIGTERM, "sigusr1": syscall.SIGUSR1,
		"9": syscall.SIGKILL, "SIGINT": syscall.SIGINT} {
		if got, ok := ParseSignal(in); !ok || got != want {
			t.Errorf("ParseSignal(%q) = %v, %v, want %v", in, got, ok, want)
		}
	}
	for _, in := range []string{"", "SIG", "NOSUCH", "0", "-1", "65", "1x"} {
		if got, ok := ParseSignal(in); ok {
			t.Errorf("ParseSignal(%q) = %v, want none", in, got)
		}
	}
}
