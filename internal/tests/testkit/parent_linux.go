package testkit

import (
	"os/exec"
	"syscall"
)

// DieWithParent keeps a program from outliving the test binary that starts it, even if that is killed.
func DieWithParent(cmd *exec.Cmd) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
}
