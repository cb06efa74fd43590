//go:build linux || darwin || freebsd

package filelock

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
)

// The pipe of a driver is named pipe-ID. It is open for as long as the process lives: so it shows that the process
// does, and others write to it what the process should know.
const pipePrefix = "pipe-"

// How often pipes are looked at where Driver.polls.
const (
	pollNews  = 20 * time.Millisecond
	pollDeath = 50 * time.Millisecond
)

// makePipe makes this driver's pipe, once. At the door, or others could take it for that of a dead process before it is
// open.
func (d *Driver) makePipe() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.pipe != nil:
		return nil
	case d.life.Err() != nil:
		return driver.ErrClosed
	}
	name := pipePrefix + d.process
	if err := syscall.Mkfifo(d.path(name), d.mode); err != nil {
		return &fs.PathError{Op: "mkfifo", Path: d.path(name), Err: err}
	}
	// open for writing, too, so that it never ends
	pipe, err := d.open(name, syscall.O_RDWR|syscall.O_NONBLOCK)
	if err != nil {
		os.Remove(d.path(name))
		return err
	}
	d.pipe = pipe
	go d.hear(pipe)
	return nil
}

// endPipe shows that this driver, which is closed, has ended, once it has no hold any more: they would pass on at once.
// The caller holds mu.
func (d *Driver) endPipe() {
	if d.pipe != nil && len(d.listeners) == 0 {
		d.pipe.Close()
	}
}

// canBeCalled reports whether others find the pipe.
func (d *Driver) canBeCalled() bool {
	_, err := os.Lstat(d.path(pipePrefix + d.process))
	return err == nil
}

// Lifeline is a descriptor for another process that must end before the holds of this driver pass on: a child that ends
// what was done under a lock when this process is killed. As long as a copy of it is open anywhere, this process counts
// as alive; the TTL still counts. It fails before the first lock was asked for.
func (d *Driver) Lifeline() (*os.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pipe == nil || d.life.Err() != nil {
		return nil, fmt.Errorf("filelock: lifeline: %w", driver.ErrNotHeld)
	}
	// Opened anew: what a process does with its copy of a descriptor, such as making it block, is done to all copies.
	return os.OpenFile(d.pipe.Name(), os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
}

// hear passes on what is written to the pipe, until it is closed.
func (d *Driver) hear(pipe *os.File) {
	lines := bufio.NewReader(patient{pipe, d.polls})
	for {
		line, cut, err := lines.ReadLine()
		if err != nil {
			return
		}
		var c state.Notification
		if _, err := fmt.Sscan(string(line), &c.ID, &c.Signal, &c.At); err != nil || cut {
			continue // nonsense
		}
		if m, err := now(); err == nil && m.Left(c.At) > 0 {
			time.AfterFunc(m.Left(c.At), func() { d.tell(c.ID, c.Signal) })
			continue
		}
		d.tell(c.ID, c.Signal)
	}
}

// patient is a pipe whose Read waits for news, also where the kernel does not tell of them.
type patient struct {
	pipe  *os.File
	polls bool
}

func (p patient) Read(b []byte) (n int, err error) {
	for {
		if p.polls {
			p.pipe.SetReadDeadline(time.Now().Add(pollNews))
		}
		if n, err = p.pipe.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
}

// call writes to the pipe of another process. It does not wait: who is stopped with a full pipe is not told.
func (d *Driver) call(c state.Notification) {
	if fd, err := d.openPipe(c.Process); err == nil {
		syscall.Write(fd, fmt.Appendf(nil, "%s %d %d\n", c.ID, c.Signal, c.At))
		syscall.Close(fd)
	}
}

// errDead is the kernel's word that no process reads a pipe.
var errDead = syscall.ENXIO

// openPipe opens the pipe of a process for writing. Only errDead says that the process has ended: the pipe may be
// missing, or another user's.
func (d *Driver) openPipe(process string) (fd int, err error) {
	if strings.Contains(process, "/") { // whoever shares the folder may have written any
		return -1, syscall.EINVAL
	}
	fd, err = syscall.Open(d.path(pipePrefix+process),
		syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	var st syscall.Stat_t
	if err := syscall.Fstat(fd, &st); err != nil || st.Mode&syscall.S_IFMT != syscall.S_IFIFO {
		syscall.Close(fd)
		return -1, syscall.EINVAL
	}
	return fd, nil
}

func (d *Driver) dead(process string) bool {
	fd, err := d.openPipe(process)
	if err == nil {
		syscall.Close(fd)
	}
	return errors.Is(err, errDead)
}

// outlives waits for the end of a process whose pipe is open for writing, or for the end of pipe, which is false.
func (d *Driver) outlives(pipe *os.File, process string) bool {
	conn, err := pipe.SyscallConn()
	if err != nil {
		return false
	}
	for {
		if d.polls {
			pipe.SetReadDeadline(time.Now().Add(pollDeath))
		}
		// Nothing can be read here: if the kernel wakes us, it is for the end. What came before this wait began, it
		// does not repeat.
		woken := false
		err := conn.Read(func(uintptr) bool {
			dead := woken && !d.polls || d.dead(process)
			woken = true
			return dead
		})
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err == nil
		}
	}
}
