package filelock

import (
	"os"
	"strings"
	"syscall"

	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

func now() (state.Moment, error) { return machine.Now() }

func networkFileSystem(dir string) string { return machine.NetworkFileSystem(dir) }

// reserve allocates space for a file of that size, if the file system supports it.
func reserve(f *os.File, size int64) error {
	const keepSize = 1 // FALLOC_FL_KEEP_SIZE
	if err := syscall.Fallocate(int(f.Fd()), keepSize, 0, size); err == syscall.ENOSPC {
		return &os.PathError{Op: "write", Path: f.Name(), Err: err}
	}
	return nil
}

// Commands of fcntl(2) for open file description locks, which are independent of flock(2).
const ofdGetLock, ofdSetLock = 36, 37

// markInUse makes inUse true for other processes until the lock file is closed. Where the kernel lacks such locks, the
// FIFOs remain as evidence.
func markInUse(lockFile *os.File) {
	syscall.FcntlFlock(lockFile.Fd(), ofdSetLock, &syscall.Flock_t{Type: syscall.F_RDLCK})
}

// inUse reports whether another driver has called markInUse and is still open.
func inUse(lockFile *os.File) bool {
	l := syscall.Flock_t{Type: syscall.F_WRLCK}
	return syscall.FcntlFlock(lockFile.Fd(), ofdGetLock, &l) == nil && l.Type != syscall.F_UNLCK
}

// hasACL reports whether a file has an access control list. Its group bits are then the limit for all named entries.
func hasACL(path string) bool {
	n, err := syscall.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && n > 0
}

// mountTable is a variable for tests.
var mountTable = "/proc/self/mountinfo"

// isInPrivateTmp reports whether dir, which is in /var/tmp, is hidden from other processes by systemd's PrivateTmp=.
// That mounts a directory systemd-private-…/tmp there or, with the value "disconnected", var-tmp of a new tmpfs.
func isInPrivateTmp(dir string) (private bool) {
	table, _ := os.ReadFile(mountTable)
	for line := range strings.Lines(string(table)) { // A later mount covers an earlier one.
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		if source, at := fields[3], fields[4]; at == "/var/tmp" || at == dir {
			private = strings.Contains(source, "/systemd-private-") ||
				source == "/var-tmp" && strings.Contains(line, " - tmpfs ")
		}
	}
	return private
}

// keepBit is the sticky bit. systemd-tmpfiles does not delete a file that has it, however old the file is.
const keepBit = syscall.S_ISVTX
