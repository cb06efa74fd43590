package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// This file sends one request of a waiter and classifies its outcome. A request whose outcome is unknown is repeated or
// withdrawn, since the backend may have granted it.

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
	case errors.Is(err, driver.ErrDone), driverkit.Permanent(err):
		return rejected
	}
	return notSent
}

var (
	errExpiredGrant   = errors.New("the response took longer than the TTL")
	errGrantInDoubt   = errors.New("the hold of a repeated request ended before its response")
	errNoResponse     = noResponseError(lockerr.NoResponse)
	errCleanupPending = noResponseError("the backend has not confirmed the cleanup of an earlier request")
)

// noResponseError says why the outcome of a request is unknown. It matches ErrUnknown and context.DeadlineExceeded.
type noResponseError string

func (e noResponseError) Error() string { return string(e) }

func (noResponseError) Is(target error) bool {
	return target == ErrUnknown || target == context.DeadlineExceeded
}

// attempt sends one request for w. It changes only the backend and the fields that w's goroutine owns.
//
// If the outcome of the request is unknown, w either repeats it, or removes it from the backend before it sends another
// one. It never has two different requests that the backend could grant.
func (c *core) attempt(ctx context.Context, w *waiter) (attemptResult, error) {
	ctx = lockerr.WithoutCause(ctx)
	w.sent = driver.Now()
	if err := c.finishOwnCleanup(ctx, w); err != nil {
		return unknown, lockerr.WithReason(errCleanupPending, err)
	}

	if w.pending == nil {
		if err := c.enter(ctx, w); err != nil {
			return enterFailure(err)
		}
	} else if w.pending.inDoubt {
		c.mu.Lock()
		w.pending.revokedEarly = false // That was the grant of an earlier copy, and this one may get another.
		c.mu.Unlock()
	}

	err := c.try(ctx, w)
	result := resultOf(err)
	if result == held && w.try && c.heldByCleanup(w, err) {
		return unknown, errCleanupPending
	}
	if result != unknown {
		return result, err
	}

	if w.repeatsRequest(err) {
		w.pending.inDoubt = true
		return unknown, err
	}
	c.withdrawPending(ctx, w)
	return unknown, err
}

// enter creates the pending request of w, with a new ID.
func (c *core) enter(ctx context.Context, w *waiter) error {
	h := c.newHold(w)
	r := h.request(w.target)
	r.Wait = w.keepsPosition
	r.Deadline = w.requestDeadline()
	place, err := c.driver.Enter(ctx, r)
	if err != nil {
		return err
	}
	h.place = place
	w.pending = h
	return nil
}

// enterFailure returns the result of an attempt whose Enter has failed. Enter acquires nothing, so it is never unknown.
func enterFailure(err error) (attemptResult, error) {
	if result := resultOf(err); !result.failed() {
		return result, err
	}
	return notSent, outcome.NotApplied(fmt.Errorf("%w (%w)", err, driver.ErrNotDone))
}

// repeatsRequest reports whether w sends the same request again after the unknown outcome err. Only a fair waiter or a
// candidate that is already queued does, to keep its position. A request that was granted or barred has none.
func (w *waiter) repeatsRequest(err error) bool {
	return w.ordered && w.refusal.exists() && !driverkit.IsAny(err, errExpiredGrant, errGrantInDoubt, driverkit.ErrBarred)
}

// withdrawPending turns the pending request of w, whose outcome is unknown, into a cleanup. It makes the first attempt
// at once, so that a grant does not block the name during the backoff. If that fails, the next attempt of w or
// finishLocked continues it.
func (c *core) withdrawPending(ctx context.Context, w *waiter) {
	c.mu.Lock()
	w.cleanup = c.trackCleanupLocked(w.pending)
	w.cleanup.inDoubt = true
	w.pending = nil
	c.mu.Unlock()
	if ctx.Err() == nil {
		c.finishOwnCleanup(ctx, w)
	}
}

// try sends the pending request of w, with a timeout, and records a grant in w.pending.
func (c *core) try(ctx context.Context, w *waiter) error {
	request, cancel := c.withTimeout(ctx, w.requestTimeout(w.sent))
	defer cancel()
	g, err := w.pending.place.Try(request, w.span)
	if err != nil {
		if request.Err() != nil && resultOf(err) == notSent {
			if full := c.poolTimeout(err); full != nil {
				return full
			}
		}
		timedOut := request.Err() != nil && ctx.Err() == nil
		if timedOut && errors.Is(err, context.DeadlineExceeded) {
			return lockerr.WithReason(errNoResponse, err)
		}
		return err
	}

	inTime := w.pending.accept(g)
	if !inTime {
		return errExpiredGrant
	}
	if w.pending.inDoubt && c.isRevokedEarly(w.pending) {
		return errGrantInDoubt // The loss may be that of this grant, or that of an earlier copy.
	}
	return nil
}

