package loadworker

import (
	"errors"
	"syscall"
)

// CanPause reports whether this system can pause a process from outside, as a hypervisor does.
const CanPause = false

// Pause returns errors.ErrUnsupported.
func (p *Process) Pause() error { return errors.ErrUnsupported }

// Continue returns errors.ErrUnsupported.
func (p *Process) Continue() error { return errors.ErrUnsupported }

// detached puts a worker in a process group of its own, which the console's Ctrl-C does not reach.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
