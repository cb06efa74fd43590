//go:build unix

// Package launcher is the process that executes the command of pawl run once the watchdog knows its process group. It
// delays every pawl run, so it imports even less than package watchdog, which explains why imports matter.
package launcher

import (
	"os"
	"strconv"
	"syscall"
)

// Name is the argv[0] of the launcher and the watchdog. It does not contain the program's name, so that "pkill -9 pawl"
// does not kill the watchdog too.
const Name = "lockguard"

func init() {
	if len(os.Args) > 5 && os.Args[0] == Name && os.Args[1] == "launch" {
		os.Exit(launch(os.Args[2], os.Args[3], os.Args[4], os.Args[5:]))
	}
}

// launch waits for a byte on the descriptor start, and then executes the command. End-of-file means that the supervisor
// has died. On failure it writes the error number to the descriptor status; if status is closed without one, the
// command runs.
//
// Linux ties the death signal that the supervisor asked for to the first thread. Go runs init functions there, and exec
// keeps it.
func launch(start, status, path string, argv []string) int {
	g, err1 := strconv.Atoi(start)
	s, err2 := strconv.Atoi(status)
	if err1 != nil || err2 != nil {
		return 64
	}
	syscall.CloseOnExec(g)
	syscall.CloseOnExec(s)
	b := make([]byte, 1)
	for {
		n, err := syscall.Read(g, b)
		if err == syscall.EINTR {
			continue
		}
		if n != 1 || err != nil {
			return 70
		}
		break
	}
	err := syscall.Exec(path, argv, os.Environ())
	if err == syscall.ENOEXEC && isText(path) { // a script without #!, as execvp(3) and flock(1) run it
		err = syscall.Exec("/bin/sh", append([]string{"/bin/sh", "--", path}, argv[1:]...), os.Environ())
	}
	errno, _ := err.(syscall.Errno)
	syscall.Write(s, []byte(strconv.Itoa(int(errno))))
	return 126
}

// isText reports whether the first line of a file has no NUL byte, which is how shells tell a script from a binary.
func isText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 128)
	n, _ := f.Read(head)
	for _, c := range head[:n] {
		if c == 0 || c == '\n' {
			return c != 0
		}
	}
	return true
}
