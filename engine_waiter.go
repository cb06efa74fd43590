package pawl

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has the waiter, which is one call of Lock or TryLock: its states, its lists, and its position in the
// backend's queue.

// waiterState says what the goroutine of a waiter does next. See target.contend for the loop.
//
//	              may send                         granted, rejected, a TryLock is refused,
//	queued ---------------------> requesting ----- or the retry period has ended ---------> finished
//	 | ^                           |  |  ^
//	 | +--- refused beside the ----+  |  | notified, or its
//	 |      contender                 |  | delay has passed
//	 |                     refused or |  |
//	 |                     failed     v  |
//	 +--- inherits a position ----> sleeping --- yields it to a local waiter, or is fair and late ---> queued
//
// A waiter that is queued or sleeping is also finished by a hand-off, by the end of its context and by Close. One that
// is queued may get the error of the contender, too. Nothing but handleOutcome ends the state requesting, so no
// response is ever dropped. setStateLocked makes every transition.
type waiterState uint8

const (
	queued     waiterState = iota // sleeps behind other local waiters
	requesting                    // sends a request; only the response ends this state
	sleeping                      // sleeps until the next request is due; a hand-off may end that
	finished                      // has its lease or its error, and is in no queue
)

// waiter is one goroutine inside Lock or TryLock.
type waiter struct {
	target  *target
	try     bool
	ordered bool // has its own position in the backend's queue: it waits for a fair lock or an election
	wakeup  chan struct{}

	// Guarded by core.mu.
	queue        *localQueue
	next, prev   *waiter
	state        waiterState
	requestsSeen int32          // queue.window.requests when it arrived or last sent a request
	since        driver.Instant // when it arrived
	deadline     driver.Instant // of the wait of a Lock, with Options.Wait; 0 if there is none, and for a TryLock
	caller       caller         // zero for a TryLock
	abandoned    bool           // its caller has left while its request is in flight
	notified     bool           // the backend has reported a change since its last request was sent
	inherited    bool           // it has inherited a position, and has not woken since
	yielded      bool           // it was late, and has left the backend's queue or joined its end
	handover     time.Duration  // what it allows for a handover; 0 until it has slept in that queue
	refusal      refusal
	lease        *Lease
	err          error

	// Owned by its goroutine while it is requesting.
	pending       *hold          // what it requests; between requests, its position in the backend's queue
	cleanup       *cleanup       // what it must remove from the backend before its next request
	sent          driver.Instant // when it last sent a request
	span          int            // how many fencing tokens to reserve
	keepsPosition bool           // if the lock is held, its request stays in the backend's queue
	servesQueue   bool           // other Lock calls need the response to its request
	behindCleanup bool           // a cleanup of its name, older than itself, was pending when it sent the request
	delay         time.Duration  // how long to sleep; 0: until it is woken
	retries       retryState
}

func (c *core) newWaiter(t *target, mode acquireMode) *waiter {
	w, _ := c.waiters.Get().(*waiter)
	if w == nil {
		w = &waiter{wakeup: make(chan struct{}, 1)}
	}
	w.target = t
	w.try = mode == modeTry
	w.ordered = mode == modeWait && strictlyOrdered(t.kind)
	return w
}

// freeWaiter recycles w. It is in no queue any more, so nobody wakes it. An abandoned waiter is still in use.
func (c *core) freeWaiter(w *waiter) {
	if w.abandoned {
		return
	}
	select {
	case <-w.wakeup:
	default:
	}
	*w = waiter{wakeup: w.wakeup}
	c.waiters.Put(w)
}

// strictlyOrdered reports whether every waiter for a lock of this kind has its own position in the backend's queue.
func strictlyOrdered(k driver.Kind) bool { return k == driver.Fair || k == driver.Leader }

func (w *waiter) wake() { task.Wake(w.wakeup) }

// sleep blocks until w is woken, its delay has passed or ctx ends.
func (w *waiter) sleep(ctx context.Context) {
	if w.delay == 0 && ctx.Done() == nil {
		<-w.wakeup // twice as fast as the select below
		return
	}
	var due <-chan time.Time
	if w.delay > 0 {
		t := time.NewTimer(w.delay)
		defer t.Stop()
		due = t.C
	}
	select {
	case <-w.wakeup:
	case <-due:
	case <-ctx.Done():
	}
}

// detachPendingLocked separates w from its request and returns that. Notifications about it no longer wake w.
func (w *waiter) detachPendingLocked() *hold {
	h := w.pending
	if h != nil {
		h.waiter = nil
		w.pending = nil
	}
	return h
}

// waitList is a list of waiters in order of arrival.
type waitList struct{ head, tail *waiter }

// firstQueued returns the first waiter in the state queued. Only waiters with a request are ahead of it.
func (l *waitList) firstQueued() *waiter {
	w := l.head
	for w != nil && w.state != queued {
		w = w.next
	}
	return w
}

// hasOther reports whether l has another waiter than w.
func (l *waitList) hasOther(w *waiter) bool { return l.head != nil && (l.head != w || w.next != nil) }

// hasCaller reports whether l has a waiter that is not abandoned.
func (l *waitList) hasCaller() bool {
	w := l.head
	for w != nil && w.abandoned {
		w = w.next
	}
	return w != nil
}

func (l *waitList) push(w *waiter) {
	w.prev = l.tail
	if w.prev == nil {
		l.head = w
	} else {
		w.prev.next = w
	}
	l.tail = w
}

