//go:build linux || darwin || freebsd

package filelock

// Die ends a driver as the kernel ends it with its process: every descriptor is closed, and nothing is written.
func (d *Driver) Die() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.life.End()
	if d.pipe != nil {
		d.pipe.Close()
	}
	d.lockSem <- struct{}{}
	d.lockFile.Close()
}

// Poll has a new driver do without the kernel's word on pipes, as on macOS and FreeBSD.
func (d *Driver) Poll() { d.polls = true }

// Name is the driver's pipe.
func (d *Driver) Name() string { return d.path(pipePrefix + d.process) }

// SetBootID makes a new driver see another boot ID, as a process in an LXC container does.
func (d *Driver) SetBootID(id string) { d.bootID = id }

// BlockSteps makes the driver wait for the lock file until unblock is called.
func (d *Driver) BlockSteps() (unblock func()) {
	d.lockSem <- struct{}{}
	return func() { <-d.lockSem }
}
