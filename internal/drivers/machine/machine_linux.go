package machine

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Now reads CLOCK_BOOTTIME, which all processes of a machine share. It never steps and counts suspend, but restarts at
// every boot, so the boot ID goes with it.
func Now() (state.Moment, error) {
	b, err := currentBoot()
	return state.Moment{Now: (int64(driver.Now()) - b.offset) / 1000, Wall: time.Now().UnixMicro(), Boot: b.id}, err
}

type boot struct {
	id     string
	offset int64 // of this process's time namespace, in ns
}

var currentBoot = sync.OnceValues(func() (boot, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return boot{}, fmt.Errorf("holds would outlive a reboot, whose id cannot be read: mount /proc: %w", err)
	}
	offsets, _ := os.ReadFile("/proc/self/timens_offsets") // none: a kernel without time namespaces
	offset, err := boottimeOffset(string(offsets))
	return boot{strings.TrimSpace(string(id)), offset}, err
})

// boottimeOffset finds the line "boottime <seconds> <nanoseconds>".
func boottimeOffset(offsets string) (int64, error) {
	for line := range strings.Lines(offsets) {
		f := strings.Fields(line)
		if len(f) != 3 || f[0] != "boottime" {
			continue
		}
		s, err1 := strconv.ParseInt(f[1], 10, 64)
		ns, err2 := strconv.ParseInt(f[2], 10, 64)
		if err1 != nil || err2 != nil {
			return 0, fmt.Errorf("/proc/self/timens_offsets says %q, which is not understood", strings.TrimSpace(line))
		}
		return s*int64(time.Second) + ns, nil
	}
	return 0, nil
}

// SharedFileSystems lists network file systems, those of a virtual machine's host, and FUSE, which could be either. The
// numbers are from statfs(2) and linux/magic.h.
var SharedFileSystems = map[uint32]string{
	0x6969: "NFS", 0x517B: "SMB", 0xFF534D42: "CIFS", 0xFE534D42: "SMB2", 0x01021997: "9p",
	0x65735546: "FUSE, virtiofs", 0x786F4256: "VirtualBox", 0xBACBACBC: "VMware", 0x00C36400: "Ceph",
	0x0BD00BD0: "Lustre", 0x01161970: "GFS2", 0x7461636F: "OCFS2", 0x47504653: "GPFS", 0x5346414F: "AFS",
	0x6B414653: "AFS", 0x73757245: "Coda", 0x19830326: "BeeGFS", 0x564C: "NCP", 0xAAD7AAEA: "PanFS",
}

// NetworkFileSystem names the file system of a directory if several machines can share it, and returns "" otherwise.
func NetworkFileSystem(dir string) string {
	var st syscall.Statfs_t
	if syscall.Statfs(dir, &st) != nil {
		return ""
	}
	return SharedFileSystems[uint32(st.Type)]
}
