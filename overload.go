package pawl

import (
	"container/heap"
	"context"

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

// overload is the state of a localQueue from the first Lock that runs out of time until no Lock waits.
type overload struct {
	until  driver.Instant // when order of arrival applies again
	cursor *waiter        // the first waiter that was not passed over, or nil
	passed lateWaiters    // the waiters ahead of the cursor that are in the state queued
}

// late reports whether w has used half of its time.
func (w *waiter) late(now driver.Instant) bool {
	return w.deadline != 0 && now.Sub(w.since) > w.deadline.Sub(now)
}

// weight ranks waiters for the same name by how much of the lock they need.
func (w *waiter) weight() int {
	if w.t.kind == driver.Read {
		return 0
	}
	return w.t.permits
}

// nextLock returns the Lock call to serve next among those in the state queued, or nil. It passes over each waiter only
// once, so its amortized cost is that of a heap operation.
func (q *localQueue) nextLock(now driver.Instant) *waiter {
	o := q.overload
	if o == nil || now >= o.until {
		return q.locks.firstQueued()
	}
	for o.cursor != nil && o.cursor.late(now) {
		o.passOver()
	}
	w := o.cursor.firstQueued()
	if len(o.passed) > 0 && (w == nil || w.weight() < o.passed[0].weight()) {
		return o.passed[0]
	}
	return w
}

// replacement returns the waiter that gets h in place of w, or nil. The contender w may have become late in the backend's
// queue. Its work would be cut short, and may outlast the time slice, so that no hand-off follows.
func (q *localQueue) replacement(w *waiter, h *hold) *waiter {
	if q.overload == nil || q.contender != w || w.waitOnly || h.Kind == driver.Read {
		return nil
	}
	now := driver.Now()
	if now >= q.overload.until || !w.late(now) {
		return nil
	}
	next := q.heir(h, now)
	if next == nil || next.late(now) {
		return nil
	}
	return next
}

// passOver moves the cursor past its waiter.
func (o *overload) passOver() {
	w := o.cursor
	o.cursor = w.next
	w.passed = true
	if w.state == queued {
		heap.Push(&o.passed, w)
	}
}

// onStateChange keeps o.passed up to date. It is called before w gets the state s. o may be nil.
func (o *overload) onStateChange(w *waiter, s waiterState) {
	switch {
	case o == nil || !w.passed:
	case w.state == queued:
		heap.Remove(&o.passed, w.index)
	case s == queued:
		heap.Push(&o.passed, w)
	}
}

// signalIfOutOfTime signals an overload if ctx, which has ended the wait of w, has reached its deadline.
func (w *waiter) signalIfOutOfTime(ctx context.Context) {
	if w.deadline != 0 && ctx.Err() == context.DeadlineExceeded {
		w.q.signalOverload(w.since, w.deadline, driver.Now())
	}
}

// signalOverload records that a Lock ran out of time: it arrived at since, and its deadline has passed.
func (q *localQueue) signalOverload(since, deadline, now driver.Instant) {
	if q.locks.head == nil {
		return
	}
	if q.overload == nil {
		q.overload = &overload{cursor: q.locks.head}
	}
	if now >= q.overload.until {
		q.overload.until = now.Add(overloadPeriods * min(deadline.Sub(since), forever/overloadPeriods))
	}
}

// lateLease is a lease whose caller was late when it got it. If the caller's deadline also covers the work, an overload
// need not make any wait time out: every caller gets the lock just in time, and then runs out of time during its work.
// One such lease at a time is watched for that.
type lateLease struct {
	lease           *Lease
	since, deadline driver.Instant
}

// watchIfLate watches l, the lease that w has just got, unless another one is watched.
func (q *localQueue) watchIfLate(w *waiter, l *Lease) {
	if w.deadline == 0 || w.waitOnly || q.locks.head == nil {
		return
	}
	if q.watched != nil && q.watched.lease.cause == nil {
		return
	}
	if w.late(driver.Now()) {
		q.watched = &lateLease{l, w.since, w.deadline}
	}
}

// onLeaseEnd signals an overload if l is the watched lease, and has outlasted its caller's deadline. q may be nil.
func (q *localQueue) onLeaseEnd(l *Lease, now driver.Instant) {
	if q == nil || q.watched == nil || q.watched.lease != l {
		return
	}
	if now >= q.watched.deadline {
		q.signalOverload(q.watched.since, q.watched.deadline, now)
	}
	q.watched = nil
}

// lateWaiters is a heap. Its first element is the heaviest waiter, and among those the one with the most time left.
type lateWaiters []*waiter

func (h lateWaiters) Len() int { return len(h) }

func (h lateWaiters) Less(i, j int) bool {
	a, b := h[i], h[j]
	if a.weight() != b.weight() {
		return a.weight() > b.weight()
	}
	return a.deadline > b.deadline
}

func (h lateWaiters) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *lateWaiters) Push(x any) {
	w := x.(*waiter)
	w.index = len(*h)
	*h = append(*h, w)
}

func (h *lateWaiters) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return w
}
