//go:build unix

package testkit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Process is a program that a test runs, with its child processes. On Linux it does not outlive the test binary, even
// if that is killed. It is not safe for concurrent use.
type Process struct {
	cmd     *exec.Cmd
	log     string
	ended   chan struct{}
	stopped []int // the processes that Stop paused
}

// Start starts a program and appends its output to the file log.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	DieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, log: log, ended: make(chan struct{})}
	go func() { cmd.Wait(); close(p.ended) }()
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Stopped reports whether the program is paused by Stop.
func (p *Process) Stopped() bool { return len(p.stopped) > 0 }

// Ended is closed when the program has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Output returns what the program has written so far.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

// Await calls ready until it returns nil. It returns ready's last error if the program exits or Timeout elapses.
func (p *Process) Await(ready func() error) error {
	for end := time.Now().Add(Timeout); ; {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-p.ended:
			return fmt.Errorf("%w; it ended and had printed:\n%s", err, p.Output())
		case <-time.After(10 * time.Millisecond):
		}
		if time.Now().After(end) {
			return fmt.Errorf("%w; it had printed:\n%s", err, p.Output())
		}
	}
}

// Kill sends SIGKILL to the program and its children, and waits for the program to exit.
func (p *Process) Kill() { p.End(syscall.SIGKILL) }

// End sends a signal and waits for the program to exit; after 10 s it kills it. SIGKILL also goes to its children.
func (p *Process) End(s syscall.Signal) {
	p.Cont()
	if s == syscall.SIGKILL {
		for _, pid := range children(p.PID()) {
			defer syscall.Kill(pid, s)
		}
	}
	p.cmd.Process.Signal(s)
	select {
	case <-p.ended:
	case <-time.After(10 * time.Second):
		p.cmd.Process.Kill()
		<-p.ended
	}
}

// Stop pauses the program and its children until Cont: a server accepts connections but does not respond. Stop returns
// when all threads have stopped.
func (p *Process) Stop() error {
	if err := p.pause(p.PID()); err != nil {
		return err
	}
	for _, pid := range children(p.PID()) { // The paused parent cannot start more.
		if err := p.pause(pid); err != nil {
			return err
		}
	}
	return nil
}

func (p *Process) pause(pid int) error {
	if slices.Contains(p.stopped, pid) {
		return nil
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); errors.Is(err, syscall.ESRCH) && pid != p.PID() {
		return nil // a child that has ended meanwhile
	} else if err != nil {
		return fmt.Errorf("process %d cannot be stopped: %w", pid, err)
	}
	p.stopped = append(p.stopped, pid)
	for end := time.Now().Add(Timeout); !isStopped(pid); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("process %d does not stop", pid)
		}
	}
	return nil
}

// Cont resumes a paused program. It has no effect on a running one.
func (p *Process) Cont() {
	for _, pid := range p.stopped {
		syscall.Kill(pid, syscall.SIGCONT)
	}
	p.stopped = nil
}

// children returns the child processes, on systems that list them in /proc.
func children(pid int) []int {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	var all []int
	for _, f := range files {
		text, _ := os.ReadFile(f)
		for word := range strings.FieldsSeq(string(text)) {
			if n, err := strconv.Atoi(word); err == nil {
				all = append(all, n)
			}
		}
	}
	return all
}

// isStopped reports whether every thread of a process has stopped or exited. Without /proc it returns true.
func isStopped(pid int) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		_, after, _ := strings.Cut(string(text), ") ") // The state follows the name.
		if after != "" && !strings.ContainsRune("TtZX", rune(after[0])) {
			return false
		}
	}
	return true
}
