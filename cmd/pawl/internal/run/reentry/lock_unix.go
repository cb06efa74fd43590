//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package reentry

import (
	"os"

	"golang.org/x/sys/unix"
)

const supported = true

// lockShared and lockExclusive try to flock f. The lock ends when all descriptors of its open file description are
// closed.
func lockShared(f *os.File) bool { return control(f, unix.LOCK_SH|unix.LOCK_NB) == nil }

func lockExclusive(f *os.File) bool { return control(f, unix.LOCK_EX|unix.LOCK_NB) == nil }

func unlock(f *os.File) { control(f, unix.LOCK_UN) }

func control(f *os.File, how int) error {
	for {
		if err := unix.Flock(int(f.Fd()), how); err != unix.EINTR {
			return err
		}
	}
}

// inode returns the inode number of an open file, or 0.
func inode(fd int) uint64 {
	var st unix.Stat_t
	unix.Fstat(fd, &st)
	return uint64(st.Ino)
}

func isPipe(fd int) bool {
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFIFO
}

// hungUp reports whether a pipe to which nobody writes has lost its last writer.
func hungUp(fd int) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return err == nil && n > 0
}
