package pawl

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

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

// storedResult is what the release of a Once or of a tick stores.
type storedResult struct {
	keep     time.Duration
	value    []byte
	short    []byte      // the value's own marker, or nil; see resultjson.Short
	replaced atomic.Bool // the backend rejected the value, so a marker was stored instead
}

// marker returns what is stored in place of the value if that is too large.
func (r *storedResult) marker() []byte {
	if r.short != nil {
		return r.short
	}
	return tooLargeMarker(len(r.value))
}

// replaceValue puts a marker in place of a value that the backend has rejected. It returns false if r is nil, or if the
// marker is no shorter, so that size cannot be the reason.
func (r *storedResult) replaceValue() bool {
	if r == nil || r.replaced.Load() {
		return false
	}
	marker := r.marker()
	if len(marker) >= len(r.value) {
		return false
	}
	r.value = marker
	r.replaced.Store(true)
	return true
}

// releaseTimeout bounds Unlock, and a renewal, on a backend that does not respond.
const releaseTimeout = 3 * time.Second

// abort ends a lease under which no work was done.
func (l *Lease) abort() error { return l.end(byAbort, nil) }

// end is the one way in which a caller ends a lease and with it, perhaps, the hold. result may be nil.
//
// It has three steps: it cancels the lease, emits Released, and leaves the hold. If the hold is sure to be released, the
// event comes last instead, and reports the result of the release.
func (l *Lease) end(reason endReason, result *storedResult) error {
	if l == nil {
		return ErrNotHeld
	}
	h, c := l.h, l.h.client.core
	e := leaseEnd{l: l, reason: reason, result: result, now: driver.Now()}
	c.mu.Lock()
	if l.unlocked {
		c.mu.Unlock()
		return wrap("unlock", h.Name, ErrNotHeld)
	}
	e.cancelLocked()
	mayPassOn := l.sharesHold() || h.mayHandOff(e.now)
	hasObservers := e.trace != nil || len(e.after) > 0
	if mayPassOn && hasObservers {
		c.mu.Unlock()
		return e.announceAndLeave()
	}
	return e.leaveAndUnlock()
}

// leaseEnd is one call of Lease.end.
type leaseEnd struct {
	l      *Lease
	reason endReason
	result *storedResult // may be nil
	now    driver.Instant
	trace  *leaseTrace // nil unless the Released event is still to be emitted
	after  deferred    // cancels the contexts of the lease
}

