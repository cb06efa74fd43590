package watchdog

import (
	"os"
	"slices"
	"strconv"
	"syscall"
	"unsafe"
)

// Now reads a clock that supervisor and watchdog share. On Linux it is CLOCK_BOOTTIME, the clock of lease deadlines,
// which counts suspended time.
func Now() int64 {
	const boottime = 7
	var t syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, boottime, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}

// setName sets the name that ps and killall see.
func setName(s string) { os.WriteFile("/proc/self/comm", []byte(s), 0) }

// processes returns the IDs of all processes, or nil if /proc cannot be read.
func processes() (pids []int) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}

	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Members counts the processes of some groups, without zombies. It returns -1 if that is not known.
func Members(groups ...int) int {
	n, seen := 0, false
	for _, pid := range processes() {
		group, err := syscall.Getpgid(pid)
		seen = seen || err == nil
		if err == nil && slices.Contains(groups, group) && !ended(pid) {
			n++
		}
	}
	if !seen {
		return -1
	}
	return n
}

// ended reports whether a process is gone or a zombie.
func ended(pid int) bool {
	dir := "/proc/" + strconv.Itoa(pid)
	b, err := os.ReadFile(dir + "/stat") // pid (comm) state …; comm may hold anything
	i := len(b) - 1
	for i >= 0 && b[i] != ')' {
		i--
	}
	if err != nil || i+2 >= len(b) || b[i+2] != 'Z' && b[i+2] != 'X' {
		return err != nil
	}
	threads, _ := os.ReadDir(dir + "/task") // The state is only that of the main thread.
	return len(threads) <= 1
}
