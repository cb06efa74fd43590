//go:build darwin || freebsd

package filelock

import (
	"os"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// now reads the wall clock, since no monotonic clock is shared by all processes here. A step forward ends holds early,
// and a step back late.
func now() (state.Moment, error) {
	wall := time.Now().UnixMicro()
	m := state.Moment{Now: wall, Wall: wall, Boot: "-"}
	for _, name := range []string{"kern.bootsessionuuid", "kern.boot_id"} {
		if id, err := syscall.Sysctl(name); err == nil && id != "" {
			m.Boot = id
		}
	}
	return m, nil
}

// networkFileSystem returns a description if a directory is not on a local file system, and "" otherwise.
func networkFileSystem(dir string) string {
	const local = 0x1000 // MNT_LOCAL
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) == nil && st.Flags&local == 0 {
		return "not a local disk"
	}
	return ""
}

// reserve does nothing: a full disk may end a renewal here.
func reserve(*os.File, int64) error { return nil }

// markInUse and inUse are not needed here: all processes of a kernel see the same boot ID.
func markInUse(*os.File)  {}
func inUse(*os.File) bool { return false }

// hasACL is false: access control lists are not examined here.
func hasACL(string) bool { return false }

// isInPrivateTmp is false: there is no systemd here.
func isInPrivateTmp(string) bool { return false }

// keepBit is none: FreeBSD lets only root set the sticky bit of a file.
const keepBit = 0
