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
func processes() []int { return idsIn("/proc") }

// idsIn returns the numbers among the names in a directory, or nil if it cannot be read.
func idsIn(path string) []int {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}
	return numbers(names)
}

// numbers returns those of the words that are numbers.
func numbers(words []string) (ids []int) {
	for _, word := range words {
		if id, err := strconv.Atoi(word); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// possibleChildren returns the children of the process whose directory in /proc is dir, zombies included. The kernel
// lists them by thread, and may omit one while another is being reaped. If it has no such lists, or a thread ends
// meanwhile, the result is all processes.
func possibleChildren(dir string) (pids []int) {
	threads := idsIn(dir + "/task")
	if len(threads) == 0 {
		return processes()
	}

	for _, thread := range threads {
		list, err := os.ReadFile(dir + "/task/" + strconv.Itoa(thread) + "/children")
		if err != nil {
			return processes()
		}
		pids = append(pids, numbers(splitAt(list, ' '))...)
	}
	return pids
}

// Members counts the processes of some groups, without zombies. It returns -1 if that is not known.
func Members(groups ...int) int {
	pids, known := MemberIDs(groups...)
	if !known {
		return -1
	}
	return len(pids)
}

// MemberIDs returns the processes that Members counts.
func MemberIDs(groups ...int) (pids []int, known bool) {
	for _, pid := range processes() {
		group, err := syscall.Getpgid(pid)
		known = known || err == nil
		if err == nil && slices.Contains(groups, group) && !ended(pid) {
			pids = append(pids, pid)
		}
	}
	return pids, known
}

// sessionOf returns the session of a process, or NoSession.
func sessionOf(pid int) int {
	session, _, errno := syscall.RawSyscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
	if errno != 0 {
		return NoSession
	}
	return int(session)
}

// stat is the beginning of /proc/PID/stat. It is zero for a process that is gone.
type stat struct {
	name   string
	state  byte // of the main thread
	parent int
}

func statOf(pid int) stat {
	b, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat") // pid (name) state parent …; name may hold anything
	begin, end := slices.Index(b, '('), len(b)-1
	for end > begin && b[end] != ')' {
		end--
	}
	if begin < 0 || end <= begin || end+len(") S ") >= len(b) {
		return stat{}
	}

	rest := b[end+len(") S "):]
	parent, _ := strconv.Atoi(string(rest[:max(slices.Index(rest, ' '), 0)]))
	return stat{name: string(b[begin+1 : end]), state: b[end+len(") ")], parent: parent}
}

// NameOf returns the name of a process, which has none of its arguments, or "" if that is not known.
func NameOf(pid int) string { return statOf(pid).name }

// ParentOf returns the parent of a process, or 0 if that is not known.
func ParentOf(pid int) int { return statOf(pid).parent }

// ended reports whether a process is gone or a zombie.
func ended(pid int) bool {
	if state := statOf(pid).state; state != 'Z' && state != 'X' {
		return state == 0
	}
	threads, _ := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/task")
	return len(threads) <= 1
}
