package pawl

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/overload"
	"github.com/pawl-lock/pawl/internal/client/retry"
)

// This file connects waiters and leases to package overload, which states the policy and says who is late. Here a late
// waiter finds its substitute, and a queue watches one lease at a time.

const (
	// cancelAfterLock is the time in which a program cancels a context that is only meant for the wait.
	cancelAfterLock = time.Millisecond

	maxSubstitutes = 64 // how many of the newest waiters are considered for a position
)

// caller says what can end the context of a Lock. It does not keep the context, which the program may reuse.
type caller struct {
	deadline driver.Instant  // 0: none
	done     <-chan struct{} // nil if the context cannot end
}

func callerOf(ctx context.Context) caller { return caller{deadlineOf(ctx), ctx.Done()} }

func (c caller) hasLeft() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// deadlineOf returns the deadline of ctx, or 0.
func deadlineOf(ctx context.Context) driver.Instant {
	at, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return driver.Now().Add(min(time.Until(at), retry.Forever))
}

// mayLeave reports whether w is a Lock whose wait can end without a lease, and that the policy applies to.
func (w *waiter) mayLeave() bool {
	return (w.deadline != 0 || w.caller.done != nil) && w.target.kind != driver.Leader
}

// asWait describes w to package overload.
func (w *waiter) asWait() overload.Wait {
	return overload.Wait{Since: w.since, Deadline: w.deadline, Cancellable: w.caller.done != nil, Fair: w.ordered,
		Ahead: int(w.refusal.ahead), RoundTrip: w.refusal.took, Handover: w.handover}
}

// lateAt returns when w is late, or 0 if that is not expected.
func (w *waiter) lateAt(now driver.Instant) driver.Instant {
	if !w.mayLeave() {
		return 0
	}
	return w.queue.overload.LateAt(w.asWait(), now)
}

func (w *waiter) late(now driver.Instant) bool {
	at := w.lateAt(now)
	return at != 0 && now >= at
}

// weight ranks waiters for the same name by how much of the lock they need.
func (w *waiter) weight() int {
	if w.target.kind == driver.Read {
		return 0
	}
	return w.target.permits
}

// substitute returns the local waiter that w yields to, or nil if w is not late or there is none.
func (w *waiter) substitute(now driver.Instant) *waiter {
	if w.ordered || !w.late(now) {
		return nil
	}
	for s, n := w.queue.locks.tail, 0; s != nil && n < maxSubstitutes; s, n = s.prev, n+1 {
		if s.state == queued && s.weight() == w.weight() && !s.late(now) {
			return s
		}
	}
	return nil
}

// heirOfPosition returns the substitute of w, the contender, if that can use its position in the backend's queue.
func (w *waiter) heirOfPosition(now driver.Instant) *waiter {
	if s := w.substitute(now); s != nil && w.pending.suits(s.target) {
		return s
	}
	return nil
}

// chooseHandover sets the time that w allows for a handover. It is random, or the waiter that the backend notifies would
// always be the next to yield. It is chosen once, or two waiters could pass a position back and forth for ever.
func (w *waiter) chooseHandover() {
	if w.handover == 0 {
		w.handover = w.refusal.took + rand.N(handoverRoundTrips*w.refusal.took+1)
	}
}

// planSleep lets w sleep in the backend's queue for d, or until it is late.
func (w *waiter) planSleep(d time.Duration) {
	if at := w.lateAt(driver.Now()); at != 0 && !w.yielded {
		d = min(d, at.Until())
	}
	w.delay = max(d, 1)
}

// mustYield reports whether w, which is sleeping, yields its position now. After a notification the lock may be waiting
// for that position, so w does not leave it for the end of the queue.
func (w *waiter) mustYield(now driver.Instant) bool {
	if !w.queue.overload.Possible() || w.pending == nil || w.queue.outage != nil {
		return false
	}
	return w.heirOfPosition(now) != nil || w.late(now) && !w.yielded && !w.notified
}

