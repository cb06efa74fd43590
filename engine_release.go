package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file does the work of Unlock. Lease.endIn cancels the lease, decideLocked chooses what happens to its hold, and
// release removes the hold from the backend.

// endReason says why a lease ends.
type endReason uint8

const (
	byUnlock endReason = iota // its holder has finished
	byAbort                   // its work was not done, or is recorded in another way: MinHold does not apply
	byLoss                    // its hold was lost first: others may have acquired the lock since
)

// holdAction is what happens to a hold when one of its leases ends.
type holdAction uint8

const (
	doNothing  holdAction = iota // other leases use it, or the backend no longer has it
	doHandOff                    // it passes to the next local waiter
	doLinger                     // it waits for the next local caller
	doSetAside                   // it waits for the response to the contender's request, and then passes to a waiter
	doRelease                    // it is removed from the backend
)

// releaseTimeout bounds Unlock, and a renewal, on a backend that does not respond.
const releaseTimeout = 3 * time.Second

// abort ends a lease under which no work was done.
func (l *Lease) abort() error { return l.end(byAbort, nil) }

// end is endIn for a lease that has outlived the context of its Lock.
func (l *Lease) end(reason endReason, result *storedResult) error {
	return l.endIn(nil, reason, result)
}

// unlockIn is Unlock for a call that has acquired l and is still running.
func (l *Lease) unlockIn(ctx context.Context) error { return l.endIn(ctx, byUnlock, nil) }

// endIn is the one way in which a caller ends a lease and with it, perhaps, the hold. The release carries the values of
// caller, but does not end with it. caller and result may be nil.
//
// It has three steps: it cancels the lease, emits Released, and leaves the hold. If the hold is sure to be released, the
// event comes last instead, and reports the result of the release.
func (l *Lease) endIn(caller valuer, reason endReason, result *storedResult) error {
	if l == nil {
		return ErrNotHeld
	}
	h, c := l.hold, l.hold.client.core
	e := leaseEnd{lease: l, values: caller, reason: reason, result: result, now: driver.Now()}

	defer crashOnPanic()
	c.mu.Lock()
	if l.unlocked {
		c.mu.Unlock()
		return lockerr.Wrap("unlock", h.Name, ErrNotHeld)
	}
	e.cancelLocked()

	if hasObservers := e.trace != nil || len(e.after) > 0; !hasObservers {
		return e.leaveAndUnlock()
	}
	if l.sharesHold() || h.nextUse(e.now) != doRelease {
		c.mu.Unlock()
		return e.announceAndLeave()
	}

	h.handOffs = 0 // The event now depends on the release, so that decision must stand.
	return e.leaveAndUnlock()
}

// leaseEnd is one call of Lease.endIn.
type leaseEnd struct {
	lease  *Lease
	values valuer // for the context of the release; may be nil
	reason endReason
	result *storedResult // may be nil
	now    driver.Instant
	trace  *leaseTrace // nil unless the Released event is still to be emitted
	after  deferred    // cancels the contexts of the lease
}

// cancelLocked ends the lease as its holder sees it. The lease still uses its hold.
func (e *leaseEnd) cancelLocked() {
	l, h := e.lease, e.lease.hold
	h.client.expireLocked(h, e.now, &e.after)
	l.setUnlockedLocked(&e.after)
	if e.reason == byUnlock && h.Kind != driver.Once {
		h.minHold = true
	}
	if l.trace != nil {
		e.values = l.trace.ctx
	}
	if h.loss == nil {
		e.trace = l.claimFinalEventLocked()
	}
}

// announceAndLeave cancels the contexts and emits Released before the next local holder can have its lease, and then
// leaves the hold. It is called without core.mu, since it runs hooks.
//
// Until it locks the mutex, the hold may be lost, waiters may come and go, and the client may be closed. But the hold is
// neither handed off nor released, because the lease still uses it. leaveAndUnlock decides on the new state.
func (e *leaseEnd) announceAndLeave() (err error) {
	h, c := e.lease.hold, e.lease.hold.client.core
	e.after.run()
	defer func() { // also if a hook ends the goroutine
		e.trace = nil
		e.now = driver.Now()
		c.mu.Lock()
		c.expireLocked(h, e.now, &e.after)
		err = e.leaveAndUnlock()
	}()
	e.trace.emitReleased(e.lease, e.now.Sub(e.lease.acquired), nil)
	return nil
}

