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
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// step is one change of one record, made while holding the lock file. So the steps of all processes are serialized.
type step struct {
	state.Step
	header
	driver  *Driver
	sent    driver.Instant  // before its clocks were read
	isAlive map[string]bool // by process, cached for this step
}

// step calls f to change the record of a name, and returns f's error. Any other failure has changed nothing, unless it
// says so.
func (d *Driver) step(ctx context.Context, what, name string, f func(*step, *state.Record) error) error {
	return d.stepOn(ctx, what, fileOf(d.prefix+name), d.prefix+name, f)
}

func (d *Driver) stepOn(ctx context.Context, what, file, name string, f func(*step, *state.Record) error) error {
	var result error
	var notifications []state.Notification
	var flush bool
	err := context.Cause(ctx)
	if d.readOnly {
		err = fmt.Errorf("%w: the directory was opened with Options.ReadOnly", driver.ErrDenied)
	}

	if err == nil {
		defer d.sweepIfDue()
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
			result = f(s, r)
			if !r.Changed {
				return nil
			}

			s.updateNotifications(r, before)
			notifications = r.Notifications
			flush, err = s.save(t, r)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("filelock: %s: %w: %w", what, driver.ErrNotDone, markDenied(err))
	}

	if flush { // after unlocking, and before anybody is notified
		err = d.flush(file)
	}
	for _, c := range notifications {
		d.send(c)
	}

	if err != nil {
		return outcome.Unknown(fmt.Errorf("filelock: %s: applied, but a power loss may undo it: %w", what, err))
	}
	return result
}

// begin reads what a step needs besides the record.
func (d *Driver) begin() (*step, error) {
	s := &step{driver: d, sent: driver.Now(), isAlive: map[string]bool{d.process: true}}
	var err error
	s.Moment, err = now()
	if err != nil {
		return nil, err
	}
	s.Boot = cmp.Or(d.bootID, s.Boot)
	s.header, err = readHeader(d.lockFile)
	if err != nil {
		return nil, err
	}
	if !d.joined { // later steps need no check: this process has not lived through a reboot
		if err := s.recoverIfRebooted(); err != nil {
			return nil, err
		}
		markInUse(d.lockFile)
		d.joined = true
	}
	// A new lock file has no boot ID if the old one was deleted while in use. A header without one cannot be read again.
	s.boot = cmp.Or(s.boot, s.Boot)
	s.Floor, s.Process, s.Alive, s.HoldsEndWithProcess = s.floor, d.process, s.alive, true
	return s, d.makePipe()
}

// rebooted reports whether the machine may have rebooted since the header was written. A different boot ID does not
// prove that, because LXC and systemd-nspawn give each container its own. Any running user of the directory disproves
// it.
func (d *Driver) rebooted(lockFile *os.File, h header, bootID string) (bool, error) {
	if h.boot == bootID || inUse(lockFile) {
		return false, nil
	}
	files, err := os.ReadDir(d.dir)
	for _, f := range files {
		if process, ok := processOf(f.Name()); ok {
			if fd, err := d.openPipe(process); err == nil { // it has a reader
				return false, syscall.Close(fd)
			}
		}
	}
	return err == nil, err
}

// recoverIfRebooted repairs the directory after a reboot: all processes have ended, and unsynced writes may be torn.
// It is harmless without a reboot as long as no process uses the directory: it keeps the holds that depend on none.
func (s *step) recoverIfRebooted() error {
	if rebooted, err := s.driver.rebooted(s.driver.lockFile, s.header, s.Boot); !rebooted {
		return err
	}

	files, err := os.ReadDir(s.driver.dir)
	if err != nil {
		return err
	}
	s.floor = max(s.floor, s.reserved)
	for _, f := range files {
		name := f.Name()
		_, isPipe := processOf(name)
		switch {
		case isPipe && f.Type() == fs.ModeNamedPipe:
			os.Remove(s.driver.path(name))
		case strings.HasPrefix(name, recordPrefix) && f.Type().IsRegular():
			t, r, err := s.driver.openRecord(name, "")
			if errors.Is(err, errTorn) {
				os.Remove(s.driver.path(name))
			}
			if errors.Is(err, errUnreadable) {
				continue
			} else if err != nil {
				return err
			}

			if t.size > 0 { // Without a pointer, nothing shows that the file is pawl's.
				r.Reboot(s.Moment)
				_, err = s.save(t, r)
			}
			t.close()
			if err != nil {
				return err
			}
		}
	}

	s.boot = s.Boot // last, so that an interrupted recovery is repeated
	return s.driver.writeHeader(&s.header, s.floor)
}

