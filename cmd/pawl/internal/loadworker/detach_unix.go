//go:build unix && !linux

package loadworker

import "syscall"

// detached puts a worker in a process group of its own, which the terminal's Ctrl-C does not reach.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