func (c *core) isRevokedEarly(h *hold) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return h.revokedEarly
}

// heldByCleanup reports whether the holder that err names may be a request of this client that awaits its cleanup. Then
// nobody holds the lock, and a TryLock must not report it as busy.
func (c *core) heldByCleanup(w *waiter, err error) bool {
	e, ok := errors.AsType[*driver.HeldError](err)
	if !ok || (e.By.ID != "" && !strings.HasPrefix(e.By.ID, c.id)) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return w.behindCleanup || c.cleanups.byID[e.By.ID] != nil
}

// finishOwnCleanup removes from the backend what would block the next request of w: an earlier request with an unknown
// outcome, or a hold that lingered. It makes one attempt, and returns nil if nothing is left to remove.
func (c *core) finishOwnCleanup(ctx context.Context, w *waiter) error {
	if w.cleanup == nil {
		return nil
	}
	err := w.cleanup.send(ctx, w.requestTimeout(driver.Now()))
	if err != nil && !errors.Is(err, ErrNotHeld) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.cleanup.hold.waiter = nil
	c.finishCleanupLocked(w.cleanup)
	w.cleanup = nil
	return nil
}

// requestDeadline returns the driver.Request.Deadline of w.
func (w *waiter) requestDeadline() driver.Instant {
	if w.try {
		return 0
	}
	// After a yield it must not become a short wait, for which some backends judge expiry by their clock.
	if w.yielded && w.deadline != 0 {
		return w.sent.Add(w.deadline.Sub(w.since))
	}
	return cmp.Or(w.deadline, w.sent.Add(retry.Forever))
}

// A request that is sent while other Lock calls wait serves them too. If it ended with its caller's context, a queue
// whose callers leave faster than the backend responds would never see a response. So such a request is sent by a
// goroutine of its own. If its caller leaves, the waiter is abandoned: it stays in the queue until the response comes,
// and its grant, its position or its final error passes to the others.
//
// Strictly ordered waiters pass nothing on. But they too need a response, to tell a busy lock from a failed backend. See
// needsProbe.

// abandonedTimeout is how long a request may outlast its caller. The others wait for it, and its connection may be dead.
const abandonedTimeout = time.Second

// response is the result of attempt.
type response struct {
	result attemptResult
	err    error
}

// attemptForQueue sends one request for w, applies its outcome and returns the next state of w. If it abandons w, it
// returns the caller's error instead, and the caller must not use w again.
func (c *core) attemptForQueue(ctx context.Context, w *waiter) (waiterState, error) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan response, 1)
	go func() {
		defer cancel()
		result, err := c.attempt(detached, w)
		done <- response{result, err}
	}()

	select {
	case r := <-done:
		return c.handleOutcome(ctx, w, r.result, r.err), nil
	case <-ctx.Done():
	}

	err := c.abandon(ctx, w)
	if err == nil {
		cancel()
		r := <-done
		return c.handleOutcome(ctx, w, r.result, r.err), nil
	}

	c.tasks.Go(func() {
		timer := time.AfterFunc(abandonedTimeout, cancel)
		defer timer.Stop()
		r := <-done
		c.handleOutcome(lockerr.EndedContext, w, r.result, r.err)
	})
	return finished, err
}

// needsProbe reports whether the request of w, a strictly ordered waiter whose caller leaves, should run to its end. It
// then costs an overloaded backend a cleanup too, so only one does at a time, and only if there is no recent response.
func (q *localQueue) needsProbe(w *waiter, now driver.Instant) bool {
	return !q.probing && now.Sub(q.busy.last()) > now.Sub(w.since)/8
}

// abandon marks w as abandoned and returns the error for its caller. It returns nil if nobody needs the response.
func (c *core) abandon(ctx context.Context, w *waiter) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || !w.queue.needsResponseTo(w) {
		return nil
	}
	if w.ordered && !w.queue.needsProbe(w, driver.Now()) {
		return nil
	}
	w.abandoned = true
	w.queue.probing = w.ordered
	return c.waitErrorLocked(ctx, w)
}
