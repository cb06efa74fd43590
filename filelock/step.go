//go:build linux || darwin || freebsd

package filelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
)

// step is one change of one record, at the door. So steps of all processes come one after another.
type step struct {
	state.Step
	common
	d     *Driver
	sent  driver.Instant  // before its clocks were read
	lives map[string]bool // processes, as found in this step
}

// step has f change the record of a name. An error of f is an answer; whatever else fails has changed nothing.
func (d *Driver) step(ctx context.Context, what, name string, f func(*step, *state.Record) error) error {
	return d.stepOn(ctx, what, fileOf(d.prefix+name), d.prefix+name, f)
}

func (d *Driver) stepOn(ctx context.Context, what, file, name string, f func(*step, *state.Record) error) error {
	var answer error
	var calls []state.Notification
	var flush bool
	err := context.Cause(ctx)
	if err == nil {
		err = d.locked(ctx, func() error {
			s, err := d.begin()
			if err != nil {
				return err
			}
			t, r, err := d.openRecord(file, name)
			if err != nil {
				return err
			}
			defer t.close()
			before := r.Contents.Clone()
			if answer = f(s, r); !r.Changed {
				return nil
			}
			s.settle(r, before)
			calls = r.Notifications
			flush, err = s.save(t, r)
			return err
		})
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		err = fmt.Errorf("%w: %w", driver.ErrDenied, err)
	}
	if err != nil {
		return fmt.Errorf("filelock: %s: %w: %w", what, driver.ErrNotDone, err)
	}
	if flush { // outside of the door, and before anybody hears of the change
		err = d.flush(file)
	}
	for _, c := range calls {
		d.call(c)
	}
	if err != nil {
		return fmt.Errorf("filelock: %s: it is done, but a power loss may undo it: %w", what, err)
	}
	return answer
}

// begin reads what a step has to know besides the record.
func (d *Driver) begin() (*step, error) {
	s := &step{d: d, sent: driver.Now(), lives: map[string]bool{d.process: true}}
	var err error
	if s.Moment, err = now(); err != nil {
		return nil, err
	}
	s.Boot = cmp.Or(d.bootID, s.Boot)
	if s.common, err = d.readCommon(); err != nil {
		return nil, err
	}
	if !d.joined { // later steps need no check: this process has not lived through a reboot
		if err := s.recoverIfRebooted(); err != nil {
			return nil, err
		}
		markInUse(d.door)
		d.joined = true
	}
	s.Floor, s.Process, s.Alive, s.HoldsEndWithProcess = s.floor, d.process, s.alive, true
	return s, d.makePipe()
}

// recoverIfRebooted repairs the directory after a reboot: all processes have ended, and unsynced writes may be torn.
//
// A different boot ID does not prove a reboot, because LXC and systemd-nspawn give each container its own. Any running
// user of the directory disproves it. If there is none, recovery is harmless even without a reboot: it keeps the holds
// that do not depend on a process.
func (s *step) recoverIfRebooted() error {
	if s.boot == s.Boot || inUse(s.d.door) {
		return nil
	}
	files, err := os.ReadDir(s.d.dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if process, ok := strings.CutPrefix(f.Name(), pipePrefix); ok {
			if fd, err := s.d.openPipe(process); err == nil { // it has a reader
				return syscall.Close(fd)
			}
		}
	}
	s.floor = max(s.floor, s.reserved)
	for _, f := range files {
		switch name := f.Name(); {
		case strings.HasPrefix(name, pipePrefix):
			os.Remove(s.d.path(name))
		case strings.HasPrefix(name, recordPrefix):
			t, r, err := s.d.openRecord(name, "")
			if errors.Is(err, errUnreadable) {
				os.Remove(s.d.path(name))
				continue
			} else if err != nil {
				return err
			}
			r.Reboot(s.Moment)
			_, err = s.save(t, r)
			t.close()
			if err != nil {
				return err
			}
		}
	}
	s.boot = s.Boot // last: who is killed before has done nothing that cannot be done again
	return s.d.writeCommon(&s.common, s.floor)
}

// alive reports whether a process lives, as far as is known: a cleaner of temporary files may have taken its pipe.
func (s *step) alive(process string) bool {
	lives, known := s.lives[process]
	if !known {
		lives = !s.d.dead(process)
		s.lives[process] = lives
	}
	return lives
}

// settle passes over the dead among those who are called, and calls those who wait for another process from now on.
func (s *step) settle(r *state.Record, before state.Contents) {
	if slices.ContainsFunc(r.Notifications, func(c state.Notification) bool { return !s.alive(c.Process) }) {
		r.RemoveDeadHolds(s.alive)
		r.RemoveDeadWaiters(s.alive)
		r.Advance(s.Now)
	}
	if len(r.Holds) == 1 && r.Holds[0].Span() == 1 { // who has one token does not linger
		r.Notifications = slices.DeleteFunc(r.Notifications, func(c state.Notification) bool { return c.Signal == driver.Wanted })
	}
	old := &state.Record{Contents: before}
	i := 0
	for j, w := range r.Queue {
		for i < len(old.Queue) && old.Queue[i].ID != w.ID {
			i++
		}
		if i == len(old.Queue) {
			return // they came in this step, and will look themselves
		}
		known := waitsFor(old, i)
		if slices.ContainsFunc(waitsFor(r, j), func(p string) bool { return !slices.Contains(known, p) }) {
			r.Notifications = append(r.Notifications, state.Notification{Process: w.Process, ID: w.ID, Signal: driver.Changed, At: s.Now})
		}
	}
}

// waitsFor returns the processes whose end lets the place number i of a line come: that of the one before it, or those
// that hold.
func waitsFor(r *state.Record, i int) (processes []string) {
	switch {
	case i > 0:
		return []string{r.Queue[i-1].Process}
	case i == 0:
		for _, h := range r.Holds {
			if h.Process != "" && !slices.Contains(processes, h.Process) {
				processes = append(processes, h.Process)
			}
		}
	}
	return processes
}

// save writes a record, or deletes its file if nobody uses the name. It reports whether the file is to be flushed.
func (s *step) save(t *recordFile, r *state.Record) (flush bool, err error) {
	// Somebody has raised the tokens of this name: its file remembers them, and not the door. All names would follow.
	raised := r.Last > s.Wall+tokensAhead
	gone := r.Free() && !raised
	if gone && r.Last > s.floor || !raised && r.Last > s.reserved {
		if gone {
			s.floor = r.Last
		}
		if err := s.d.writeCommon(&s.common, r.Last); err != nil {
			return false, err
		}
	}
	if gone {
		if t.File == nil {
			return false, nil
		}
		return false, os.Remove(t.Name())
	}
	// A power loss must not forget a minimum hold, which was flushed when it began.
	kept := func(h state.Hold) bool { return h.IsKept() && s.Left(h.Until) > time.Second }
	return r.Durable || raised || slices.ContainsFunc(r.Holds, kept), t.write(r)
}
