//go:build unix

package watchdog

import (
	"slices"
	"syscall"
	"time"
)

// command is what the watchdog has to kill.
type command struct {
	pid    int // of its first process
	group  int // 0: it has none of its own, or that has ended
	mark   Mark
	others []int // its other process groups, as far as they are known
	killAt int64 // an instant of Now; 0: never
}

// kill sends SIGKILL to all processes of c, and waits up to 10 s until its groups have ended. It returns ESRCH if there
// was nothing to kill. Any other error is that of the command's own group or first process.
func (c *command) kill() error {
	unreported := c.mark.SessionsOfSu(append([]int{c.group}, c.others...)) // while su is still their parent
	c.mark.Sessions = append(c.mark.Sessions, unreported...)
	err := c.killOwn()

	// A process may create a group between the scan and the signal, so the last scan follows the end of all the others.
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		ownEnded := nothingToAwait(c.group)
		killedOthers := c.killOthers()
		if killedOthers && err == syscall.ESRCH {
			err = nil
		}
		if ownEnded && !killedOthers {
			break
		}
	}
	return err
}

func (c *command) killOwn() error {
	switch {
	case c.group > 1:
		return syscall.Kill(-c.group, syscall.SIGKILL)
	case c.pid > 1:
		return syscall.Kill(c.pid, syscall.SIGKILL)
	}
	return syscall.ESRCH
}

// killOthers sends SIGKILL to the other groups that are left, and reports whether there were any.
func (c *command) killOthers() bool {
	c.others = c.mark.Groups(c.others)
	for _, group := range c.others {
		syscall.Kill(-group, syscall.SIGKILL)
	}

	found := len(c.others) > 0
	c.others = slices.DeleteFunc(c.others, nothingToAwait)
	return found
}

// nothingToAwait reports whether a killed group has ended, or has only processes that this user cannot kill.
func nothingToAwait(group int) bool {
	return group <= 1 || syscall.Kill(-group, 0) != nil || Members(group) == 0
}
