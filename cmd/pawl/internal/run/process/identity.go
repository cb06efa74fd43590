package process

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// This file lets a process find out whether another one has ended. It may have lost all descriptors, and be in a container.

// Identity returns a text without spaces that identifies this process to [HasEnded].
func Identity() string {
	pid := os.Getpid()
	return fmt.Sprintf("%s/%d/%s", scope(), pid, statusOf(pid).start)
}

// HasEnded reports whether the process with this identity is known to have ended. It is false for a process of another
// machine or PID namespace. Except on Linux, it is also false while another process has the same ID.
func HasEnded(identity string) bool {
	parts := strings.Split(identity, "/")
	if len(parts) != 3 || parts[0] != scope() {
		return false
	}
	pid, err := strconv.Atoi(parts[1])
	if err != nil || pid <= 0 {
		return false
	}

	start, now := parts[2], statusOf(pid)
	isReused := start != "" && now.start != "" && now.start != start
	return isReused || now.zombie || isUnusedID(pid)
}

// scope identifies the processes that see the same process IDs and start times.
func scope() string {
	host, _ := os.Hostname()
	pids, _ := os.Readlink("/proc/self/ns/pid")
	clock, _ := os.Readlink("/proc/self/ns/time")
	sum := sha256.Sum256([]byte(host + " " + pids + " " + clock))
	return fmt.Sprintf("%x", sum[:8])
}

// status is what /proc says about a process. It is zero if that cannot be read.
type status struct {
	zombie bool
	start  string // in clock ticks since the boot
}

func statusOf(pid int) status {
	const state, start = 0, 19 // among the fields after the name, which may have any characters
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	_, rest, _ := strings.CutLast(string(stat), ")")
	fields := strings.Fields(rest)
	if len(fields) <= start {
		return status{}
	}
	return status{zombie: fields[state] == "Z", start: fields[start]}
}
