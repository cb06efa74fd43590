package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
)

// This file has the reads that a call needs for its decisions. Unlike those of jobStore, they have time limits, and fail
// as an acquisition does.

// readTimeout bounds a read without which a run cannot start. Run allows for a slower backend, as Lock does.
func (c *call) readTimeout() time.Duration {
	if c.rules.Caller == history.ByRun {
		return max(retry.TryTimeout, c.client.TTL/3)
	}
	return retry.TryTimeout
}

// readEntries is jobStore.entries, but fails as an acquisition does.
func (c *call) readEntries(ctx context.Context, ticks ...time.Time) (*history.Entries, error) {
	read, cancel := context.WithTimeout(ctx, 3*c.readTimeout())
	defer cancel()
	entries, err := c.store.entries(read, ticks...)
	if err != nil {
		return nil, c.store.readError(ctx, err)
	}
	return entries, nil
}

// readHistory returns the history, which is empty if the backend keeps none or denies access: a job also runs without
// one. It fails as an acquisition does, except that it returns nil if the history is only needed when it is at hand.
func (c *call) readHistory(ctx context.Context, need due.Evidence) (*history.History, error) {
	timeout := c.readTimeout()
	if need == due.HistoryIfAtHand {
		timeout = min(timeout, historyTimeout)
	}
	read, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	h, err := c.store.currentHistory(read)
	switch {
	case err == nil, driverkit.Permanent(err):
		return &h, nil
	case need == due.HistoryIfAtHand:
		return nil, nil
	}
	return nil, c.store.readError(ctx, err)
}

// requireHistory returns errors.ErrUnsupported if the backend is known to keep no history, and ErrUnavailable if it has
// used all the time of ctx.
func (c *call) requireHistory(ctx context.Context, feature string) error {
	o := c.client.begin(ctx, "schedule", c.name)
	read, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	_, err := c.store.read(read, jobname.History.Of(c.name))
	if ctx.Err() != nil && o.IsOutage(err) {
		return lockerr.WithCause(ctx, o.Wrap(err))
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("pawl: schedule %q: cannot use %s: %w", c.name, feature, errNoHistory)
	}
	return nil
}

// lookUp reads the record of a tick.
func (c *call) lookUp(ctx context.Context, tick time.Time) (result []byte, found bool, err error) {
	name := jobname.OfClaim(c.name, tick, 0)
	if err := c.client.Locks.Check(name); err != nil {
		return nil, false, err
	}
	read, cancel := context.WithTimeout(ctx, c.readTimeout())
	defer cancel()
	r, err := c.store.result(read, name)
	switch {
	case err == nil:
		return r.Value, true, nil
	case errors.Is(err, driver.ErrNotHeld):
		return c.lookUpHold(ctx, name)
	case errors.Is(err, errors.ErrUnsupported):
		return c.lookUpWithoutResults(ctx, name)
	}
	return nil, false, c.store.readError(ctx, err)
}

// lookUpWithoutResults is lookUp on a backend that cannot read results. Those of pawl have no Once either, and refuse
// it without a request. Only a third-party driver with Once but no driver.ResultStore has to acquire the tick.
func (c *call) lookUpWithoutResults(ctx context.Context, name string) (result []byte, found bool, err error) {
	c.slot.Yield(ctx, slots.Finish, func() bool {
		var l Lease
		l, err = c.client.Locks.Obtain(ctx, c.once(name), ModeWait)
		if err == nil {
			l.Release(nil)
		}
		return true
	})
	if done, ok := errors.AsType[*driver.DoneError](err); ok {
		return done.Value, true, nil
	}
	switch {
	case heldAsMutex(err):
		return nil, true, nil
	case !errors.Is(err, errors.ErrUnsupported):
		return nil, false, err
	}
	return c.lookUpHold(ctx, name)
}

// lookUpHold is lookUp for a tick without a result. It may be running, or be recorded as a mutex.
func (c *call) lookUpHold(ctx context.Context, name string) (result []byte, found bool, err error) {
	read, cancel := context.WithTimeout(ctx, c.readTimeout())
	defer cancel()
	holds, err := c.client.holds(read, name)
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, false, c.store.readError(ctx, err)
	}
	return nil, len(holds) > 0, nil
}

// holds returns the holds of a lock.
func (c *Client) holds(ctx context.Context, name string) ([]driver.HeldBy, error) {
	inspector, ok := c.Driver.(driver.Inspector)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	o := c.begin(ctx, "inspect", name)
	r, err := inspector.Inspect(ctx, name)
	return r.Holds, o.Wrap(err)
}
