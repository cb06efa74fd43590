//go:build unix

package process

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

// watchdogConn is the supervisor's pipe to its watchdog process.
//
// Process.Close ends the watchdog by SIGKILL.
type watchdogConn struct {
	pid int
	w   *os.File
}

// startWatchdog starts the watchdog of a command.
func startWatchdog(c Command) (*watchdogConn, error) {
	path, err := program()
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	argv, files := []string{watchdog.Name, "guard"}, []uintptr{r.Fd(), 2, 2}
	if c.Scratch != "" {
		argv = append(argv, c.Scratch)
	}
	if c.Hold != nil {
		files = append(files, c.Hold.Fd())
	}
	pid, err := syscall.ForkExec(path, argv, &syscall.ProcAttr{
		Env:   c.Env, // for the run's mark
		Files: files,
		Sys:   &syscall.SysProcAttr{Setsid: true}, // out of reach of Ctrl-C, hangups and signals to our group
	})
	if err != nil {
		w.Close()
		return nil, err
	}
	return &watchdogConn{pid: pid, w: w}, nil
}

// send writes one message. The write times out, because the watchdog may be stopped. A dead watchdog is noticed when
// it is reaped. g is nil if that one could not be replaced.
func (g *watchdogConn) send(what byte, n int64) {
	if g == nil {
		return
	}
	g.w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	fmt.Fprintf(g.w, "%c%019d", what, n)
}

// sendChanges sends the messages that turn the list before into after.
func (g *watchdogConn) sendChanges(add, remove byte, before, after []int) {
	for _, id := range after {
		if !slices.Contains(before, id) {
			g.send(add, int64(id))
		}
	}
	for _, id := range before {
		if !slices.Contains(after, id) {
			g.send(remove, int64(id))
		}
	}
}

// program returns the path of the running program. On Linux it is right even when the file was replaced meanwhile.
func program() (string, error) {
	if _, err := os.Stat("/proc/self/exe"); err == nil {
		return "/proc/self/exe", nil
	}
	return os.Executable()
}
