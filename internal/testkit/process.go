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

// Process is a program that serves a test, with the processes that it starts itself. It does not outlive the test
// binary, even if that is killed (on Linux). It is for one goroutine.
type Process struct {
	cmd     *exec.Cmd
	log     string
	ended   chan struct{}
	stopped []int // the processes that Stop froze
}

// Start starts a program whose output goes to the end of a file.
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

// PID returns the number of the process that was started.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Stopped reports whether Stop froze it.
func (p *Process) Stopped() bool { return len(p.stopped) > 0 }

// Ended is closed when the program has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Output returns what the program has written so far.
func (p *Process) Output() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

// Await repeats ready until it returns nil, and returns its last error when the program has ended or Patience is over.
func (p *Process) Await(ready func() error) error {
	for end := time.Now().Add(Patience); ; {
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

// Kill ends the program and what it started at once, as kill -9 does, and waits for that.
func (p *Process) Kill() { p.End(syscall.SIGKILL) }

// End ends the program by a signal, and waits for that: not for long, then it is killed. SIGKILL goes to all that it
// started.
func (p *Process) End(s syscall.Signal) {
	p.Cont()
	if s == syscall.SIGKILL {
		for _, pid := range family(p.PID()) {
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

// Stop freezes the program and what it started: a server takes connections and requests, and answers none until Cont.
// It returns when no thread runs any more.
func (p *Process) Stop() error {
	if err := p.freeze(p.PID()); err != nil {
		return err
	}
	for _, pid := range family(p.PID()) { // it starts no more of them
		if err := p.freeze(pid); err != nil {
			return err
		}
	}
	return nil
}

func (p *Process) freeze(pid int) error {
	if slices.Contains(p.stopped, pid) {
		return nil
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); errors.Is(err, syscall.ESRCH) && pid != p.PID() {
		return nil // a child that has ended meanwhile
	} else if err != nil {
		return fmt.Errorf("process %d cannot be stopped: %w", pid, err)
	}
	p.stopped = append(p.stopped, pid)
	for end := time.Now().Add(Patience); !still(pid); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("process %d does not stop", pid)
		}
	}
	return nil
}

// Cont lets a frozen program go on. It does nothing to one that runs.
func (p *Process) Cont() {
	for _, pid := range p.stopped {
		syscall.Kill(pid, syscall.SIGCONT)
	}
	p.stopped = nil
}

// family returns the children of a process, where the system tells them in /proc.
func family(pid int) []int {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	var all []int
	for _, f := range files {
		text, _ := os.ReadFile(f)
		for _, word := range strings.Fields(string(text)) {
			if n, err := strconv.Atoi(word); err == nil {
				all = append(all, n)
			}
		}
	}
	return all
}

// still reports whether every thread of a process is stopped, or gone; without /proc it takes that for granted.
func still(pid int) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		_, after, _ := strings.Cut(string(text), ") ") // behind the name
		if after != "" && !strings.ContainsRune("TtZX", rune(after[0])) {
			return false
		}
	}
	return true
}