// touchLockFile keeps a cleaner of old files from deleting the lock file during a long hold. It rewrites the header, which
// every user of a shared directory may do. A failure is no reason to end a hold.
func (s *step) touchLockFile() { s.driver.writeHeader(&s.header, s.reserved) }

// alive reports whether a process may be running. A missing FIFO does not prove that it has exited.
func (s *step) alive(process string) bool {
	isAlive, known := s.isAlive[process]
	if !known {
		isAlive = !s.driver.dead(process)
		s.isAlive[process] = isAlive
	}
	return isAlive
}

// updateNotifications skips dead waiters, and notifies those that must watch another process or expiry from now on.
func (s *step) updateNotifications(r *state.Record, before state.Contents) {
	if slices.ContainsFunc(r.Notifications, func(c state.Notification) bool { return !s.alive(c.Process) }) {
		r.RemoveDeadHolds(s.alive)
		r.RemoveDeadWaiters(s.alive)
		r.Advance(s.Now)
	}

	if len(r.Holds) == 1 && r.Holds[0].Span() == 1 { // a hold with one token does not linger
		r.Notifications = slices.DeleteFunc(r.Notifications, func(n state.Notification) bool {
			return n.Signal == driver.Wanted
		})
	}

	old := &state.Record{Contents: before}
	i := 0
	for j, w := range r.Queue {
		for i < len(old.Queue) && old.Queue[i].ID != w.ID {
			i++
		}
		if i == len(old.Queue) {
			return // the rest joined in this step, and set up their own watch
		}
		if hasNew(waitsFor(old, i), waitsFor(r, j)) || hasNew(expiriesFor(old, i), expiriesFor(r, j)) {
			r.Notifications = append(r.Notifications,
				state.Notification{Process: w.Process, ID: w.ID, Signal: driver.Changed, At: s.Now})
		}
	}
}

// waitsFor returns the processes whose exit may admit the waiter at position i: the one ahead of it, or the holders.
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

// expiriesFor returns the holds that no process will release, if the waiter at position i is the first. It must read
// when they expire, since an expiry notifies nobody.
func expiriesFor(r *state.Record, i int) (ids []string) {
	for _, h := range r.Holds {
		if i == 0 && h.Process == "" {
			ids = append(ids, h.ID)
		}
	}
	return ids
}

// hasNew reports whether after has an element that before lacks.
func hasNew(before, after []string) bool {
	return slices.ContainsFunc(after, func(s string) bool { return !slices.Contains(before, s) })
}

// save writes a record, or deletes its file if the name is unused. It reports whether the file must be synced.
func (s *step) save(t *recordFile, r *state.Record) (flush bool, err error) {
	// Keep the record of a name whose token was raised: deleting it would lift the floor of every name.
	raised := r.Last > s.Wall+tokensAhead
	gone := r.Free() && !raised
	if (gone && r.Last > s.floor) || (!raised && r.Last > s.reserved) {
		if gone {
			s.floor = r.Last
		}
		if err := s.driver.writeHeader(&s.header, r.Last); err != nil {
			return false, err
		}
	}
	if gone {
		if t.File == nil {
			return false, nil
		}
		return false, os.Remove(t.Name())
	}
	// A minimum hold was synced when it began, and a rewrite must not expose it to a power loss.
	kept := func(h state.Hold) bool { return h.IsKept() && s.Left(h.Until) > time.Second }
	return r.Durable || raised || slices.ContainsFunc(r.Holds, kept), t.write(r)
}
