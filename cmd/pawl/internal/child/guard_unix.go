//go:build unix

package child

import (
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/helper"
)

// guard is the supervisor's handle of its guard process, package helper, to which it writes orders through a pipe.
//
// Once the group is gone the supervisor ends its guard by SIGKILL.
type guard struct {
	pid int
	w   *os.File
}

// startGuard starts the guard of a command.
func startGuard(c Command) (*guard, error) {
	path, err := program()
	if err != nil {
		return nil, err
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	argv, files := []string{helper.Name, "guard"}, []uintptr{r.Fd(), 2, 2}
	if c.Scratch != "" {
		argv = append(argv, c.Scratch)
	}
	if c.Hold != nil {
		files = append(files, c.Hold.Fd())
	}
	pid, err := syscall.ForkExec(path, argv, &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: files,
		Sys:   &syscall.SysProcAttr{Setsid: true}, // no Ctrl-C, no hangup, no kill of the supervisor's group reaches it
	})
	if err != nil {
		w.Close()
		return nil, err
	}
	return &guard{pid: pid, w: w}, nil
}

// tell sends one order. A guard that is dead is noticed when it is reaped; one that is stopped must not stop us.
func (g *guard) tell(what byte, n int64) {
	g.w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	fmt.Fprintf(g.w, "%c%019d", what, n)
}

// program returns the path of the running program. On Linux it is right even when the file was replaced meanwhile.
func program() (string, error) {
	if _, err := os.Stat("/proc/self/exe"); err == nil {
		return "/proc/self/exe", nil
	}
	return os.Executable()
}
