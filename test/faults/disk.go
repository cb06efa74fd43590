package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// fillDisk simulates a full disk: it limits the file size of a server and its child processes to one byte, until the
// server is restarted.
func fillDisk(server int) error {
	for _, pid := range descendants(server) {
		st, err := os.Stat(fmt.Sprintf("/proc/%d", pid))
		if err != nil {
			continue // it has ended
		}
		owner := st.Sys().(*syscall.Stat_t) // prlimit must run as the owner.
		cmd := exec.Command("prlimit", "--fsize=1:", "--pid", strconv.Itoa(pid))
		if int(owner.Uid) != os.Getuid() {
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
		}
		if out, err := cmd.CombinedOutput(); err != nil && syscall.Kill(pid, 0) == nil {
			return fmt.Errorf("limiting the file size of process %d: %w: %s", pid, err, out)
		}
	}
	return nil
}

// descendants returns a process and all its descendants, parents first.
func descendants(pid int) []int {
	parents := map[int][]int{}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range stats {
		text, _ := os.ReadFile(file)
		_, rest, _ := strings.Cut(string(text), ") ") // The state and the parent follow the name.
		if f := strings.Fields(rest); len(f) > 1 {
			child, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			parent, _ := strconv.Atoi(f[1])
			parents[parent] = append(parents[parent], child)
		}
	}
	all := []int{pid}
	for i := 0; i < len(all); i++ {
		all = append(all, parents[all[i]]...)
	}
	return all
}
