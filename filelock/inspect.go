//go:build linux || darwin || freebsd

package filelock

import (
	"context"
	"iter"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/checkup"
	"github.com/pawl-lock/pawl/internal/state"
)

var _ driver.Examiner = (*Driver)(nil)

// Inspect reads a record. What is over, or belongs to the dead, is cleared away.
func (d *Driver) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.inspect(ctx, fileOf(d.prefix+name), d.prefix+name)
	r.Name = name
	return r, err
}

// inspect reads a file. The answer has the name as it is in there.
func (d *Driver) inspect(ctx context.Context, file, name string) (out driver.Record, err error) {
	err = d.stepOn(ctx, "inspect", file, name, func(s *step, r *state.Record) error {
		r.Purge(s.Now)
		r.RemoveDeadHolds(s.alive)
		r.RemoveDeadWaiters(s.alive)
		if r.Changed {
			r.RemoveLateWaiters(s.Now)
			r.Advance(s.Now)
		}
		out = r.Describe(s.Moment, strings.TrimPrefix(r.Name, d.prefix))
		out.Name = r.Name
		return nil
	})
	return out, err
}

// List reads the records one after another.
func (d *Driver) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		files, err := os.ReadDir(d.dir)
		if d.life.Err() != nil {
			err = driver.ErrClosed
		}
		if err != nil {
			yield(driver.Record{}, err)
			return
		}
		for _, f := range files {
			if !strings.HasPrefix(f.Name(), recordPrefix) {
				continue
			}
			r, err := d.inspect(ctx, f.Name(), "")
			if err == nil && (!strings.HasPrefix(r.Name, d.prefix+prefix) || len(r.Holds) == 0 && r.Waiters == 0) {
				continue
			}
			r.Name = strings.TrimPrefix(r.Name, d.prefix)
			if !yield(r, err) {
				return
			}
		}
	}
}

// sweep clears away what the killed have left. It looks at pipes until it has seen a few that live, and at every record
// only if one is a dead process's. The pipe goes last: as long as a record may name it, it is what proves the death.
func (d *Driver) sweep(ctx context.Context) {
	dir, err := os.Open(d.dir)
	if err != nil {
		return
	}
	names, _ := dir.Readdirnames(-1)
	dir.Close()
	var dead []string
	const few = 16
	live := 0
	for _, i := range rand.Perm(len(names)) {
		process, isPipe := strings.CutPrefix(names[i], pipePrefix)
		switch {
		case !isPipe || live == few:
		case d.dead(process):
			dead = append(dead, process)
		default:
			live++
		}
	}
	if len(dead) == 0 {
		return
	}
	for range d.List(ctx, "") {
	}
	d.locked(ctx, func() error {
		for _, process := range dead {
			if d.dead(process) { // and not one that is just being born
				os.Remove(d.path(pipePrefix + process))
			}
		}
		return nil
	})
}

// Examine is driver.Examiner. What else is wrong with a folder, Open says: one that several machines share, or that
// others may write to.
func (d *Driver) Examine(context.Context, time.Duration) []driver.Finding {
	var l checkup.List
	l.Fine("folder", "the folder is on this machine, and only those may write to it who share its locks")
	const enough = 1 << 20 // a lock takes a few KB
	var st syscall.Statfs_t
	switch err := syscall.Statfs(d.dir, &st); {
	case err != nil:
		l.Blind("space", err)
	case uint64(st.Bavail)*uint64(st.Bsize) < enough || st.Files > 0 && st.Ffree < 16:
		l.Fail("space", "free the disk", "the disk is full: no new lock can be taken")
	default:
		l.Fine("space", "the disk has space")
	}
	return l
}
