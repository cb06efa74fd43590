//go:build unix

package process

import "golang.org/x/sys/unix"

// isUnusedID reports whether no process has this ID, not even one that /proc hides.
func isUnusedID(pid int) bool { return unix.Kill(pid, 0) == unix.ESRCH }
