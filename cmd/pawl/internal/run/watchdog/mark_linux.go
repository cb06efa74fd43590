package watchdog

import (
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// A scan of /proc is not atomic, so one that finds nothing is repeated.
const (
	// A scan misses a process that is forked meanwhile, and whose parent exits.
	minScans = 2

	// The environment of a process is empty during exec. After env -i it stays so, which is why there is a limit.
	maxScans = 10
	execWait = 5 * time.Millisecond
)

// Groups returns the run's process groups: those in which a process has the mark, and those of known that still exist
// in its sessions. A group stays the run's when its marked process has ended, so callers pass their last result.
func (m Mark) Groups(known []int) []int {
	if m.Session == NoSession || m.owner == "" || m.token == "" {
		return nil
	}

	for scans := 1; scans <= maxScans; scans++ {
		groups, sawEmptyEnvironment := m.scan(known)
		switch {
		case len(groups) > 0:
			return groups
		case sawEmptyEnvironment:
			time.Sleep(execWait)
		case scans >= minScans:
			return nil
		}
	}
	return nil
}

// scan reads /proc once for Groups.
func (m Mark) scan(known []int) (groups []int, sawEmptyEnvironment bool) {
	for _, pid := range processes() {
		group, session := m.placeOf(pid)
		if session == NoSession || slices.Contains(groups, group) {
			continue
		}
		if slices.Contains(known, group) || session != m.Session && !ended(pid) {
			groups = append(groups, group)
			continue
		}

		env, err := environment(pid)
		switch {
		case err != nil: // It has ended, or belongs to another user.
		case m.isIn(env):
			groups = append(groups, group)
		case len(env) == 0 && !ended(pid):
			sawEmptyEnvironment = true
		}
	}
	return groups, sawEmptyEnvironment
}

func (m Mark) isIn(env []string) bool {
	return slices.Contains(env, m.owner) && slices.Contains(env, m.token)
}

// HasChildOf reports whether a child of the given process can be in one of the run's groups. It is faster than Groups,
// which reads all processes and may wait for an exec. The parent must not reap a child meanwhile.
func (m Mark) HasChildOf(parent int) bool {
	isChild := func(pid int) bool {
		_, session := m.placeOf(pid)
		return session != NoSession && ParentOf(pid) == parent
	}
	for range minScans {
		if slices.ContainsFunc(possibleChildren("/proc/"+strconv.Itoa(parent)), isChild) {
			return true
		}
	}
	return false
}

// placeOf returns the group and the session of a process. The session is NoSession if the group cannot be the run's.
func (m Mark) placeOf(pid int) (group, session int) {
	// To kill(2), the group 0 is the caller's own, and the group 1 is every process.
	group, err := syscall.Getpgid(pid)
	if err != nil || group <= 1 || group == m.SupervisorGroup {
		return 0, NoSession
	}

	// The session is read last, so that a concurrent setsid cannot pair its new group with the old session.
	session = sessionOf(pid)
	if session != m.Session && !slices.Contains(m.Sessions, session) {
		return 0, NoSession
	}
	return group, session
}

// environment returns the entries with which a process was started.
func environment(pid int) ([]string, error) {
	f, err := os.Open("/proc/" + strconv.Itoa(pid) + "/environ")
	if err != nil {
		return nil, err
	}
	defer f.Close()

	// It has to be read in one call, because an exec between two calls would cut it short.
	for size := 16 << 10; ; size *= 4 {
		b := make([]byte, size)
		n, err := syscall.Pread(int(f.Fd()), b, 0)
		if err != nil {
			return nil, err
		}
		if n < size {
			return splitAt(b[:n], 0), nil
		}
	}
}

// splitAt returns the entries of a list in which each one ends with the terminator.
func splitAt(b []byte, terminator byte) (entries []string) {
	start := 0
	for i, c := range b {
		if c == terminator {
			entries = append(entries, string(b[start:i]))
			start = i + 1
		}
	}
	return entries
}
