//go:build linux || darwin || freebsd

package filelock

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// Import implements pawl migrate: it copies the results, minimum holds and tokens of db, and reports each. It replaces
// nothing, so it can be interrupted and repeated. With [Options.ReadOnly] it only reports. It is for modules of this
// tree, since the types are internal.
func (d *Driver) Import(ctx context.Context, db migration.Database, report func(migration.Item)) error {
	// The floor is the token above which all names continue. It covers the deleted rows of db and the last token of each
	// record. A token that was raised far ahead of the clock is left out, since it would raise the tokens of every name.
	floor := db.Floor
	for _, old := range db.Records {
		if old.Last <= db.Wall+tokensAhead {
			floor = max(floor, old.Last)
		}
	}

	// The floor is stored first, since it covers the tokens of the copied holds.
	if floor > 0 {
		outcome, err := d.importFloor(ctx, floor)
		if err != nil {
			return err
		}
		report(migration.Item{What: migration.Floor, State: outcome})
	}

	for _, name := range db.Unreadable {
		report(migration.Item{Name: name, What: migration.Hold, State: migration.Unreadable})
	}

	for _, old := range db.Records {
		raised := old.Last > floor // Such a token is stored in the name's own record.
		if len(old.Holds) == 0 && !raised {
			continue
		}

		var items []migration.Item
		err := d.importStep(ctx, old.Name, func(s state.Step, r *state.Record) {
			items = importHolds(s, r, old, db.Moment)

			if raised {
				item := migration.Item{Name: old.Name, What: migration.Floor, State: migration.Present}
				if old.Last > r.Last {
					item.State = migration.Copied
					r.Changed = true
				}
				items = append(items, item)
			}

			r.Last = max(r.Last, old.Last)
			r.Durable = true
		})
		if err != nil {
			return err
		}
		callctx.ReportProgress(ctx)

		for _, item := range items {
			report(item)
		}
	}
	return nil
}

// importFloor makes the tokens of all names continue above floor.
func (d *Driver) importFloor(ctx context.Context, floor int64) (migration.State, error) {
	if d.readOnly {
		h, err := d.peekHeader()
		if h.floor >= floor {
			return migration.Present, err
		}
		return migration.Copied, err
	}

	outcome := migration.Present
	err := d.locked(ctx, func() error {
		s, err := d.begin()
		if err != nil || s.floor >= floor {
			return err
		}
		s.floor = floor
		outcome = migration.Copied
		return errors.Join(d.writeHeader(&s.header, floor), d.lockFile.Sync())
	})
	return outcome, err
}

// peekHeader reads the header without holding the lock file, which need not exist.
func (d *Driver) peekHeader() (header, error) {
	f, err := d.open(lockFileName, syscall.O_RDONLY|syscall.O_NONBLOCK)
	if errors.Is(err, fs.ErrNotExist) {
		return header{}, nil
	} else if err != nil {
		return header{}, err
	}
	defer f.Close()
	return readHeader(f)
}

// importStep calls f with the live holds and waiters of a stored name. A read-only driver discards the change.
func (d *Driver) importStep(ctx context.Context, name string, f func(state.Step, *state.Record)) error {
	apply := func(s state.Step, r *state.Record) {
		r.Purge(s.Now)
		r.RemoveDeadHolds(s.Alive)
		r.RemoveDeadWaiters(s.Alive)
		f(s, r)
	}

	if !d.readOnly {
		return d.stepOn(ctx, "import", fileOf(name), name, func(s *step, r *state.Record) error {
			apply(s.Step, r)
			return nil
		})
	}

	m, clockErr := now()
	h, headerErr := d.peekHeader()
	r, recordErr := d.peekRecord(fileOf(name))
	if err := errors.Join(ctx.Err(), clockErr, headerErr, recordErr); err != nil {
		return err
	}

	if h.boot != m.Boot {
		r.Reboot(m)
	}
	apply(state.Step{Moment: m, Alive: func(process string) bool { return !d.dead(process) }}, r)
	return nil
}

// importHolds adds to r the minimum holds and the result of old, which was read at the given moment.
func importHolds(s state.Step, r *state.Record, old state.Record, read state.Moment) (items []migration.Item) {
	// A result also stands for the minimum hold of a cron tick.
	hasResult := slices.ContainsFunc(r.Holds, func(h state.Hold) bool { return h.Kind == driver.Once && h.IsKept() })
	inUse := len(r.Queue) > 0 || slices.ContainsFunc(r.Holds, func(h state.Hold) bool {
		return old.Find(driver.Hold{ID: h.ID}) == nil
	})

	for _, h := range old.Holds {
		item := migration.Item{Name: old.Name, What: migration.MinHold, State: migration.Copied}
		if h.Kind == driver.Once {
			item.What = migration.Result
		}

		switch {
		case !h.IsKept():
			item.What, item.State = migration.Hold, migration.Held
		case hasResult || r.Find(driver.Hold{ID: h.ID}) != nil:
			item.State = migration.Present
		case inUse:
			item.State = migration.Conflict
		default:
			h.Until = s.After(read.Left(h.Until))
			r.Kind, r.Limit = old.Kind, old.Limit
			r.Holds = append(r.Holds, h)
			r.Changed = true
		}
		items = append(items, item)
	}
	return items
}