// cancelLocked ends the lease as its holder sees it. The lease still uses its hold.
func (e *leaseEnd) cancelLocked() {
	l, h := e.l, e.l.h
	h.client.expireLocked(h, e.now, &e.after)
	l.markUnlockedLocked(&e.after)
	if e.reason == byUnlock && h.Kind != driver.Once {
		h.minHold = true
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
	h, c := e.l.h, e.l.h.client.core
	e.after.run()
	defer func() { // also if a hook ends the goroutine
		e.trace = nil
		e.now = driver.Now()
		c.mu.Lock()
		c.expireLocked(h, e.now, &e.after)
		err = e.leaveAndUnlock()
	}()
	e.trace.emitReleased(e.l, e.now.Sub(e.l.acquired), nil)
	return nil
}

// leaveAndUnlock removes the lease from its hold, and hands off, keeps or releases that. It is called with core.mu held,
// and unlocks it before it runs e.after and sends a request.
func (e *leaseEnd) leaveAndUnlock() error {
	l, h, c, now := e.l, e.l.h, e.l.h.client.core, e.now
	l.leaveHoldLocked()
	h.q.onLeaseEnd(l, now)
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
	c.mu.Unlock()
	e.after.run()

	var err error
	if action == doRelease {
		if e.trace != nil {
			ctx = &mergedContext{ctx, e.trace.ctx}
		}
		err = c.release(ctx, h)
		cancel()
		if err == nil {
			c.latency.observe(driver.Now().Sub(now))
		}
		c.finishRelease(l, e.trace, now.Sub(l.acquired), err)
	}
	if loss != nil {
		l.emitLost()
		return loss.err
	}
	return err
}

// finishRelease emits the Released event of l, and then calls releaseDone, also if a hook ends the goroutine.
func (c *core) finishRelease(l *Lease, trace *leaseTrace, heldFor time.Duration, err error) {
	defer c.releaseDone(l.h)
	trace.emitReleased(l, heldFor, err)
}

// decideLocked returns what happens to h now that one of its leases has ended. It changes nothing.
func (c *core) decideLocked(h *hold, reason endReason, now driver.Instant) holdAction {
	switch {
	case h.leases != nil:
		return doNothing
	case reason == byLoss && h.loss.err.Reason == Revoked && !h.inDoubt:
		return doNothing
	case reason == byLoss, c.closed, h.result != nil, !h.mayHandOff(now):
		return doRelease
	}
	switch {
	case h.q.successor(h, now) != nil:
		return doHandOff
	case h.q.contenderInFlightWants(h):
		return doSetAside
	case h.mayLinger() && !h.q.hasLockWaiter():
		return doLinger
	}
	return doRelease
}

// applyLocked carries out an action. After doRelease the caller must call release and releaseDone, without the mutex.
func (c *core) applyLocked(h *hold, action holdAction, now driver.Instant) {
	if q := h.q; q != nil && q.exclusive == h {
		q.lastHeld = now
	}
	switch action {
	case doHandOff:
		q, w := h.q, h.q.successor(h, now)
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
	for retries := 0; ; retries++ {
		err := h.sendRelease(ctx)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, ErrNotHeld) && inDoubt && !errors.Is(err, driver.ErrRevoked):
			if h.result == nil {
				return nil // the lock is free, and nothing indicates a loss
			}
			return &UnknownError{Op: "unlock", Name: h.Name, FreeBy: h.freeBy(0), Err: errReleaseUnconfirmed}
		case errors.Is(err, ErrNotHeld):
			return &LostError{Name: h.Name, Token: h.lastToken, Reason: Revoked}
		}
		backoff := task.Jitter(task.Backoff(minBackoff, maxBackoff, retries))
		if errors.Is(err, ErrClosed) || !task.Sleep(ctx, backoff) {
			c.releaseInBackground(h)
			return &UnknownError{Op: "unlock", Name: h.Name, FreeBy: h.freeBy(h.TTL), Err: err}
		}
		inDoubt = inDoubt || !errors.Is(err, driver.ErrNotDone)
	}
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
		case <-time.After(minBackoff):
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
		return ceilMillis(max(h.start.Add(d).Until(), 0))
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
		err = h.client.d.Release(ctx, h.Hold, h.driverEnd())
		if errors.Is(err, ErrInvalid) && h.result.replaceValue() {
			err = h.client.d.Release(ctx, h.Hold, h.driverEnd())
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
		return driver.End{Last: h.lastToken, Keep: r.keep, Value: r.value}
	}
	return driver.End{Last: h.lastToken, Keep: h.minHoldLeft()}
}

// A hold passes from one local waiter to the next until its fencing tokens or its time slice are used up. Then it is
// released, so that other processes can acquire the lock (lock cohorting: Dice, Marathe and Shavit, PPoPP 2012).
const maxSpan = 1024

// mayHandOff reports whether h can serve one more lease. It needs a token, more than half of its validity, and the rest
// of its time slice. A hold that may linger can exceed the slice.
func (h *hold) mayHandOff(now driver.Instant) bool {
	return h.handOffs > 0 && h.hasHalfItsValidity(now) && (h.withinSlice(now) || h.mayLinger())
}

func (h *hold) withinSlice(now driver.Instant) bool { return h.q != nil && now < h.sliceEnd() }

func (h *hold) sliceEnd() driver.Instant { return h.start.Add(cmp.Or(h.client.opts.Slice, h.q.slice)) }

// startSliceLocked sets the default time slice of q at a grant.
func (c *core) startSliceLocked(q *localQueue, now driver.Instant) {
	waited := now.Sub(cmp.Or(q.refusedSince, now))
	q.slice = defaultSlice(c.latency.roundTrip(), waited)
	q.refusedSince = 0
}

func (h *hold) hasHalfItsValidity(now driver.Instant) bool {
	return 2*h.deadline.Sub(now) > h.client.opts.validity(h.TTL)
}

func (h *hold) mayLinger() bool { return h.client.opts.Linger > 0 && !h.wanted && !h.Kind.Shared() }

