package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/pending"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has the loop of Lock and TryLock. target.contend waits in the local queue and sends requests, and
// handleOutcome applies each response to the waiter and its queue.

const (
	maxPoll = 10 * time.Second // the longest sleep of a waiter, in case a notification is lost
)

// acquireMode says what a call does if the lock is held.
type acquireMode uint8

const (
	modeWait acquireMode = iota // it waits, as Lock does
	modeTry                     // it returns ErrHeld, as TryLock does
)

// acquire is Lock or TryLock: obtain, with validation, events and deadlock warnings around it.
func (t *target) acquire(ctx context.Context, mode acquireMode) (*Lease, error) {
	if ctx.Value(plan.UnplannedKey{}) != nil {
		t = t.ofUnplannedJob()
	}
	return t.withEvents(ctx, func(ctx context.Context) (*Lease, error) {
		if mode == modeWait {
			defer t.watchForDeadlock(ctx)()
		}
		return t.obtain(ctx, mode)
	})
}

// obtain returns a lease on t or the reason why there is none.
func (t *target) obtain(ctx context.Context, mode acquireMode) (*Lease, error) {
	c, callerCtx := t.client.core, ctx
	if mode == modeWait {
		var cancel context.CancelFunc
		ctx, cancel = t.client.opts.limitWait(ctx)
		defer cancel()
	}
	if ctx.Err() != nil {
		return nil, &lockerr.Interrupted{Err: lockerr.Wrap("lock", t.name, context.Cause(ctx))}
	}

	defer crashOnPanic() // not earlier: the caller may recover from the panic of a nil context

	for outer := t.outerLease(ctx); outer != nil; outer = t.outerLease(ctx) {
		if l, err := outer.reenter(ctx, t, mode); l != nil || err != nil {
			return l, err
		}
	}

	if releases := c.releases.Of(t.name); len(releases) > 0 {
		if mode == modeTry {
			var cancel context.CancelFunc
			ctx, cancel = c.withTimeout(ctx, retry.TryTimeout)
			defer cancel()
		}
		if err := t.awaitReleases(ctx, mode, releases); err != nil {
			return nil, err
		}
	}

	w := c.newWaiter(t, mode)
	if mode == modeWait {
		w.caller, w.deadline = callerOf(callerCtx), deadlineOf(ctx)
	}
	l, err := t.contend(ctx, w)
	c.freeWaiter(w) // not deferred: after a panic, w may still be in its queue
	return l, err
}

// awaitReleases waits for the client's own releases of the name, so that the backend does not count it as in use for them.
// A Lock of the same kind and limit needs no such wait, since it queues behind them.
func (t *target) awaitReleases(ctx context.Context, mode acquireMode, releases []*pending.Release) error {
	for _, r := range releases {
		if mode == modeWait && r.Kind == t.kind && r.Limit == t.limit {
			continue
		}
		select {
		case <-r.Done:
		case <-t.client.closing:
			return lockerr.Wrap("lock", t.name, ErrClosed)
		case <-ctx.Done():
			return t.interrupted(ctx)
		}
	}
	return nil
}

// contend queues w, and lets it sleep and send requests until it has a lease or an error.
func (t *target) contend(ctx context.Context, w *waiter) (*Lease, error) {
	c := t.client.core
	state := c.enqueue(w)

	if w.try && state != finished {
		var cancel context.CancelFunc
		ctx, cancel = c.withTimeout(ctx, retry.TryTimeout)
		defer cancel()
	}

	last := notSent
	for state != finished {
		switch {
		case state != requesting:
			state = c.wait(ctx, w)
		case w.servesQueue && ctx.Done() != nil:
			var err error
			last = unknown // its request may outlast the call
			state, err = c.attemptForQueue(ctx, w)
			if err != nil {
				return nil, c.namePool(err)
			}
		default:
			result, err := c.attempt(ctx, w)
			last = result
			state = c.handleOutcome(ctx, w, result, err)
		}
	}

	l := w.lease
	if l != nil && ctx.Err() != nil { // the lease came too late for the caller
		c.mu.Lock()
		err := w.timeoutErrorLocked(ctx)
		c.mu.Unlock()
		if t.awaitsLateRelease {
			l.abort()
		} else {
			c.tasks.Go(func() { l.abort() })
		}
		return nil, err
	}
	if w.err != nil {
		return nil, t.blamePool(ctx, last, w.err)
	}
	return l, nil
}

