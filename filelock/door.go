//go:build linux || darwin || freebsd

package filelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var (
	errBusy     = errors.New("other processes were changing locks in this folder all the time")
	errReplaced = errors.New("the folder was deleted or replaced while it was in use: open it anew")
)

// locked runs f while this process has the lock of the door, without which nobody changes anything in the folder. The
// kernel keeps the line of those who wait. Who had to wait runs f on the very thread that the kernel woke: with many
// processes on few cores, each switch with the lock in hand would make all others wait.
func (d *Driver) locked(ctx context.Context, f func() error) error {
	select {
	case d.atDoor <- struct{}{}:
	case <-ctx.Done():
		return d.gaveUp(ctx)
	case <-d.life.Done():
		return d.gaveUp(ctx)
	}
	run := func(err error) error {
		defer func() { <-d.atDoor }()
		defer d.flock(syscall.LOCK_UN)
		switch {
		case err != nil:
			return fmt.Errorf("lock %s: %w", d.door.Name(), err)
		case d.life.Err() != nil:
			return driver.ErrClosed
		case !d.isDoor():
			return errReplaced
		}
		return f()
	}
	if err := d.flock(syscall.LOCK_EX | syscall.LOCK_NB); err != syscall.EWOULDBLOCK {
		return run(err)
	}
	var decided atomic.Bool // whether f will run
	done := make(chan error, 1)
	go func() {
		err := d.flock(syscall.LOCK_EX)
		if !decided.CompareAndSwap(false, true) {
			err = errBusy
		}
		done <- run(err)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	case <-d.life.Done():
	}
	if decided.CompareAndSwap(false, true) { // the kernel's wait has no end of its own
		return d.gaveUp(ctx)
	}
	return <-done
}

func (d *Driver) gaveUp(ctx context.Context) error {
	return cmp.Or(context.Cause(d.life), fmt.Errorf("%w: %w", errBusy, context.Cause(ctx)))
}

func (d *Driver) flock(how int) error {
	for {
		if err := syscall.Flock(int(d.door.Fd()), how); err != syscall.EINTR {
			return err
		}
	}
}

// isDoor reports whether the file that was locked is the one that others find.
func (d *Driver) isDoor() bool {
	locked, err1 := d.door.Stat()
	found, err2 := os.Lstat(d.door.Name())
	return err1 == nil && err2 == nil && os.SameFile(locked, found)
}

// common is what counts for all names. It is the text of the door.
type common struct {
	floor    int64  // new tokens are larger: the largest of all names that have no record any more
	reserved int64  // no token is larger; flushed ahead of time, so that a power loss forgets none
	boot     string // of the machine, during which all of this was written
}

// tokensAhead is how far tokens are reserved ahead, in their microseconds: one flush in that time.
const tokensAhead = int64(10 * time.Minute / time.Microsecond)

const commonSize = 83 // bytes

func (d *Driver) readCommon() (common, error) {
	var b [commonSize]byte
	n, err := d.door.ReadAt(b[:], 0)
	if err != nil && err != io.EOF {
		return common{}, err
	}
	if f := strings.Fields(string(b[:n])); len(f) == 3 {
		floor, err1 := strconv.ParseInt(f[0], 10, 64)
		reserved, err2 := strconv.ParseInt(f[1], 10, 64)
		if cmp.Or(err1, err2) == nil {
			return common{floor, reserved, f[2]}, nil
		}
	}
	return common{}, nil // new, or torn by a power loss: the clock and the records say enough
}

// writeCommon writes c, onto the disk if token is beyond those reserved.
func (d *Driver) writeCommon(c *common, token int64) error {
	flush := token > c.reserved
	if flush {
		c.reserved = token + tokensAhead
	}
	_, err := d.door.WriteAt(fmt.Appendf(nil, "%020d %020d %-40s\n", c.floor, c.reserved, c.boot), 0)
	if err == nil && flush {
		err = d.door.Sync()
	}
	return err
}
