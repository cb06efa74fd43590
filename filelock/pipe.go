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
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// The FIFO of a driver is named pipe-ID. It stays open while the process runs, which shows its liveness, and other
// processes write notifications to it.
const pipePrefix = "pipe-"

// processOf returns the ID in the name of a driver's FIFO. It returns false for other names, such as an application's
// "pipe-jobs". An ID comes from rand.Text.
func processOf(file string) (process string, ok bool) {
	const base32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	process, ok = strings.CutPrefix(file, pipePrefix)
	return process, ok && len(process) >= 26 && strings.Trim(process, base32) == ""
}

// Poll intervals, if Driver.polls is set.
const (
	pollNotifications = 20 * time.Millisecond
	pollDeath         = 50 * time.Millisecond
)

// makePipe creates this driver's FIFO once. It runs under the lock file, or others could take the FIFO for a dead
// process's before it is open.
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
	// Open for writing too, so that reads never see the end of the file.
	pipe, err := d.open(name, syscall.O_RDWR|syscall.O_NONBLOCK)
	if err != nil {
		os.Remove(d.path(name))
		return err
	}
	d.pipe = pipe
	go d.readPipe(pipe)
	return nil
}

// closePipeLocked closes the FIFO of a closed driver once it has no holds, since that would end them at once.
func (d *Driver) closePipeLocked() {
	if d.pipe != nil && len(d.listeners) == 0 {
		d.pipe.Close()
	}
}

// pipeExists reports whether other processes can find the FIFO.
func (d *Driver) pipeExists() bool {
	_, err := os.Lstat(d.path(pipePrefix + d.process))
	return err == nil
}

// Lifeline returns a descriptor for a process that must exit before this driver's holds pass on, such as a child that
// works under the lock. While any copy of it is open, this process counts as alive; the TTL still applies. Lifeline
// fails before the first lock request.
func (d *Driver) Lifeline() (*os.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.pipe == nil || d.life.Err() != nil {
		return nil, fmt.Errorf("filelock: lifeline: %w", driver.ErrNotHeld)
	}
	// Open it again instead of duplicating it: flags such as O_NONBLOCK are shared by all duplicates.
	return os.OpenFile(d.pipe.Name(), os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
}

// readPipe delivers the notifications that are written to the FIFO, until it is closed.
func (d *Driver) readPipe(pipe *os.File) {
	lines := bufio.NewReader(pollingReader{pipe, d.polls})
	for {
		line, cut, err := lines.ReadLine()
		if err != nil {
			return
		}
		var c state.Notification
		if _, err := fmt.Sscan(string(line), &c.ID, &c.Signal, &c.At); err != nil || cut {
			continue // malformed
		}
		if m, err := now(); err == nil && m.Left(c.At) > 0 {
			time.AfterFunc(m.Left(c.At), func() { d.notify(c.ID, c.Signal) })
			continue
		}
		d.notify(c.ID, c.Signal)
	}
}

// pollingReader reads a FIFO, also where the kernel does not report that it is readable.
type pollingReader struct {
	pipe  *os.File
	polls bool
}

func (p pollingReader) Read(b []byte) (n int, err error) {
	for {
		if p.polls {
			p.pipe.SetReadDeadline(time.Now().Add(pollNotifications))
		}
		n, err = p.pipe.Read(b)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
}

// send writes a notification to another process's FIFO. It does not block: a stopped process with a full FIFO misses
// it.
func (d *Driver) send(c state.Notification) {
	if fd, err := d.openPipe(c.Process); err == nil {
		syscall.Write(fd, fmt.Appendf(nil, "%s %d %d\n", c.ID, c.Signal, c.At))
		syscall.Close(fd)
	}
}

// errDead is the error for opening a FIFO that no process reads.
var errDead = syscall.ENXIO

// openPipe opens the FIFO of a process for writing. Only errDead means that the process has exited: the FIFO may also
// be missing, or another user's.
func (d *Driver) openPipe(process string) (fd int, err error) {
	if strings.Contains(process, "/") { // records are written by other users too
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

// awaitExit blocks until the process that reads pipe has exited. It returns false if pipe is closed first.
func (d *Driver) awaitExit(pipe *os.File, process string) bool {
	conn, err := pipe.SyscallConn()
	if err != nil {
		return false
	}
	for {
		if d.polls {
			pipe.SetReadDeadline(time.Now().Add(pollDeath))
		}
		// The descriptor is write-only, so the kernel wakes it only when the last reader exits. It does not repeat an
		// event from before this wait, so check once first.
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
