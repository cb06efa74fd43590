package pawl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file keeps a run of a Once or of a tick from being repeated because it has finished during an outage. If that
// outage is longer than the TTL, the hold expires without a record, and the backend grants the name to the next caller.
//
//   - The client of the run keeps trying to record it: see recordLate.
//   - A client that has seen the outage, and knows of an earlier holder, lets that one go first: see takeoverTime.
//
// A holder that is dead or still cut off is taken over after that delay.

const (
	// takeoverDelay is how long an earlier holder has for its record. It needs up to a request timeout to notice that the
	// backend is back, and then a backoff. A holder of many names records them one after another, so the delay is longer
	// by delayPerName for each further name that the client was waiting for: 30 s for 200 names.
	takeoverDelay    = 10 * time.Second
	delayPerName     = 100 * time.Millisecond
	maxTakeoverDelay = time.Minute

	// outageMemory is how long after a failed request a client delays takeovers, unless its TTL is longer. A request may
	// hang for that long before it gets the first response.
	outageMemory = 30 * time.Second

	maxDoubtfulNames = 1 << 15
)

// doubtfulRuns are the names of a Once or a tick whose last holder may have finished during an outage. The zero value is
// ready for use.
type doubtfulRuns struct {
	guard    sync.Mutex
	failedAt time.Time            // the last request of the client that has failed
	takeover map[string]time.Time // from when each may be taken over; zero until the backend has granted it
	awaited  int                  // how many of them onFailure has added
}

// onFailure notes a failed request. If name is not empty, its holder may finish without a record.
func (d *doubtfulRuns) onFailure(name string) {
	d.guard.Lock()
	defer d.guard.Unlock()
	if d.takeover == nil || len(d.takeover) >= maxDoubtfulNames || time.Since(d.failedAt) > 10*time.Minute {
		d.takeover, d.awaited = map[string]time.Time{}, 0
	}
	d.failedAt = time.Now()
	if name == "" {
		return
	}
	if _, known := d.takeover[name]; !known {
		d.awaited++
	}
	d.takeover[name] = time.Time{}
}

// forget notes that the last run of name is no longer in doubt.
func (d *doubtfulRuns) forget(name string) {
	d.guard.Lock()
	defer d.guard.Unlock()
	if _, known := d.takeover[name]; known {
		delete(d.takeover, name)
		d.awaited = max(d.awaited-1, 0)
	}
}

// takeoverTime returns from when the caller may run the function of name, which the backend has just granted to it. Until
// then it must release that name. lacksOutcome says that the caller knows by itself of a run without an outcome.
func (c *Client) takeoverTime(name string, lacksOutcome bool) time.Time {
	d := &c.doubtfulRuns
	d.guard.Lock()
	defer d.guard.Unlock()
	at, isDoubtful := d.takeover[name]
	memory := max(outageMemory, c.opts.TTL)
	if !isDoubtful && !lacksOutcome || time.Since(d.failedAt) > memory {
		return at
	}
	if time.Since(at) > memory { // It is zero, or from an earlier outage.
		at = time.Now().Add(min(takeoverDelay+delayPerName*time.Duration(max(d.awaited-1, 0)), maxTakeoverDelay))
		d.takeover[name] = at
	}
	return at
}

var errTakeoverDelayed = fmt.Errorf("an earlier run may have finished during an outage, and may still be recorded (%w)",
	ErrUnavailable)

// obtainAfterEarlierRun is Lock for a Once. It returns driver.ErrDone if an earlier holder records its run in time.
func (t *target) obtainAfterEarlierRun(ctx context.Context) (*Lease, error) {
	defer t.watchForDeadlock(ctx)()
	for began := time.Now(); ; {
		l, err := t.obtain(ctx, modeWait)
		if err != nil && !errors.Is(err, driver.ErrDone) {
			return nil, err
		}
		at := t.client.takeoverTime(t.name, false)
		if err != nil || !time.Now().Before(at) {
			t.client.doubtfulRuns.forget(t.name)
			return l, err
		}
		l.abort()

		if wait := t.client.opts.Wait; wait > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, began.Add(wait))
			defer cancel()
		}
		if !t.awaitResult(ctx, at) {
			return nil, wrap("lock", t.name, withCause(ctx, errTakeoverDelayed))
		}
	}
}

// awaitResult waits until the Once t has a result, or until limit. It returns false if ctx ends first.
func (t *target) awaitResult(ctx context.Context, limit time.Time) bool {
	waiting, cancel := context.WithDeadline(ctx, limit)
	defer cancel()
	for task.Sleep(waiting, task.Jitter(maxBackoff)) {
		if r, _ := t.client.storedResultOf(waiting, t.name); r != nil {
			break
		}
	}
	return ctx.Err() == nil
}

// recordResultLate keeps trying to store rec, in the background. failure is the error of the last try.
func (t *target) recordResultLate(rec *storedResult, failure error) {
	if !errors.Is(failure, ErrHeld) { // The client's own callers must wait for the record too.
		t.client.doubtfulRuns.onFailure(t.name)
	}
	t.client.recordLate(rec.keep, func(ctx context.Context, keep time.Duration, slot *slots.Slot) error {
		sent := time.Now()
		_, err := t.recordIfFree(ctx, rec.keptFor(keep))
		t.client.observe(ctx, slot, sent, err)
		return err
	})
}

// recordLate calls record in the background, about once a second, until that succeeds. It gives up when the client is
// closed, when keep has passed, and when another run has begun. The channel receives the last error of record.
//
// record gets what is left of keep, and the caller's slot.
func (c *Client) recordLate(keep time.Duration, record func(context.Context, time.Duration, *slots.Slot) error) <-chan error {
	done := make(chan error, 1)
	expires, slot := time.Now().Add(keep), c.jobSlots.NewSlot(0)
	c.tasks.Go(func() {
		ctx, cancel := context.WithDeadline(c.base, expires)
		defer cancel()
		notHeldAt := time.Now()
		for retries := 0; ; retries++ {
			slot.Acquire(ctx, slots.Tick)
			err := record(ctx, ceilMillis(max(time.Until(expires), 1)), slot)
			slot.Release()

			if !errors.Is(err, ErrHeld) {
				notHeldAt = time.Now()
			}
			isTakenOver := time.Since(notHeldAt) > takeoverDelay // A caller that lets this one go first holds it only briefly.
			backoff := task.Jitter(task.Backoff(minBackoff, maxBackoff, retries))
			if err == nil || driverkit.Permanent(err) || isTakenOver || !task.Sleep(ctx, backoff) {
				done <- err
				return
			}
		}
	})
	return done
}
