//go:build unix

package process

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

// This file signals and awaits the command's process groups. Its own group is the one that its first process leads. Its
// other groups are those that a watchdog.Mark finds, which exist only on Linux.

// stopState says what happens to the other groups.
//
//	             Stopping, SIGTERM, or a
//	notStopping -- signal ends the command --> stopping
//	     |                                        |
//	     +------ SIGKILL, or the deadline --------+--> killing
type stopState uint8

const (
	notStopping stopState = iota // once the own group has ended, they are awaited
	stopping                     // once the own group has ended, they get SIGTERM and are awaited
	killing                      // they get SIGKILL at once, and are awaited
)

// groups is what a Process knows about the command's groups. It is guarded by Process.mu.
type groups struct {
	state      stopState
	mark       watchdog.Mark
	sent       map[syscall.Signal]bool // to the own group: since the start, or else since the first process has ended
	ownEnded   bool                    // its ID may be another group's by now
	others     []int
	terminated []int // the other groups that got the last SIGTERM
	leaderless []int // the sessions of mark whose leader this process has reaped
}

func newGroups(c Command) groups {
	mark := watchdog.NewMark(c.Env)
	session, err := unix.Getsid(0)
	if err == nil && !c.Foreground {
		mark.Session = session
		mark.SupervisorGroup = unix.Getpgrp()
	}
	return groups{mark: mark, sent: map[syscall.Signal]bool{}}
}

func (g *groups) advance(to stopState) { g.state = max(g.state, to) }

// onSignal records a signal for the command.
func (g *groups) onSignal(n syscall.Signal) {
	switch n {
	case syscall.SIGKILL:
		g.advance(killing)
	case syscall.SIGTERM:
		g.advance(stopping)
	case syscall.SIGTSTP, syscall.SIGCONT, syscall.SIGWINCH: // They end no process.
	default:
		g.sent[n] = true
	}
}

// onExit records how the first process has ended, or one that has outlived it.
func (g *groups) onExit(r Result) {
	if g.sent[syscall.Signal(r.Code-128)] {
		g.advance(stopping)
	}
}

// Stopping records that the command is being stopped. However it then ends, its other groups are stopped too.
func (p *Process) Stopping() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.followSessionsLocked()
	p.groups.advance(stopping)
}

// Signal sends a signal to the command's own group or, once that has ended, to the other groups that are awaited.
// SIGKILL goes to all of them at once. A group that has ended is no error.
//
// With Foreground, SIGINT, SIGQUIT and SIGTSTP are not sent while this process's group is in the foreground, because
// the terminal has already sent them to the command.
func (p *Process) Signal(s os.Signal) error {
	n, ok := s.(syscall.Signal)
	switch {
	case !ok:
		return errors.ErrUnsupported
	case isClosed(p.gone):
		return nil
	case n == syscall.SIGCONT:
		return p.resume()
	}
	return p.send(n)
}

func (p *Process) send(n syscall.Signal) error {
	if p.group == 0 {
		return p.sendToFirst(n)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	g := &p.groups
	p.followSessionsLocked() // The signal may end su.
	g.onSignal(n)

	var err error
	if !g.ownEnded {
		err = kill(-p.group, n)
	}

	// Only the first process makes this one stop at Ctrl-Z, so no shell would continue the other groups.
	if n == syscall.SIGKILL || (g.ownEnded && n != syscall.SIGTSTP) {
		p.findOthersLocked(g.others)
		err = cmp.Or(err, p.signalOthersLocked(n))
	}
	return err
}

// sendToFirst signals a command that has no group of its own.
func (p *Process) sendToFirst(n syscall.Signal) error {
	fromTerminal := n == syscall.SIGINT || n == syscall.SIGQUIT || n == syscall.SIGTSTP
	if (fromTerminal && p.tty.inForeground()) || isClosed(p.ended) {
		return nil
	}
	return kill(p.pid, n)
}

// remains reports whether anything is left that keeps the lock, and stops the other groups when that is due. The first
// process must have been reaped.
func (p *Process) remains() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	g := &p.groups
	if p.group == 0 {
		return false
	}
	if !g.ownEnded && !p.hasEndedLocked(p.group) {
		return true
	}

	if p.killAt != 0 && Now() >= p.killAt { // The watchdog may have been faster than the caller of Signal.
		g.advance(killing)
	}
	// What is left of a command includes a child of ours, since we adopt orphans.
	if g.state == notStopping && len(g.others) == 0 && !g.mark.HasChildOf(os.Getpid()) {
		return false
	}

	if !g.ownEnded {
		g.ownEnded = true
		p.informLocked()
		p.tty.takeBack(p.group) // so that Ctrl-C is forwarded
	}
	p.stopOthersLocked()
	return len(g.others) > 0
}

