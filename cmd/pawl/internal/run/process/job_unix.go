//go:build unix

package process

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

// stopped handles a command that was stopped by a signal: by Ctrl-Z, or because it used the terminal from the
// background. Without a terminal the command stays stopped, and this process continues.
func (p *Process) stopped(s syscall.Signal) {
	if p.tty == nil || signal.Ignored(syscall.SIGTSTP) {
		return
	}
	switch s {
	case syscall.SIGTTIN, syscall.SIGTTOU:
		p.setWantsTerminal()
		if p.group != 0 && p.tty.inForeground() { // We are in the foreground, and can pass the terminal on.
			p.resume()
			return
		}
	case syscall.SIGTSTP:
	default: // SIGSTOP is deliberate: leave the command stopped
		return
	}
	passedOn := s != syscall.SIGTSTP && p.tty.withOuterRun() // That run continues us at once, with the terminal.
	if p.c.Suspending != nil && !passedOn {
		p.c.Suspending()
	}
	// Stop like any other member of the shell's job, so that the shell or an outer run notices. In an orphaned process
	// group the command continues at once, as it would without pawl.
	if s == syscall.SIGTSTP {
		stopJob()
	} else {
		stopForTerminal(s)
	}
	p.resume()
}

// stopForTerminal stops this process's group by SIGTTIN or SIGTTOU, as if it had used the terminal itself, and returns
// when it has been continued. The runtime has no handler for these signals.
func stopForTerminal(s syscall.Signal) {
	unix.Kill(0, s)
	time.Sleep(50 * time.Millisecond) // the stop may take effect on another thread a little later
}

// resume continues the command, in the foreground if it wants the terminal and we have it.
func (p *Process) resume() error {
	p.mu.Lock()
	wants := p.wantsTerminal && !p.groups.ownEnded
	p.mu.Unlock()
	if wants && p.group != 0 {
		p.tty.give(p.group)
	}
	return p.send(unix.SIGCONT)
}

func (p *Process) setWantsTerminal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wantsTerminal = true
}

// AtTerminal reports, after Dismiss, whether this process is in the foreground of a terminal.
func (p *Process) AtTerminal() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.atTTY
}

// HadTerminal reports whether the command had the terminal to itself: then a Ctrl-C did not reach this process's group.
func (p *Process) HadTerminal() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wantsTerminal
}

// DieOf ends this process by the signal that ended the command. It returns if that is not possible.
func DieOf(sig os.Signal) { dieOf(sig, unix.Getpid()) }

// DieWithGroupOf is [DieOf] that sends the signal to the whole process group: a shell script stops at Ctrl-C only if it
// received the signal itself and its command died of it.
func DieWithGroupOf(sig os.Signal) { dieOf(sig, 0) }

// dieOf sends sig to a process, or to this process's group if to is 0.
func dieOf(sig os.Signal, to int) {
	s, ok := sig.(syscall.Signal)
	if !ok || slices.Contains(watchdog.Crashing(), s) { // It would make this program print its stacks.
		return
	}
	if isInit() {
		return
	}
	signal.Reset(s)
	unix.Kill(to, s)
	time.Sleep(time.Second) // Another thread may handle the signal.
}