// handleOutcome applies the outcome of an attempt to w and its queue, and returns the next state of w.
func (c *core) handleOutcome(ctx context.Context, w *waiter, result attemptResult, err error) waiterState {
	var after deferred
	c.mu.Lock()
	q := w.queue

	c.measureOutageLocked(w, result, err)
	if !result.failed() {
		q.outage = nil
		w.retries.reset()
	}
	// Any other rejection, such as ErrDenied, does not show that the backend serves this client.
	served := result == granted || result == held || (result == rejected && errors.Is(err, driver.ErrDone))
	if served {
		w.target.client.failures.OnResponse()
	}
	if result == granted && !w.refusal.exists() { // a grant after a wait does not show that there is room for more
		q.window.onGrant(w.pending.start.Sub(w.sent))
		q.full = false
	}

	switch {
	case c.closed:
		c.finishLocked(w, nil, lockerr.Wrap("lock", w.target.name, ErrClosed))
	case result == granted && ctx.Err() != nil:
		c.onGrantTooLateLocked(ctx, w, &after)
	case result == granted:
		c.grantLocked(w.detachPendingLocked(), w, &after)
	case result == held:
		c.onHeldLocked(w, err)
	case result == rejected:
		c.onRejectedLocked(w, err)
	default:
		c.onFailedLocked(ctx, w, result, err)
	}

	if w.abandoned && w.state != finished {
		c.endWaitLocked(ctx, w)
	}
	c.dispatchLocked(q)
	state := w.state
	c.mu.Unlock()
	after.run()
	return state
}

// onGrantTooLateLocked handles a grant whose caller has left. The hold passes to the next waiter, or is released.
func (c *core) onGrantTooLateLocked(ctx context.Context, w *waiter, after *deferred) {
	h := w.detachPendingLocked()
	w.onGrantTooLate()
	c.endWaitLocked(ctx, w)
	if w.ordered { // The others wait behind this hold.
		w.queue.busy.observeHolder(h.start)
	}
	next := w.queue.heir(h, driver.Now())
	if next == nil {
		c.cleanUpLocked(h)
		return
	}
	c.grantLocked(h, next, after)
	next.wake()
}

// heir returns the waiter that may have h, a granted hold that no lease has used, or nil.
func (q *localQueue) heir(h *hold, now driver.Instant) *waiter {
	switch {
	case strictlyOrdered(h.Kind), h.Kind == driver.Once, h.client.opts.MinHold > 0:
		return nil
	case h.revokedEarly, !h.hasHalfItsValidity(now):
		return nil
	}
	if w := q.contender; w == nil || w.state != requesting {
		return q.successor(h, now)
	}
	// Requests for a shared lock are sent side by side, and the contender will have a response of its own.
	if w := q.locks.nextAt(now); w != nil && h.suits(w.target) && h.suits(q.contender.target) {
		return w
	}
	return nil
}

// grantLocked gives w the first lease on h, which the backend has granted.
func (c *core) grantLocked(h *hold, w *waiter, after *deferred) {
	w.queue.limit = h.limit
	if w.queue.hasOtherLock(w) { // Their wait so far was for this caller, so a timeout is no failure of the backend.
		w.queue.busy.observeHolder(h.start)
	}
	if want := w.target.limit; h.limit != want {
		w.target.noticeOnce(OtherLimit, fmt.Errorf("the limit is %d permits, not %d, until the semaphore is unused or "+
			"Resize is called (%w)", h.limit, want, ErrLimit))
	}
	c.finishLocked(w, c.activateLocked(h, w.queue), nil)
	if h.revokedEarly {
		c.loseLocked(h, Revoked, nil, after)
	}
}

func (c *core) onHeldLocked(w *waiter, err error) {
	newPosition := !w.refusal.exists()
	w.refusal.record(err, w.sent)
	w.queue.window.onRefusal()
	w.queue.full = !w.refusal.permitsFree
	w.queue.busy.observeRefusal(w.refusal)

	switch {
	case w.keepsPosition:
		w.queue.busy.startWait(w.sent)
		w.chooseHandover()
		if newPosition && w.late(driver.Now()) { // it is at the end of the queue already
			w.yielded = true
		}
		w.planSleep(w.refusal.schedulePoll())
		c.setStateLocked(w, sleeping)
	case w.try:
		w.detachPendingLocked()
		c.failIfHeldLocked(w)
		c.shareErrorLocked(&w.queue.tries, w, w.err)
	default: // it sent its request beside the contender, and now waits behind it
		c.returnToQueueLocked(w)
	}

	if contender := w.queue.contender; contender != nil && contender.mustRestoreOrder() {
		contender.wake()
	}
}

func (c *core) onRejectedLocked(w *waiter, err error) {
	if !w.refusal.exists() {
		w.detachPendingLocked() // it has no position to clean up
	}
	err = lockerr.Wrap("lock", w.target.name, err)
	c.finishLocked(w, nil, err)
	c.shareErrorLocked(&w.queue.locks, w, err)
	c.shareErrorLocked(&w.queue.tries, w, err)
	if !w.try { // TryLock calls with other options go next, or a steady stream of Lock calls would starve them
		c.advanceListLocked(w.queue, &w.queue.tries)
	}
}
