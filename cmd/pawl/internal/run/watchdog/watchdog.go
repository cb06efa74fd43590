//go:build unix

package watchdog

import (
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// message is what the supervisor writes to its watchdog: a letter and 19 digits. At end-of-file the watchdog kills the
// command.
//
//	g N    the command's process group; 0: there is none, only p
//	p N    the command's first process
//	o N    Mark.SupervisorGroup
//	s N    Mark.Session; the rest of the mark is in the watchdog's environment
//	+ N    another group of the command, which may lose its mark
//	- N    that group has ended
//	> N    one of Mark.Sessions
//	< N    that session has ended, or is now a daemon's
//	k T    kill at T of Now unless a later message says otherwise; 0: never
type message struct {
	what byte
	n    int64
}

func (m message) applyTo(c *command) {
	switch n := int(m.n); m.what {
	case 'g':
		c.group = n
	case 'p':
		c.pid = n
	case 'o':
		c.mark.SupervisorGroup = n
	case 's':
		c.mark.Session = n
	case '+':
		c.others = append(c.others, n)
	case '-':
		c.others = slices.DeleteFunc(c.others, func(group int) bool { return group == n })
	case '>':
		c.mark.Sessions = append(c.mark.Sessions, n)
	case '<':
		c.mark.Sessions = slices.DeleteFunc(c.mark.Sessions, func(session int) bool { return session == n })
	case 'k':
		c.killAt = m.n
	}
}

func read(in io.Reader) <-chan message {
	messages := make(chan message)
	go func() {
		defer close(messages)
		for b := make([]byte, 20); ; {
			if _, err := io.ReadFull(in, b); err != nil {
				return
			}
			if n, err := strconv.ParseInt(string(b[1:]), 10, 64); err == nil {
				messages <- message{b[0], n}
			}
		}
	}()
	return messages
}

// Crashing returns the signals at which a Go program prints its stacks and exits. Package signal handles or ignores
// them if another process sends them; a real fault still panics or crashes.
func Crashing() []syscall.Signal {
	other := syscall.Signal(7) // SIGEMT
	if runtime.GOOS == "linux" && runtime.GOARCH[:3] != "mip" {
		other = 16 // SIGSTKFLT
	}
	return []syscall.Signal{syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGILL, syscall.SIGTRAP, syscall.SIGBUS,
		syscall.SIGFPE, syscall.SIGSEGV, syscall.SIGSYS, other}
}

// run is the main function of the watchdog.
func run(in io.Reader, out io.Writer, scratch string) int {
	setName(Name)
	// systemd signals every process of a service. The supervisor passes that on; the watchdog must stay.
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGPIPE, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	for _, sig := range Crashing() {
		signal.Ignore(sig)
	}

	messages := read(in)
	c := command{mark: NewMark(os.Environ())}
	tick := time.NewTimer(0)
	for {
		wait := time.Second // timers pause while the machine is suspended; Now does not
		if c.killAt != 0 {
			wait = min(wait, max(0, time.Duration(c.killAt-Now())))
		}
		tick.Reset(wait)

		select {
		case m, ok := <-messages:
			if !ok {
				return onSupervisorDeath(&c, out, scratch)
			}
			m.applyTo(&c)
		case <-tick.C:
			if c.killAt != 0 && Now() >= c.killAt {
				c.kill()
				c.killAt = 0
			}
			c.mark.Sessions = Occupied(c.mark.Sessions, anyParent) // The supervisor may be stopped.
		}
	}
}

// onSupervisorDeath kills the command, and returns the watchdog's exit code when the lock may pass on.
func onSupervisorDeath(c *command, out io.Writer, scratch string) int {
	if scratch != "" {
		defer os.Remove(scratch)
	}

	err := c.kill()
	switch err {
	case syscall.ESRCH:
	case nil:
		io.WriteString(out, "pawl: watchdog: pawl has died: the command was killed\n")
	default:
		io.WriteString(out, "pawl: watchdog: pawl has died and the command cannot be killed: "+err.Error()+"\n")
		return 1
	}

	awaitUnlocked(scratch)
	return 0
}

// awaitUnlocked waits until no process has a lock on a file. Nested runs lock the scratch file, and may be outside the
// group; they stop their commands when they see that the supervisor has died.
func awaitUnlocked(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	for syscall.Flock(int(f.Fd()), syscall.LOCK_EX) == syscall.EINTR {
	}
}