// leaveAndUnlock removes the lease from its hold, and hands off, keeps or releases that. It is called with core.mu held,
// and unlocks it before it runs e.after and sends a request.
func (e *leaseEnd) leaveAndUnlock() error {
	l, h, c, now := e.lease, e.lease.hold, e.lease.hold.client.core, e.now
	l.leaveHoldLocked()
	if watched := l.watchedLocked(); watched != nil {
		h.queue.onLeaseEnd(watched, now)
	}

	loss := h.loss
	if loss != nil {
		e.reason = byLoss
	}
	// Close cancels a lease while its hold is still exclusive, so work that has finished can be recorded.
	if loss == nil || (loss.err.Reason == Closing && now < h.deadline) {
		h.result = e.result
	}

	action := c.decideLocked(h, e.reason, now)
	c.applyLocked(h, action, now)
	ctx, cancel := c.releaseContextLocked(h, action, now)
	inBackground := action == doRelease && e.mayReleaseInBackground()
	c.mu.Unlock()
	e.after.run()

	if inBackground && e.startRelease(ctx, cancel) {
		return nil
	}
	var err error
	if action == doRelease {
		err = e.release(ctx, cancel)
	}

	if loss != nil {
		l.emitLost()
		return loss.err
	}
	return err
}

// release carries out doRelease in the caller's goroutine.
func (e *leaseEnd) release(ctx context.Context, cancel context.CancelFunc) error {
	l, c := e.lease, e.lease.hold.client.core
	if e.values != nil {
		ctx = &mergedContext{ctx, e.values}
	}
	err := c.namePool(c.release(ctx, l.hold))
	cancel()
	if err == nil {
		c.latency.observe(driver.Now().Sub(e.now))
	}
	c.finishRelease(l, e.trace, e.now.Sub(l.acquired), err)
	return err
}

// mayReleaseInBackground reports whether Options.AsyncUnlock applies. It does only to the ordinary end of a lock, whose
// release stores nothing.
func (e *leaseEnd) mayReleaseInBackground() bool {
	h := e.lease.hold
	if !h.client.opts.AsyncUnlock || h.Kind == driver.Leader || h.Kind == driver.Once {
		return false
	}
	return e.reason == byUnlock && h.result == nil && h.minHoldLeft() == 0
}

// startRelease carries out doRelease in a goroutine of its own. It returns false if too many of those are running.
func (e *leaseEnd) startRelease(ctx context.Context, cancel context.CancelFunc) bool {
	h, c := e.lease.hold, e.lease.hold.client.core
	r := c.releases.Begin(h.Name, h.Kind, h.limit)
	if r == nil {
		return false
	}

	later := leaseEnd{lease: e.lease, now: e.now, trace: e.trace} // without the caller's context, which may be reused
	c.tasks.Go(func() {
		defer c.releases.End(r)
		if lost, ok := errors.AsType[*LostError](later.release(ctx, cancel)); ok {
			h.client.warnOfLoss(lost)
		}
	})
	return true
}

// finishRelease emits the Released event of l, and then calls releaseDone, also if a hook ends the goroutine.
func (c *core) finishRelease(l *Lease, trace *leaseTrace, heldFor time.Duration, err error) {
	defer c.releaseDone(l.hold)
	trace.emitReleased(l, heldFor, err)
}

// decideLocked returns what happens to h now that one of its leases has ended. It changes nothing.
func (c *core) decideLocked(h *hold, reason endReason, now driver.Instant) holdAction {
	switch {
	case h.leases != nil:
		return doNothing
	case reason == byLoss && h.goneAfter(h.loss.err.Reason):
		return doNothing
	case reason == byLoss, h.result != nil:
		return doRelease
	}
	return h.nextUse(now)
}

// nextUse returns what happens to h if no lease uses it now. It changes nothing.
func (h *hold) nextUse(now driver.Instant) holdAction {
	switch {
	case !h.live(), h.client.closed, !h.mayHandOff(now):
		return doRelease
	case h.queue.successor(h, now) != nil:
		return doHandOff
	case h.queue.contenderInFlightWants(h):
		return doSetAside
	case h.mayLinger() && !h.queue.hasLockWaiter():
		return doLinger
	}
	return doRelease
}

// applyLocked carries out an action. After doRelease the caller must call release and releaseDone, without the mutex.
func (c *core) applyLocked(h *hold, action holdAction, now driver.Instant) {
	if h.blocksQueue() {
		h.queue.busy.observeHolder(now)
	}
	switch action {
	case doHandOff:
		q, w := h.queue, h.queue.successor(h, now)
		c.handOffLocked(h, w, now)
		w.wake()
		c.dispatchLocked(q)
	case doLinger:
		h.state = lingering
		c.setEndLocked(h, now.Add(h.client.opts.Linger))
	case doSetAside:
		c.setAsideLocked(h)
	case doRelease:
		if h.live() {
			c.deactivateLocked(h, releasing)
		}
		c.tasks.Add(1) // Close waits for the release
	}
}

