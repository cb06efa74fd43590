package pawl

import (
	"container/heap"
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// This file chooses the next waiter of a lock that is overloaded.
//
// If callers arrive faster than a lock serves them, the oldest waiter is always about to time out. A queue that served
// it first would acquire the lock only for callers that can no longer use it. So once a Lock has run out of time, the
// queue passes over waiters that are late, which means that they have used half of their time.
//
//   - A waiter without a deadline is never late, so nobody overtakes it.
//   - A waiter never overtakes a heavier one: a writer, or a request for more permits.

// Order of arrival is tried again when the queue is empty, and after overloadPeriods times the wait that ran out.
// Otherwise the timeouts of waiters that were passed over would prolong the overload that a single delay has begun.
const overloadPeriods = 4

// urgency is what the overload order knows about one waiter.
type urgency struct {
	// These are set before the waiter is queued, and never change.
	deadline driver.Instant // of a Lock; 0 if it has none, and for a TryLock
	waitOnly bool           // the deadline is that of Options.Wait, so it does not cover the caller's work

	yieldAt driver.Instant // when it yields its position in the backend's queue; 0: never
	yielded bool           // it has done so
	passed  bool           // it was passed over
	index   int            // in overload.passed
}

// setDeadline records when ctx ends the wait.
func (u *urgency) setDeadline(ctx context.Context) {
	if at, ok := ctx.Deadline(); ok {
		u.deadline = driver.Now().Add(min(time.Until(at), forever))
		u.waitOnly = ctx.Value(waitOnlyKey{}) != nil
	}
}

// limitsWork reports whether the caller has a deadline that also covers its work under the lock.
func (u *urgency) limitsWork() bool { return u.deadline != 0 && !u.waitOnly }

// inReserve reports whether the caller has less time left than its work is expected to need.
func (u *urgency) inReserve() bool { return u.yieldAt != 0 && driver.Now() >= u.yieldAt }

// limitSleep shortens a sleep in the backend's queue so that it ends at yieldAt. The result is positive.
func (u *urgency) limitSleep(d time.Duration) time.Duration {
	if u.yieldAt != 0 {
		d = min(d, u.yieldAt.Until())
	}
	return max(d, 1)
}

// onNewPosition is called before the waiter joins the end of the backend's queue. If it does so within its reserve, it
// stays there.
func (u *urgency) onNewPosition() {
	if u.inReserve() {
		u.yieldAt = 0
	}
}

func (u *urgency) markYielded()   { u.yielded = true }
func (u *urgency) markPassed()    { u.passed = true }
func (u *urgency) setIndex(i int) { u.index = i }

// timeout returns the time that w had when it arrived. w has a deadline.
func (w *waiter) timeout() time.Duration { return w.urgency.deadline.Sub(w.since) }

// late reports whether w has used half of its time.
func (w *waiter) late(now driver.Instant) bool {
	return w.urgency.deadline != 0 && now.Sub(w.since) > w.urgency.deadline.Sub(now)
}

// weight ranks waiters for the same name by how much of the lock they need.
func (w *waiter) weight() int {
	if w.t.kind == driver.Read {
		return 0
	}
	return w.t.permits
}

// overloadOrder detects the overload of a localQueue, and orders its Lock calls meanwhile. Its parts are pointers
// because every held name has a queue, and few are overloaded.
type overloadOrder struct {
	overload *overload     // nil unless a Lock has run out of time since the queue last had no Lock calls
	watched  *watchedLease // may be nil
}

// overload is the state of a localQueue from the first Lock that runs out of time until no Lock waits.
type overload struct {
	until  driver.Instant // when order of arrival applies again
	cursor *waiter        // the first waiter that was not passed over, or nil
	passed lateWaiters    // the waiters ahead of the cursor that are in the state queued
}

// signalled reports whether there is an overload, even one whose period has passed.
func (o *overloadOrder) signalled() bool { return o.overload != nil }

// applies reports whether late waiters are passed over now.
func (o *overloadOrder) applies(now driver.Instant) bool {
	return o.signalled() && now < o.overload.until
}

// next returns the Lock call to serve next while o applies, or nil. It passes over each waiter only once, so its
// amortized cost is that of a heap operation.
func (o *overloadOrder) next(now driver.Instant) *waiter {
	for o.overload.cursor != nil && o.overload.cursor.late(now) {
		o.passOver()
	}
	timely := o.overload.cursor.firstQueued()
	if len(o.overload.passed) == 0 {
		return timely
	}
	late := o.overload.passed[0]
	if timely == nil || timely.weight() < late.weight() {
		return late
	}
	return timely
}

// passOver moves the cursor past its waiter.
func (o *overloadOrder) passOver() {
	w := o.overload.cursor
	o.overload.cursor = w.next
	w.urgency.markPassed()
	if w.state == queued {
		heap.Push(&o.overload.passed, w)
	}
}

// replacement returns the waiter that gets h in place of w, or nil. The contender w may have become late in the backend's
// queue. Its work would be cut short, and may outlast the time slice, so that no hand-off follows.
func (q *localQueue) replacement(w *waiter, h *hold) *waiter {
	if !q.order.signalled() || q.contender != w || !w.urgency.limitsWork() || h.Kind == driver.Read {
		return nil
	}
	now := driver.Now()
	if !q.order.applies(now) || !w.late(now) {
		return nil
	}
	next := q.heir(h, now)
	if next == nil || next.late(now) {
		return nil
	}
	return next
}

// onPush is called after the Lock call w has joined the queue.
func (o *overloadOrder) onPush(w *waiter) {
	if o.signalled() && o.overload.cursor == nil {
		o.overload.cursor = w
	}
}

// onUnlink is called before w leaves the queue.
func (o *overloadOrder) onUnlink(w *waiter) {
	if o.signalled() && o.overload.cursor == w {
		o.overload.cursor = w.next
	}
}

// onEmpty ends the overload, because no Lock waits.
func (o *overloadOrder) onEmpty() { o.overload = nil }

// onStateChange keeps overload.passed up to date. It is called before w gets the state s.
func (o *overloadOrder) onStateChange(w *waiter, s waiterState) {
	switch {
	case !o.signalled() || !w.urgency.passed:
	case w.state == queued:
		heap.Remove(&o.overload.passed, w.urgency.index)
	case s == queued:
		heap.Push(&o.overload.passed, w)
	}
}

// signalIfOutOfTime signals an overload if ctx, which has ended the wait of w, has reached its deadline.
func (w *waiter) signalIfOutOfTime(ctx context.Context) {
	if w.urgency.deadline != 0 && ctx.Err() == context.DeadlineExceeded {
		now := driver.Now()
		w.q.order.signal(&w.q.locks, w.since, w.urgency.deadline, now)
		w.t.c.reserves.onTimeout(w, now)
	}
}

// signal records that a Lock ran out of time: it arrived at since, and its deadline has passed. locks has the calls
// that still wait.
func (o *overloadOrder) signal(locks *waitList, since, deadline, now driver.Instant) {
	if locks.head == nil {
		return
	}
	if o.overload == nil {
		o.overload = &overload{cursor: locks.head}
	}
	if now >= o.overload.until {
		o.overload.until = now.Add(overloadPeriods * min(deadline.Sub(since), forever/overloadPeriods))
	}
}

// watchedLease is a lease whose caller's deadline also covers the work. Then an overload need not make any wait time
// out: every caller gets the lock just in time, and runs out of time during its work. One lease of a queue at a time is
// watched for that.
type watchedLease struct {
	lease           *Lease
	since, deadline driver.Instant
	late            bool // its caller was late when it got it
}

func (l *watchedLease) timeout() time.Duration { return l.deadline.Sub(l.since) }

// cameTooLate reports whether l, which ends now, went to a late caller and has outlasted its deadline.
func (l *watchedLease) cameTooLate(now driver.Instant) bool { return l.late && now >= l.deadline }

// cutShort reports whether l came too late, and the deadline has ended its work. If the work goes on for much longer,
// the deadline was only meant for the wait.
func (l *watchedLease) cutShort(now driver.Instant) bool {
	return l.cameTooLate(now) && now.Sub(l.deadline) <= l.timeout()/16
}

// watch watches l, the lease that w has just got, if it can show an overload or measure the work during one.
func (o *overloadOrder) watch(w *waiter, l *Lease) {
	if w.ordered || !w.urgency.limitsWork() {
		return
	}
	if o.watched != nil && o.watched.lease.cause == nil {
		return
	}
	if late := w.late(l.acquired); late || w.urgency.yieldAt != 0 {
		o.watched = &watchedLease{l, w.since, w.urgency.deadline, late}
	}
}

// onLeaseEnd learns from l, if it is the watched lease of q.
func (q *localQueue) onLeaseEnd(l *Lease, rs reserves, now driver.Instant) {
	watched := q.order.watched
	if watched == nil || watched.lease != l {
		return
	}
	q.order.watched = nil
	rs.observe(q.key, watched, now)
	if watched.cameTooLate(now) {
		q.order.signal(&q.locks, watched.since, watched.deadline, now)
	}
}

// lateWaiters is a heap. Its first element is the heaviest waiter, and among those the one with the most time left.
type lateWaiters []*waiter

func (h lateWaiters) Len() int { return len(h) }

func (h lateWaiters) Less(i, j int) bool {
	a, b := h[i], h[j]
	if a.weight() != b.weight() {
		return a.weight() > b.weight()
	}
	return a.urgency.deadline > b.urgency.deadline
}

func (h lateWaiters) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].urgency.setIndex(i)
	h[j].urgency.setIndex(j)
}

func (h *lateWaiters) Push(x any) {
	w := x.(*waiter)
	w.urgency.setIndex(len(*h))
	*h = append(*h, w)
}

func (h *lateWaiters) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return w
}
