//go:build unix

package process

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/run/watchdog"
)

// Forwarded returns the signals that a supervisor passes on. One that was ignored when this process started (nohup) is
// left out, so that the command finds it ignored too.
func Forwarded() []os.Signal {
	return append(Ending(), notIgnored(syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGWINCH,
		syscall.SIGCONT, syscall.SIGTSTP)...)
}

// Ending returns the forwarded signals that would terminate this process if it did not handle them.
func Ending() []os.Signal {
	return append(notIgnored(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM), notIgnored(watchdog.Crashing()...)...)
}

func notIgnored(all ...syscall.Signal) []os.Signal {
	var s []os.Signal
	for _, sig := range all {
		if !signal.Ignored(sig) {
			s = append(s, sig)
		}
	}
	return s
}

// ParseSignal reads a signal's name, with or without SIG, or its number.
func ParseSignal(s string) (os.Signal, bool) { return parseSignal(s, unix.SignalNum) }

// SignalName returns the name of a signal, such as SIGTERM.
func SignalName(s os.Signal) string {
	if n, ok := s.(syscall.Signal); ok {
		if name := unix.SignalName(n); name != "" {
			return name
		}
	}
	return s.String()
}

// Term and Kill are the signals that end a command, SIGTERM and SIGKILL.
var (
	Term os.Signal = syscall.SIGTERM
	Kill os.Signal = syscall.SIGKILL
)