func (l *waitList) remove(w *waiter) {
	if w.prev == nil {
		l.head = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		l.tail = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.next, w.prev = nil, nil
}

// refusal is the backend's last response to a waiter, if that was "held". The zero value means that there is none.
type refusal struct {
	held        *driver.HeldError
	contended   bool           // held names no holder: the request has only lost conflicts
	permitsFree bool           // the semaphore has room: the request only waits for those ahead of it
	ahead       int32          // the most waiters that a response has counted ahead of this position
	took        time.Duration  // from the request to this response
	pollAt      driver.Instant // until then it is current, unless a notification comes; 0: it is not
}

func (r *refusal) exists() bool { return r.held != nil }

// record stores err, which matches ErrHeld and is the response to a request of the time sent.
func (r *refusal) record(err error, sent driver.Instant) {
	r.took = driver.Now().Sub(sent)
	r.held, _ = errors.AsType[*driver.HeldError](err)
	if r.held == nil {
		r.held = &driver.HeldError{Ahead: -1}
	}
	r.ahead = max(r.ahead, int32(r.held.Ahead))
	r.contended = errors.Is(err, driverkit.ErrContended)
	r.permitsFree = errors.Is(err, driverkit.ErrPermitsFree)
}

// schedulePoll makes r current until the next poll, and returns the time until then.
func (r *refusal) schedulePoll() time.Duration {
	delay := pollDelay(r.held)
	r.pollAt = driver.Now().Add(delay)
	return delay
}

// current reports whether a request would be expected to get the same response.
func (r *refusal) current() bool { return driver.Now() < r.pollAt }

// setStale records that the lock may have changed. r still names its last known holder.
func (r *refusal) setStale() { r.pollAt = 0 }

func (r *refusal) forget() { *r = refusal{} }

// pollDelay returns how long a waiter sleeps if no notification comes: until the holder expires, at most maxPoll.
func pollDelay(e *driver.HeldError) time.Duration {
	switch {
	case e.Again > 0:
		return max(e.Again, time.Millisecond)
	case e.Remaining > 0 && e.Remaining < maxPoll:
		return e.Remaining + time.Millisecond + rand.N(10*time.Millisecond)
	}
	return maxPoll - rand.N(maxPoll/4)
}

// position is a request that is queued in the backend. It passes from one contender of a local queue to the next, so
// that a process does not lose its position whenever a caller leaves.
type position struct {
	hold    *hold
	refusal refusal
}

// vacate keeps the position of w, the contender, for the next one. dispatchLocked cleans it up if there is none.
func (q *localQueue) vacate(w *waiter) {
	q.vacated = position{hold: w.pending, refusal: w.refusal}
	unchanged := w.state == sleeping && !w.notified && q.outage == nil // an outage may lose notifications
	if !unchanged {
		q.vacated.refusal.setStale()
	}
}

// inheritLocked makes w the contender, with the position that was just vacated. It returns false if there is no
// position that suits w.
//
// If the last response is current, w sleeps in place of its predecessor. A request would only get the same response, and
// w could not take a hand-off meanwhile.
func (c *core) inheritLocked(w *waiter) bool {
	q := w.queue
	p := q.vacated
	if p.hold == nil || w.try || q.contender != nil || !p.hold.suits(w.target) {
		return false
	}
	q.vacated = position{}
	q.contender = w
	p.hold.waiter = w
	w.pending = p.hold
	w.refusal = p.refusal
	w.keepsPosition = true
	if !w.refusal.current() {
		c.startRequestLocked(w)
		return true
	}
	w.inherited = true
	w.notified = false
	c.setStateLocked(w, sleeping)
	return true
}

// dropVacatedLocked cleans up a position that no waiter has inherited.
func (c *core) dropVacatedLocked(q *localQueue) {
	if h := q.vacated.hold; h != nil {
		q.vacated = position{}
		c.cleanUpLocked(h)
	}
}

// yieldLocked passes the position of w, which is late, to its substitute. If there is none, w goes to the end of the
// backend's queue. A fair waiter must not be served after those that came later, so it only waits for its deadline.
func (c *core) yieldLocked(w *waiter, now driver.Instant) {
	q := w.queue
	if next := w.heirOfPosition(now); next != nil {
		c.demoteLocked(w)
		c.inheritLocked(next)
		next.wake()
		c.dispatchLocked(q)
		return
	}
	w.yielded = true
	q.overload.OnLostPosition(w.asWait(), now)
	c.cleanUpLocked(w.detachPendingLocked())
	if w.ordered {
		c.returnToQueueLocked(w)
	} else {
		c.startRequestLocked(w)
	}
}

// contenderIsOutOfOrder reports whether an older waiter for a semaphore has returned to q, because the backend has refused
// the request that it had in flight when the contender was chosen.
func (q *localQueue) contenderIsOutOfOrder(now driver.Instant) bool {
	if q.key.kind != driver.Permits || q.contender == nil || q.contender.try {
		return false
	}
	for w := q.locks.head; w != q.contender; w = w.next {
		if w.state == queued {
			return w.refusal.exists() && !w.late(now)
		}
	}
	return false
}

// mustRestoreOrder reports whether w sleeps at a position that belongs to an older waiter.
func (w *waiter) mustRestoreOrder() bool {
	q := w.queue
	hasPosition := q.contender == w && w.state == sleeping && w.pending != nil
	return hasPosition && q.outage == nil && q.contenderIsOutOfOrder(driver.Now())
}

// demoteLocked returns w, the contender, to the local queue, and keeps its position for the next one.
func (c *core) demoteLocked(w *waiter) {
	w.queue.vacate(w)
	w.queue.contender = nil
	c.returnToQueueLocked(w)
	w.refusal.forget()
}

// returnToQueueLocked makes w sleep without a position in the backend's queue.
func (c *core) returnToQueueLocked(w *waiter) {
	w.detachPendingLocked()
	w.keepsPosition = false
	w.delay = 0
	c.setStateLocked(w, queued)
}
