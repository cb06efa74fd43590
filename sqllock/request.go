package sqllock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// outcome is what became of one attempt at a request.
type outcome uint8

const (
	pending    outcome = iota // no attempt has ended yet
	applied                   // the request has its answer, and any change is committed
	conflict                  // not applied, because the row was changed or locked by somebody else
	notApplied                // not applied, for another reason
	unknown                   // it may have been applied
)

// result is an outcome with its cause.
type result struct {
	outcome outcome
	err     error // nil if applied, except that [scheduler.abandon] returns the answer here

	// transient means that another attempt may succeed at once. With an unknown outcome it also means that the
	// statement has ended, so that it cannot take effect later.
	transient bool
}

// readResult classifies an error that occurred before anything was written.
func readResult(err error) result {
	f := fault.Of(err)
	if f.Conflict {
		return result{outcome: conflict, err: err}
	}
	return result{outcome: notApplied, err: err, transient: f.ConnLost || errors.Is(err, fault.ErrPoolExhausted)}
}

// writeResult classifies the response to a conditional write.
func writeResult(written bool, err error) result {
	switch f := fault.Of(err); {
	case err == nil && written:
		return result{outcome: applied}
	case err == nil:
		return result{outcome: conflict, err: fault.ErrConflict}
	case f.NotApplied || errors.Is(err, driver.ErrInvalid):
		return readResult(err)
	default:
		return result{outcome: unknown, err: err, transient: f.ClosedByServer}
	}
}

// request is one operation on one name.
type request struct {
	name string // as stored

	// apply changes the record in memory and returns the answer for the caller. It is called again for each attempt.
	apply func(*step, *record) error

	isRelease bool // a second application would give another answer
	isRenewal bool // it goes before all other requests
	ofHolder  bool // a renewal or release: it inserts no row, so it never waits for a locked one
	readOnly  bool // it changes nothing, so its answer does not wait for the writes of its batch
	yields    bool // it backs off after a conflict, in favor of holders and queued waiters

	// barrier allows the fast path, which stores its deadline there after an unknown outcome. See [step.acquire].
	barrier *int64

	// refuseFrom is set for a Try. From then on it accepts an [unwrittenRefusal]; before, only if its context ends.
	refuseFrom time.Time
	nextRead   time.Time // when to read its row for that

	extension *extension // of a renewal, from its last application

	ctx    context.Context // the caller's, for tracers
	done   chan struct{}
	answer error  // of apply
	result result // of the current attempt

	lastChance bool // the next attempt gets a new connection, so a read-only error is final

	// Guarded by scheduler.mu.
	abandoned  bool  // the caller has stopped waiting
	writing    bool  // SQLite: the current attempt has the write lock
	refusal    error // SQLite: the last [unwrittenRefusal]
	attempts   int
	notBefore  time.Time
	lastErr    error // why the last attempt was retried
	wasUnknown bool  // an earlier attempt had an unknown outcome
}

func (d *Driver) newRequest(name string, apply func(*step, *record) error) *request {
	return &request{name: d.storedName(name), apply: apply, done: make(chan struct{})}
}

// shouldRetry is the retry rule. Retries end when the caller's context does.
func (r *request) shouldRetry() bool {
	switch r.result.outcome {
	case conflict:
		return true
	case notApplied:
		return r.result.transient
	case unknown:
		return r.result.transient && !r.isRelease
	}
	return false
}

// backoff returns the delay before the next attempt. Of all writers that race for a row only one wins per round trip,
// so those that yield spread their attempts over several.
func (r *request) backoff(roundTrip time.Duration) time.Duration {
	delay := fault.Backoff(r.attempts)
	if r.yields && r.result.outcome == conflict {
		delay += rand.N(time.Duration(min(r.attempts, 8))*roundTrip + 1)
	}
	return delay
}

// do runs a request and returns its answer. It gives up when ctx ends, or after timeout (0: a minute).
func (d *Driver) do(ctx context.Context, what string, timeout time.Duration, r *request) error {
	if err := d.life.Ready(ctx); err != nil {
		return err
	}
	ctx, cancel := d.life.WithTimeout(ctx, cmp.Or(timeout, time.Minute))
	defer cancel()
	d.scheduler.submit(ctx, r)
	return d.await(ctx, what, r)
}

// await waits for a request until ctx ends. A statement that is in flight then continues, and later requests for the
// name wait for it.
func (d *Driver) await(ctx context.Context, what string, r *request) error {
	select {
	case <-r.done:
	case <-ctx.Done():
		finished, res := d.scheduler.abandon(r, context.Cause(ctx))
		if !finished && res.outcome == applied {
			return res.err
		}
		if !finished {
			return d.failure(what, res)
		}
	}
	switch {
	case r.result.outcome == applied:
		return r.answer
	case r.wasUnknown:
		return d.failure(what, result{outcome: unknown, err: fmt.Errorf("%v", r.result.err)})
	}
	return d.failure(what, r.result)
}

var errBlocked = errors.New("the row is locked or in use")

// awaitUnblocked waits until all requests have finished or ctx has ended. It returns true instead if, at a multiple of
// interval, some have finished and all others are blocked.
func (d *Driver) awaitUnblocked(ctx context.Context, requests []*request, interval time.Duration) (blocked bool) {
	ticker := time.NewTicker(max(interval, time.Millisecond))
	defer ticker.Stop()
	for rest := requests; len(rest) > 0; {
		select {
		case <-rest[0].done:
			rest = rest[1:]
		case <-ctx.Done():
			return false
		case <-ticker.C:
			if d.scheduler.onlyBlockedRemain(requests) {
				return true
			}
		}
	}
	return false
}

// failure returns the error for a request that has no answer. A conflict is never reported as [driver.ErrHeld].
func (d *Driver) failure(what string, res result) error {
	if res.outcome == unknown {
		return d.wrap(what, fault.Unknown(res.err))
	}
	return d.wrap(what, fmt.Errorf("%w: %w", driver.ErrNotDone, res.err))
}
