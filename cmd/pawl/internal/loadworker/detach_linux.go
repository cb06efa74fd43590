package loadworker

import "syscall"

// detached puts a worker in a process group of its own, which the terminal's Ctrl-C does not reach, and has the kernel
// kill it when this process dies. (The kernel watches the thread that started it. Go ends no thread that nobody
// locked.)
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
