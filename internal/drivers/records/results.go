package records

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/state"
	"github.com/pawl-lock/pawl/internal/task"
)

var _ driver.ResultStore = (*Driver)(nil)

// Result implements [driver.ResultStore].
func (d *Driver) Result(ctx context.Context, name string) (out driver.Result, err error) {
	err = d.do(ctx, name, &request{timeout: defaultTimeout, readOnly: true,
		apply: func(v *view, r *state.Record) (err error) {
			out, err = r.Result(v.step().Moment, name)
			return err
		}})
	return out, err
}

// ListResults implements [driver.ResultStore]. It leaves out records that it does not understand: Result reports those.
func (d *Driver) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	return func(yield func(driver.Result, error) bool) {
		for found, err := range d.scan(ctx, prefix, "", func(Entry) bool { return true }) {
			if err != nil {
				yield(driver.Result{}, err)
				return
			}
			v := d.viewOfScanned(found)
			out, err := v.record().Result(v.step().Moment, strings.TrimPrefix(found.doc.name(), d.opts.Prefix))
			if err == nil && !yield(out, nil) {
				return
			}
		}
	}
}

// DeleteResult implements [driver.ResultStore]. The record stays, with the last token, until cleanup deletes it.
func (d *Driver) DeleteResult(ctx context.Context, result driver.Result) error {
	return d.do(ctx, result.Name, &request{timeout: defaultTimeout, writeOnSuccess: true,
		apply: func(v *view, r *state.Record) error { return r.DeleteResult(v.step(), result.Version) }})
}

// PutResult implements [driver.ResultStore]. If cleanup is deleting the record, it waits for that.
func (d *Driver) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if err := driverkit.CheckPut(name, keep); err != nil {
		return err
	}
	for {
		var beingDeleted bool
		err := d.do(ctx, name, &request{timeout: defaultTimeout, writeOnSuccess: true,
			prepare: func(v *view) { v.useTimestamps = pawlHold },
			apply: func(v *view, r *state.Record) error {
				beingDeleted = v.isBeingDeleted()
				err := r.PutResult(v.step(), name, value, keep)
				if err == nil {
					r.Queue = nil // as in Release
				}
				return err
			}})
		if err == nil || !beingDeleted || !task.Sleep(ctx, task.Jitter(deletePoll)) {
			return err
		}
	}
}
