//go:build unix

package process

import (
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// terminal is the controlling terminal. The methods of a nil terminal do nothing.
type terminal struct {
	f   *os.File
	own int // this process's group
}

func openTerminal() *terminal {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	return &terminal{f, unix.Getpgrp()}
}

func foreground(fd int) int {
	g, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return g
}

// inForeground reports whether this process's group is the one in the foreground.
func (t *terminal) inForeground() bool { return t != nil && foreground(int(t.f.Fd())) == t.own }

// outerGroupsVariable lists the process groups of the outer runs. It is set only at a terminal.
const outerGroupsVariable = "PAWL_OUTER_GROUPS"

// addOwnGroup returns the command's environment env with this process's group among the outer ones.
func (t *terminal) addOwnGroup(env []string) []string {
	if t == nil {
		return env
	}
	const prefix = outerGroupsVariable + "="
	groups := append(outerGroups(), strconv.Itoa(t.own))
	env = slices.DeleteFunc(slices.Clone(env), func(variable string) bool { return strings.HasPrefix(variable, prefix) })
	return append(env, prefix+strings.Join(groups, " "))
}

func outerGroups() []string { return strings.Fields(os.Getenv(outerGroupsVariable)) }

// withOuterRun reports whether the group of an outer run is the one in the foreground.
func (t *terminal) withOuterRun() bool {
	return t != nil && slices.Contains(outerGroups(), strconv.Itoa(foreground(int(t.f.Fd()))))
}

// interactive reports whether the terminal is this process's input and output, so that the command should start in the
// foreground. In a pipeline (pawl run … | less) another member of the group may be reading from it.
func (t *terminal) interactive() bool {
	return t.inForeground() && foreground(0) == t.own && foreground(1) == t.own
}

// give puts group in the foreground, if this process's group is there.
func (t *terminal) give(group int) bool {
	return t.inForeground() && unix.IoctlSetPointerInt(int(t.f.Fd()), unix.TIOCSPGRP, group) == nil
}

// takeBack puts this process's group in the foreground again, if group is there.
func (t *terminal) takeBack(group int) {
	if t == nil || foreground(int(t.f.Fd())) != group {
		return
	}
	signal.Ignore(syscall.SIGTTOU) // sent to a background process that does this
	unix.IoctlSetPointerInt(int(t.f.Fd()), unix.TIOCSPGRP, t.own)
	signal.Reset(syscall.SIGTTOU)
}

func (t *terminal) close() {
	if t != nil {
		t.f.Close()
	}
}
