package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/plan"
	"github.com/pawl-lock/pawl/internal/task"
)

// Result is what a finished [Once] has stored.
type Result struct {
	// ID identifies this one result to [Client.DeleteResult], in any process. Do not compare IDs: two reads of one result
	// may return different ones.
	ID string

	// Value is the JSON of the function's result, or a text that begins with "!" if the run was recorded without it.
	// Another process wrote it, so it may have any bytes.
	Value []byte

	Remaining time.Duration // until its window ends; negative: it never expires
}

// storedResultOf returns the result of name, or nil if it has none.
func (c *core) storedResultOf(ctx context.Context, name string) (*Result, error) {
	store, ok := c.d.(driver.ResultStore)
	if !ok {
		return nil, nil
	}
	r, err := store.Result(ctx, name)
	switch {
	case err == nil:
		return &Result{ID: r.Version, Value: r.Value, Remaining: r.Remaining}, nil
	case ctx.Err() == nil && task.IsAny(err, ErrNotHeld, errors.ErrUnsupported, ErrInvalid): // no Once can have the name
		return nil, nil
	}
	return nil, err
}

// DeleteOptions change what [Client.DeleteResult] may delete. The zero value, like nil, is the default.
type DeleteOptions struct {
	// Tick allows a name of the form NAME@TIME, with a time in RFC 3339. That is the record of a [Schedule]'s tick, which
	// a node may run again once the record is gone.
	Tick bool
}

// DeleteResult deletes the result of the [Once] name that [Client.Inspect] returned with this id, so that the next
// caller runs the function again. It returns [ErrNotHeld] if that result is gone, and never deletes a newer one or a
// running hold. Fencing tokens keep rising. ctx bounds the call, and opts may be nil.
//
// The records of a [Schedule] are [ErrInvalid]: its time zone, its history, and without [DeleteOptions.Tick] its ticks.
// A backend without Once returns [errors.ErrUnsupported]. After any other error the result may or may not be deleted, and
// the call can be repeated. A Redlock deletes a result only while all its members respond.
func (c *Client) DeleteResult(ctx context.Context, name, id string, opts *DeleteOptions) error {
	const op = "delete the result of"
	switch plan.RecordOf(name) {
	case plan.HistoryRecord:
		return invalid("%q is the history of a job: delete it with DeleteJob", name)
	case plan.ZoneRecord:
		return invalid("%q is the time zone of a schedule, which keeps its nodes from running it twice", name)
	case plan.TickRecord:
		if opts == nil || !opts.Tick {
			return invalid("%q is the record of a schedule's tick, which may run again without it: "+
				"set DeleteOptions.Tick to delete it", name)
		}
	}
	store, ok := c.d.(driver.ResultStore)
	if !ok {
		return wrap(op, name, fmt.Errorf("this backend has no results: %w", errors.ErrUnsupported))
	}
	return wrap(op, name, store.DeleteResult(withoutCause(ctx), driver.Result{Name: name, Version: id}))
}