// releaseContextLocked returns the context for the release of h, or nil if the action is another one. It times out
// after releaseTimeout or at the deadline of h, whichever is first, but not in less than 100 ms.
func (c *core) releaseContextLocked(h *hold, a holdAction, now driver.Instant) (context.Context, context.CancelFunc) {
	if a != doRelease {
		return nil, nil
	}
	if d := max(h.deadline.Sub(now), 100*time.Millisecond); d < releaseTimeout {
		return context.WithTimeout(context.Background(), d)
	}
	return c.sharedTimeoutLocked(releaseTimeout), func() {}
}

// releaseDone lets the next local waiter, and Close, proceed after a release.
func (c *core) releaseDone(h *hold) {
	c.mu.Lock()
	c.unblockQueueLocked(h)
	c.forgetUnreleasedLocked(h)
	c.mu.Unlock()
	c.tasks.Add(-1)
}

// errReleaseUnconfirmed says that a result may or may not have been stored, and that nothing is left to retry.
var errReleaseUnconfirmed = errors.New("the hold is gone, but the response to its release was lost: " +
	"it may have ended earlier")

// release removes h from the backend, and retries until ctx ends. What is then unconfirmed goes to the cleanup queue.
func (c *core) release(ctx context.Context, h *hold) error {
	inDoubt := false // an earlier request may have been applied
	var failure error
	for range task.Attempts(ctx, retry.MinBackoff, retry.MaxBackoff) {
		err := h.sendRelease(ctx)
		// A retry finds no hold if an earlier request has removed it. That is no loss, unless the backend says so.
		perhapsReleased := inDoubt && errors.Is(err, ErrNotHeld) && !errors.Is(err, driver.ErrRevoked)
		switch {
		case err == nil:
			return nil
		case perhapsReleased:
			if h.result == nil {
				return nil // the lock is free, and nothing indicates a loss
			}
			return &UnknownError{Op: "unlock", Name: h.Name, FreeBy: h.freeBy(0), Err: errReleaseUnconfirmed}
		case errors.Is(err, ErrNotHeld):
			return &LostError{Name: h.Name, Token: h.lastToken, Reason: Revoked}
		}

		failure = lockerr.WithReason(err, failure)
		if errors.Is(err, ErrClosed) {
			break
		}
		inDoubt = inDoubt || !errors.Is(err, driver.ErrNotDone)
	}
	c.releaseInBackground(h)
	return &UnknownError{Op: "unlock", Name: h.Name, FreeBy: h.freeBy(h.TTL), Err: failure}
}

// releaseInBackground passes an unconfirmed release to the cleanup queue.
func (c *core) releaseInBackground(h *hold) {
	c.mu.Lock()
	renewing := h.renewing
	c.mu.Unlock()
	if renewing != nil {
		// A renewal in flight could extend the hold. It has had as long as the release, so it ends about now.
		select {
		case <-renewing:
		case <-time.After(retry.MinBackoff):
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cleanUpLocked(h)
}

// freeBy returns when h no longer blocks its name, if the backend keeps it for at most d or until MinHold has passed.
func (h *hold) freeBy(d time.Duration) time.Time { return time.Now().Add(max(d, h.minHoldLeft())) }

// minHoldLeft returns how long the name must stay held after a release that is sent now.
func (h *hold) minHoldLeft() time.Duration {
	if d := h.client.opts.MinHold; d > 0 && h.minHold {
		return retry.CeilMillis(max(h.start.Add(d).Until(), 0))
	}
	return 0
}

// sendRelease makes one attempt to remove from the backend whatever h has there or may still get.
func (h *hold) sendRelease(ctx context.Context) error {
	if h.deadline == 0 { // it was never granted
		return h.place.Leave(ctx)
	}
	var err error
	if !h.released {
		err = h.client.driver.Release(ctx, h.Hold, h.driverEnd())
		if errors.Is(err, ErrInvalid) && h.result.replaceValue() {
			err = h.client.driver.Release(ctx, h.Hold, h.driverEnd())
		}
		h.released = err == nil
	}
	if h.inDoubt && (err == nil || errors.Is(err, ErrNotHeld)) {
		if err := h.place.Leave(ctx); err != nil {
			return err
		}
	}
	return err
}

// driverEnd returns the arguments for the release of h.
func (h *hold) driverEnd() driver.End {
	if r := h.result; r != nil {
		return driver.End{Last: h.lastToken, Keep: r.keep, Value: r.current()}
	}
	return driver.End{Last: h.lastToken, Keep: h.minHoldLeft()}
}
