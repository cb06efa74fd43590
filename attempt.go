package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
)

// attemptResult says what became of one attempt to acquire a lock.
type attemptResult uint8

const (
	granted  attemptResult = iota
	held                   // rejected for now: the lock has another holder
	rejected               // rejected permanently: a mismatch, an invalid request, a Once that is done, a closed driver
	notSent                // the request failed and had no effect
	unknown                // the request failed, but it may have been applied or may still be: it needs a cleanup
)

// failed reports whether the attempt ended without a decision by the backend.
func (r attemptResult) failed() bool { return r == notSent || r == unknown }

// resultOf classifies the error of a driver.
func resultOf(err error) attemptResult {
	switch outcome.Of(err) {
	case outcome.IsApplied:
		return granted
	case outcome.IsUnknown:
		if errors.Is(err, ErrClosed) {
			return rejected // A closed driver can neither retry nor clean up. What it has acquired expires.
		}
		return unknown
	}
	switch {
	case errors.Is(err, ErrHeld):
		return held
	case errors.Is(err, driver.ErrDone), task.Permanent(err):
		return rejected
	}
	return notSent
}

var (
	errLateGrant      = errors.New("the response took longer than the TTL")
	errNoResponse     = noResponseError("the backend does not respond")
	errCleanupPending = noResponseError("the backend has not confirmed the cleanup of an earlier request")
)

// noResponseError says why the outcome of a request is unknown. It matches ErrUnknown and context.DeadlineExceeded.
type noResponseError string

func (e noResponseError) Error() string { return string(e) }

func (noResponseError) Is(target error) bool {
	return target == ErrUnknown || target == context.DeadlineExceeded
}

// attempt sends one request for w. It changes only the backend and the fields that w's goroutine owns.
func (c *core) attempt(ctx context.Context, w *waiter) (attemptResult, error) {
	ctx, w.sent = withoutCause(ctx), driver.Now()
	if !c.finishOwnCleanup(ctx, w) {
		return unknown, errCleanupPending
	}
	if w.pending == nil {
		h := c.newHold(w)
		r := h.request(w.t, w.keepsPosition)
		r.Deadline = w.requestDeadline()
		place, err := c.d.Enter(ctx, r)
		if result := resultOf(err); result.failed() { // Enter never acquires anything
			return notSent, fmt.Errorf("%w (%w)", err, driver.ErrNotDone)
		} else if err != nil {
			return result, err
		}
		h.place, w.pending = place, h
	} else if w.pending.inDoubt {
		c.mu.Lock()
		w.pending.revokedEarly = false // that was the grant of an earlier copy, and this one may get another
		c.mu.Unlock()
	}
	err := c.try(ctx, w)
	result := resultOf(err)
	switch {
	case result == held && w.try && c.heldByCleanup(w, err):
		return unknown, errCleanupPending
	case result != unknown:
	case w.ordered && w.held != nil && err != errLateGrant:
		w.pending.inDoubt = true // it repeats the same request, to keep its position
	default:
		c.mu.Lock()
		w.cleanup, w.pending = c.trackCleanupLocked(w.pending), nil
		w.cleanup.inDoubt = true
		c.mu.Unlock()
		if ctx.Err() == nil {
			c.finishOwnCleanup(ctx, w) // do not leave it in the backend during the backoff
		}
	}
	return result, err
}

// try sends the pending request of w, with a timeout, and records a grant in w.pending.
func (c *core) try(ctx context.Context, w *waiter) error {
	limited, cancel := c.withTimeout(ctx, w.requestTimeout(w.sent))
	defer cancel()
	g, err := w.pending.place.Try(limited, w.span)
	switch {
	case err == nil && !w.pending.accept(g):
		return errLateGrant
	case limited.Err() != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
		return errNoResponse
	}
	return err
}

// heldByCleanup reports whether the holder that err names may be an abandoned request of this client. Then nobody
// holds the lock, and a TryLock must not report it as busy.
func (c *core) heldByCleanup(w *waiter, err error) bool {
	e, ok := errors.AsType[*driver.HeldError](err)
	if !ok || e.By.ID != "" && !strings.HasPrefix(e.By.ID, c.id) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return w.behindCleanup || c.cleanups.byID[e.By.ID] != nil
}

// finishOwnCleanup removes from the backend what would block the next request of w: an earlier request with an unknown
// outcome, or a hold that lingered. It makes one attempt, and reports whether nothing is left to remove.
func (c *core) finishOwnCleanup(ctx context.Context, w *waiter) bool {
	if w.cleanup == nil {
		return true
	}
	if err := w.cleanup.send(ctx, w.requestTimeout(driver.Now())); err != nil && !errors.Is(err, ErrNotHeld) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.cleanup.h.waiter = nil
	c.finishCleanupLocked(w.cleanup)
	w.cleanup = nil
	return true
}

// requestTimeout bounds one request of w. It doubles after each failure, because the backend may be slow.
func (w *waiter) requestTimeout(now driver.Instant) time.Duration {
	d := w.t.c.opts.requestTimeout()
	if w.try {
		return min(d, tryTimeout/2) // leave time for the cleanup
	}
	deadline := cmp.Or(w.retryDeadline, w.sent.Add(w.t.c.opts.TTL))
	return min(d<<min(w.failures, 16), max(deadline.Sub(now), 50*time.Millisecond))
}

// requestDeadline returns the driver.Request.Deadline of w.
func (w *waiter) requestDeadline() driver.Instant {
	if w.try {
		return 0
	}
	return cmp.Or(w.deadline, w.sent.Add(forever))
}