// acceptsLease reports whether a new lease would not conflict with those that use h.
func (h *hold) acceptsLease() bool {
	return h.state == lingering || h.state == active && h.Kind == driver.Read
}

// suits reports whether h is the hold that t would request.
func (h *hold) suits(t *target) bool {
	return t.equivalent(&target{c: h.client, kind: h.Kind, permits: h.Permits})
}

// successor returns the waiter that a hand-off of h would go to, or nil.
func (q *localQueue) successor(h *hold, now driver.Instant) *waiter {
	w := q.contender // of a shared lock; it is ahead of the queued waiters
	if w == nil {
		w = q.nextLock(now)
	}
	if w == nil || w.state == requesting || !h.suits(w.t) {
		return nil
	}
	return w
}

// hasLockWaiter reports whether a Lock waits, or a request is in flight.
func (q *localQueue) hasLockWaiter() bool { return q.contender != nil || q.locks.head != nil }

// handOffLocked gives w a lease on h.
func (c *core) handOffLocked(h *hold, w *waiter, now driver.Instant) {
	h.state = active
	if h.Kind != driver.Read { // readers share a token
		h.lastToken++
		h.handOffs--
		var endAt driver.Instant
		if d := h.client.opts.MaxHold; d > 0 {
			endAt = now.Add(d)
		}
		c.setEndLocked(h, endAt)
	}
	c.finishLocked(w, h.newLease(nil, h.lastToken, now), nil)
}

// contenderInFlightWants reports whether h, the permits of a semaphore, could go to the contender if its request were
// not in flight. With work that is shorter than a round trip it always is, so h must wait for the response.
func (q *localQueue) contenderInFlightWants(h *hold) bool {
	w := q.contender
	return h.Kind == driver.Permits && w != nil && !w.try && w.state == requesting && h.suits(w.t)
}

// setAsideLocked lets h linger until handOffSparesLocked, at most for the rest of its slice.
func (c *core) setAsideLocked(h *hold) {
	h.state = lingering
	h.q.spares = append(h.q.spares, h)
	c.setEndLocked(h, h.sliceEnd())
}

// handOffSparesLocked hands off or releases the holds that were set aside, unless a request is still in flight for them.
func (c *core) handOffSparesLocked(q *localQueue) {
	if len(q.spares) == 0 || q.contender != nil && q.contender.state == requesting {
		return
	}
	now := driver.Now()
	for _, h := range q.spares {
		if h.state != lingering { // its slice has ended, or it was lost
			continue
		}
		w := q.successor(h, now)
		if w == nil || c.closed || !h.mayHandOff(now) {
			c.stopLingeringLocked(h)
			continue
		}
		c.handOffLocked(h, w, now)
		w.wake()
	}
	q.spares = nil
}

// stopLingeringLocked releases a lingering hold in the background.
func (c *core) stopLingeringLocked(h *hold) {
	c.deactivateLocked(h, releasing)
	c.cleanUpLocked(h)
}

// A handover to another process leaves a lock idle for two or three round trips. So the time slice for hand-offs is
// measured in round trips, unless Options.Slice sets it.
const (
	sliceRoundTrips = 10
	minSlice        = 5 * time.Millisecond
	maxSlice        = 250 * time.Millisecond

	// A process that has waited for longer than this many slices takes a shorter one: many processes want the lock.
	fullSliceWait = 6
)

// defaultSlice returns the time slice of a hold for which its process has waited in the backend's queue.
func defaultSlice(roundTrip, waited time.Duration) time.Duration {
	slice := min(sliceRoundTrips*roundTrip, maxSlice)
	if limit := fullSliceWait * slice; waited > limit {
		slice = slice * limit / waited
	}
	return max(slice, minSlice)
}

// latency estimates the round trip to the backend from the time that releases take. An acquisition is no measure: it
// may need several requests, or none if a notification has granted it. The zero latency is 0.
type latency struct{ nanos atomic.Int64 }

func (l *latency) roundTrip() time.Duration { return time.Duration(l.nanos.Load()) }

// observe records the time of a release. The estimate falls at once, and at most doubles, since one slow response says
// little.
func (l *latency) observe(took time.Duration) {
	if last := l.roundTrip(); last > 0 {
		took = min(took, 2*last)
	}
	l.nanos.Store(int64(took))
}