// stopOthersLocked updates the list of the other groups, and sends them the signal that is due.
//
// A group that appears after SIGTERM may be a cleanup that its parent waits for. So it gets its own SIGTERM only when
// the earlier groups have ended.
func (p *Process) stopOthersLocked() {
	g := &p.groups
	living := slices.DeleteFunc(slices.Clone(g.others), p.hasEndedLocked)
	p.followSessionsLocked()
	p.findOthersLocked(living)

	wasTerminated := func(group int) bool { return slices.Contains(g.terminated, group) }
	switch {
	case g.state == killing:
		p.signalOthersLocked(syscall.SIGKILL)
	case g.state == stopping && !slices.ContainsFunc(g.others, wasTerminated):
		p.signalOthersLocked(syscall.SIGTERM)
	}
}

func (p *Process) signalOthersLocked(n syscall.Signal) error {
	g := &p.groups
	if n == syscall.SIGTERM {
		g.terminated = g.others
	}
	err := killGroups(g.others, n)
	if slices.Contains(Ending(), os.Signal(n)) {
		killGroups(g.others, syscall.SIGCONT) // A stopped process would never end.
	}
	return err
}

// findOthersLocked looks for the other groups, which include those of known that still exist. The watchdog has to know
// them before they are signaled, since the signal may end the only process with the mark.
func (p *Process) findOthersLocked(known []int) {
	g := &p.groups
	found := g.mark.Groups(known)
	if !g.ownEnded {
		found = slices.DeleteFunc(found, func(group int) bool { return group == p.group })
	}

	p.watchdog.sendChanges('+', '-', g.others, found)
	g.others = found
}

// hasEndedLocked reports whether nothing of a group is left. The first process must have been reaped.
func (p *Process) hasEndedLocked(group int) bool {
	if unix.Kill(-group, 0) == unix.ESRCH {
		return true
	}

	// Members misses a process that is forked while it counts. Since we adopt orphans, the group has a child of ours
	// unless the parent of its processes is in another group.
	var status unix.WaitStatus
	pid, err := unix.Wait4(-group, &status, unix.WNOHANG, nil)
	if pid > 0 {
		p.groups.onReaped(pid)
		p.groups.onExit(resultOf(status))
	}
	return err == unix.ECHILD && watchdog.Members(group) == 0
}

// Members returns the living processes in the groups that are awaited, or nil where they are not known.
func (p *Process) Members() (members []Member) {
	if p.group == 0 {
		return nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	awaited := slices.Clone(p.groups.others)
	if !p.groups.ownEnded {
		awaited = append(awaited, p.group)
	}
	pids, _ := watchdog.MemberIDs(awaited...)
	for _, pid := range pids {
		members = append(members, Member{PID: pid, Name: watchdog.NameOf(pid)})
	}
	return members
}

// killGroups signals each group, and returns the first error.
func killGroups(groups []int, n syscall.Signal) (first error) {
	for _, group := range groups {
		err := kill(-group, n)
		first = cmp.Or(first, err)
	}
	return first
}

// kill is kill(2), except that a process or group that has ended is no error.
func kill(pid int, n syscall.Signal) error {
	err := unix.Kill(pid, n)
	if err == unix.ESRCH {
		return nil
	}
	return err
}