// onLeave reports that the caller of w has left without a lease.
func (w *waiter) onLeave() {
	if !w.mayLeave() {
		return
	}
	if w.queue.watched != nil {
		w.queue.watched.othersLeft = true
	}
	w.queue.overload.OnLeave(w.asWait(), driver.Now())
}

// onGrantTooLate reports that the caller of w has left just before its grant.
func (w *waiter) onGrantTooLate() {
	if w.mayLeave() && w.queue.busy.last() != 0 {
		w.queue.overload.OnGrantTooLate(w.asWait(), driver.Now())
	}
}

// onFinish reports that the wait of w has ended with l or, if that is nil, with an error.
func (q *localQueue) onFinish(w *waiter, l *Lease) {
	if l != nil {
		q.overload.OnServed(w.since)
	}
	if !w.mayLeave() {
		return
	}
	if q.overload.Possible() { // A free lock does not read the clock.
		prolonged := q.overload.OnFinish(w.asWait(), driver.Now())
		if prolonged {
			return
		}
	}
	if l != nil && q.busy.last() != 0 {
		q.watch(w, l)
	}
}

// watchedLease is a lease that may turn out to have come too late. A contended queue watches one at a time.
//
// A context that has ended by the time of Unlock may have ended the work, or may only have been meant for the wait:
//
//	lease, err := m.Lock(ctx)
//	cancel()
//
// So the end of a context counts only if it covers the work. It does if the program passes it to Lease.Context, as Do
// does. After a plain Lock, a timer checks whether the context lasts for cancelAfterLock.
type watchedLease struct {
	lease      *Lease // nil if there is none
	wait       overload.Wait
	caller     caller
	othersLeft bool // a waiter has left during the lease
	coversWork bool
	checkAt    driver.Instant
	timer      *time.Timer // calls checkContext; may be nil
}

// watch watches l, the lease that w has just got, unless another one is watched.
func (q *localQueue) watch(w *waiter, l *Lease) {
	if q.watched == nil {
		q.watched = &watchedLease{}
	}
	watched := q.watched
	if watched.lease != nil && watched.lease.cause == nil {
		return
	}
	watched.lease, watched.wait, watched.othersLeft = l, w.asWait(), false
	watched.setCaller(w.caller, l.acquired)
}

// watchedLocked returns the watch of l, or nil.
func (l *Lease) watchedLocked() *watchedLease {
	if q := l.hold.queue; q != nil && q.watched != nil && q.watched.lease == l {
		return q.watched
	}
	return nil
}

// setCaller records that c gets the lease now.
func (l *watchedLease) setCaller(c caller, now driver.Instant) {
	l.caller, l.coversWork, l.checkAt = c, false, now.Add(cancelAfterLock)
	l.wait.Deadline = c.deadline
	switch core := l.lease.hold.client.core; {
	case c.done == nil:
	case l.timer == nil:
		l.timer = time.AfterFunc(cancelAfterLock, func() { core.checkContext(l) })
	default:
		l.timer.Reset(cancelAfterLock)
	}
}

func (c *core) checkContext(l *watchedLease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if driver.Now() >= l.checkAt && !l.caller.hasLeft() { // the timer may have been that of an earlier lease
		l.coversWork = true
	}
}

// returnTo records that the caller with ctx gets l only now, and not from the Lock that has acquired it.
func (l *Lease) returnTo(ctx context.Context) {
	caller, c := callerOf(ctx), l.hold.client.core
	c.mu.Lock()
	defer c.mu.Unlock()
	if watched := l.watchedLocked(); watched != nil {
		watched.setCaller(caller, driver.Now())
	}
}

// onLeaseEnd reports that l, the watched lease of q, ends now.
func (q *localQueue) onLeaseEnd(l *watchedLease, now driver.Instant) {
	q.overload.OnLeaseEnd(overload.Lease{Wait: l.wait, Acquired: l.lease.acquired, CallerLeft: l.caller.hasLeft(),
		CoversWork: l.coversWork, Brief: now <= l.checkAt, OthersLeft: l.othersLeft}, now)
	l.lease = nil
}
