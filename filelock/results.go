//go:build linux || darwin || freebsd

package filelock

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

var _ driver.ResultStore = (*Driver)(nil)

// Result returns the stored result of a Once, or driver.ErrNotHeld.
func (d *Driver) Result(ctx context.Context, name string) (driver.Result, error) {
	return d.readResult(ctx, fileOf(d.prefix+name), d.prefix+name, "")
}

// readResult reads a file, and returns driver.ErrNotHeld unless it has a result whose name begins with prefix. stored is
// the name with the driver's prefix, or "" if it is not known.
func (d *Driver) readResult(ctx context.Context, file, stored, prefix string) (out driver.Result, err error) {
	read := func(s *step, r *state.Record) (err error) {
		if !strings.HasPrefix(r.Name, d.prefix+prefix) {
			return driver.ErrNotHeld
		}
		out, err = r.Result(s.Moment, strings.TrimPrefix(r.Name, d.prefix))
		return err
	}
	if d.readOnly {
		err = d.dryStep(ctx, file, read)
	} else {
		err = d.stepOn(ctx, "read a result", file, stored, read)
	}
	return out, err
}

// ListResults reads all records one after another, and yields the results whose names begin with prefix.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		files, err := os.ReadDir(d.dir)
		if d.readOnly && errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		if err := cmp.Or(d.life.Ready(ctx), err); err != nil {
			yield(driver.Result{}, err)
			return
		}

		hasOtherName := func(r *state.Record) bool { return !strings.HasPrefix(r.Name, d.prefix+prefix) }
		var unread error
		for _, f := range files {
			if !strings.HasPrefix(f.Name(), recordPrefix) || d.canSkip(ctx, f.Name(), hasOtherName) {
				continue
			}

			r, err := d.readResult(ctx, f.Name(), "", prefix)
			if err == nil || errors.Is(err, driver.ErrNotHeld) {
				callctx.ReportProgress(ctx)
			}
			switch {
			case errors.Is(err, driver.ErrNotHeld):
			case err != nil && d.life.Ready(ctx) != nil:
				yield(driver.Result{}, err)
				return
			case err != nil:
				unread = cmp.Or(unread, err)
			case !yield(r, nil):
				return
			}
		}

		if unread != nil {
			yield(driver.Result{}, driverkit.Incomplete(unread))
		}
	}
}

// DeleteResult removes exactly r, or returns driver.ErrNotHeld.
func (d *Driver) DeleteResult(ctx context.Context, r driver.Result) error {
	return d.step(ctx, "delete a result", r.Name, func(s *step, rec *state.Record) error {
		return rec.DeleteResult(s.Step, r.Version)
	})
}

// PutResult stores value as the result of name, unless the stored result is greater.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	return d.step(ctx, "store a result", name, func(s *step, r *state.Record) error {
		return r.PutResult(s.Step, name, value, keep)
	})
}
