//go:build unix

package watchdog

import (
	"errors"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

// message is what the supervisor writes to its watchdog: a letter and 19 digits. At end-of-file the watchdog kills the
// command.
//
//	g N    the command's process group; 0: there is none, only p
//	p N    the command's first process
//	k T    kill at T of Now unless a later message says otherwise; 0: never
type message struct {
	what byte
	n    int64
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
	var group, pid int
	var killAt int64
	kill := func() error {
		switch {
		case group > 1:
			return syscall.Kill(-group, syscall.SIGKILL)
		case pid > 1:
			return syscall.Kill(pid, syscall.SIGKILL)
		}
		return nil
	}
	tick := time.NewTimer(0)
	for {
		wait := time.Second // timers pause while the machine is suspended; Now does not
		if killAt != 0 {
			wait = min(wait, max(0, time.Duration(killAt-Now())))
		}
		tick.Reset(wait)
		select {
		case o, ok := <-messages:
			switch {
			case !ok:
				if scratch != "" {
					defer os.Remove(scratch)
				}
				if err := kill(); err == nil && (group != 0 || pid != 0) {
					io.WriteString(out, "pawl: watchdog: pawl has died: the command was killed\n")
				} else if err != nil && !errors.Is(err, syscall.ESRCH) {
					io.WriteString(out, "pawl: watchdog: pawl has died and the command cannot be killed: "+err.Error()+
						"\n")
					return 1
				}
				awaitEnd(group)
				awaitUnlocked(scratch)
				return 0
			case o.what == 'g':
				group = int(o.n)
			case o.what == 'p':
				pid = int(o.n)
			case o.what == 'k':
				killAt = o.n
			}
		case <-tick.C:
			if killAt != 0 && Now() >= killAt {
				kill()
				killAt = 0
			}
		}
	}
}

// awaitEnd waits up to 10 s until a killed group has ended.
func awaitEnd(group int) {
	for end := time.Now().Add(10 * time.Second); group > 1 && time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if syscall.Kill(-group, 0) != nil || Members(group) == 0 {
			return
		}
	}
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
