package pawl

import (
	"cmp"
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/client/overload"
)

// This file has the local queue of a name, and chooses the next waiter. After every change, dispatchLocked takes
// waiters from localQueue.next, and advanceLocked decides whether each gets a lease, fails, sends a request or keeps
// waiting. A grant whose own caller has left passes to that same waiter: see heir.

// localQueue has the waiters and the holds that one client has for one name. It exists while there are any.
type localQueue struct {
	key       queueKey
	locks     waitList      // Lock calls that share one position in the backend's queue
	tries     waitList      // TryLock calls: they wait only for a response that is outstanding
	ordered   waitList      // Lock calls that each have their own position
	contender *waiter       // sends requests on behalf of locks and tries
	exclusive *hold         // keeps all other local waiters from sending requests until it is removed
	shared    *hold         // a read hold that new readers may join
	spares    []*hold       // permits that wait for the contender's response; see contenderInFlightWants
	outage    *outage       // nil while the backend responds
	vacated   position      // of a contender that has just finished; it lasts until the end of dispatchLocked
	slice     time.Duration // the default time slice, as of the last grant
	permits   int           // held or requested
	limit     int           // of a semaphore, as the backend last reported it; 0: unknown
	holds     int32
	probing   bool // a waiter of ordered is abandoned
	full      bool // of a semaphore: it had too few free permits when it last granted a request at once or refused one

	overload overload.Lock
	watched  *watchedLease // nil unless the lock was contended
	window   requestWindow
	busy     busyTimes
}

type queueKey struct {
	name string
	kind driver.Kind
}

// key returns the key of t's queue. Readers and writers share a queue; every other kind has its own.
func (t *target) key() queueKey {
	if t.kind == driver.Write {
		return queueKey{t.name, driver.Read}
	}
	return queueKey{t.name, t.kind}
}

func (c *core) queueLocked(k queueKey, now driver.Instant) *localQueue {
	q := c.queues[k]
	if q == nil {
		q = &localQueue{key: k, overload: c.overloads.Take(k, now)}
		c.queues[k] = q
	}
	return q
}

// queuesOfLocked returns the queues of a name, whatever kind of lock it is used as.
func (c *core) queuesOfLocked(name string) (qs []*localQueue) {
	for kind := driver.Exclusive; kind <= driver.Once; kind++ {
		if q := c.queues[queueKey{name, kind}]; q != nil {
			qs = append(qs, q)
		}
	}
	return qs
}

// empty reports whether q has neither waiters nor holds.
func (q *localQueue) empty() bool {
	return q.locks.head == nil && q.tries.head == nil && q.ordered.head == nil && q.holds == 0
}

// listOf returns the list that w belongs in.
func (q *localQueue) listOf(w *waiter) *waitList {
	switch {
	case w.ordered:
		return &q.ordered
	case w.try:
		return &q.tries
	}
	return &q.locks
}

// unlink removes w from its list.
func (q *localQueue) unlink(w *waiter) {
	q.listOf(w).remove(w)
	if w.abandoned {
		q.probing = false
	}
}

// next returns the waiter of list, which is locks or tries, that is served next among those in the state queued, or nil.
// That is the oldest one, unless it is late.
func (q *localQueue) next(list *waitList) *waiter {
	if list.head == nil || !q.overload.Possible() { // only in an overload does the order depend on the clock
		return list.firstQueued()
	}
	return list.nextAt(driver.Now())
}

// nextAt is localQueue.next for a caller that has read the clock.
func (l *waitList) nextAt(now driver.Instant) *waiter {
	w := l.firstQueued()
	if w == nil {
		return nil
	}
	return cmp.Or(w.substitute(now), w)
}

// enqueue adds w to the queue of its name and returns its state.
func (c *core) enqueue(w *waiter) waiterState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		w.err = lockerr.Wrap("lock", w.target.name, ErrClosed)
		return finished
	}

	w.since = driver.Now()
	q := c.queueLocked(w.target.key(), w.since)
	w.queue = q
	w.requestsSeen = q.window.requests
	q.listOf(w).push(w)

	c.handOffSparesLocked(q)
	switch {
	case w.ordered:
		c.startRequestLocked(w)
	case q.next(q.listOf(w)) == w:
		c.advanceLocked(w)
	}
	if w.try && w.state == queued && q.contenderSleepsTooLong() {
		q.contender.wake()
	}
	return w.state
}

// contenderSleepsTooLong reports whether the contender's backoff is too long for a TryLock that waits for its response.
func (q *localQueue) contenderSleepsTooLong() bool {
	o := q.contender
	return o != nil && o.state == sleeping && o.delay > maxTryBackoff
}

// wait lets w sleep and returns its next state.
func (c *core) wait(ctx context.Context, w *waiter) waiterState {
	w.sleep(ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	inherited := w.inherited
	w.inherited = false

	switch {
	case w.state == finished:
		return finished
	case c.closed:
		c.finishLocked(w, nil, lockerr.Wrap("lock", w.target.name, ErrClosed))
	case ctx.Err() != nil:
		c.endWaitLocked(ctx, w)
	case w.mustRestoreOrder():
		c.demoteLocked(w)
		c.dispatchLocked(w.queue)
		return w.state
	case inherited && !w.notified: // it was woken to set its timer
		w.chooseHandover()
		w.planSleep(w.refusal.pollAt.Until())
		return sleeping
	case w.state == sleeping:
		if now := driver.Now(); w.mustYield(now) {
			c.yieldLocked(w, now)
		} else {
			c.startRequestLocked(w)
		}
		return w.state
	default:
		return w.state
	}

	c.dispatchLocked(w.queue)
	return finished
}

// dispatchLocked wakes the waiters that can proceed, and deletes q if it is empty. It follows every change of q.
func (c *core) dispatchLocked(q *localQueue) {
	c.handOffSparesLocked(q)
	c.advanceListLocked(q, &q.locks)
	c.advanceListLocked(q, &q.tries)
	c.dropVacatedLocked(q)
	if q.empty() {
		delete(c.queues, q.key)
		c.overloads.Store(q.key, q.overload)
	}
}

// advanceListLocked moves on the waiters of list, which is q.locks or q.tries, until one has to wait.
func (c *core) advanceListLocked(q *localQueue, list *waitList) {
	for w := q.next(list); w != nil && c.advanceLocked(w); w = q.next(list) {
		w.wake()
	}
}

// advanceLocked moves on w, the next waiter of its list: it gets a lease on a hold of this client, fails as a
// TryLock of a held lock, or starts a request. advanceLocked returns false if w has to wait.
func (c *core) advanceLocked(w *waiter) bool {
	switch {
	case c.closed:
		return false
	case c.reuseHoldLocked(w), w.try && c.failIfHeldLocked(w):
		return true
	case w.queue.isExcludedTry(w):
		c.finishLocked(w, nil, &HeldError{Name: w.target.name, Waiters: -1, Here: w.queue.holds > 0, full: w.fullText()})
		return true
	case !w.queue.mayRequest(w):
		return false
	case c.inheritLocked(w):
		return true
	}
	c.startRequestLocked(w)
	return true
}

// reuseHoldLocked gives w a lease on a lingering hold or on a shared read hold, if no waiter is ahead of w. A lingering
// hold that does not suit w becomes w's to release before its request.
func (c *core) reuseHoldLocked(w *waiter) bool {
	q := w.queue
	h := q.exclusive
	if h == nil && w.target.kind == driver.Read {
		h = q.shared
	}
	if h == nil || q.contender != nil || !h.acceptsLease() {
		return false
	}
	if now := driver.Now(); h.suits(w.target) && h.mayHandOff(now) {
		c.handOffLocked(h, w, now)
		return true
	}
	if h.state == lingering {
		c.deactivateLocked(h, releasing)
		q.remove(h)
		w.cleanup = c.trackCleanupLocked(h)
	}
	return false
}

// mayRequest reports whether w may send a request. Beside the contender, that needs a shared kind of lock and a reason
// to expect a grant.
func (q *localQueue) mayRequest(w *waiter) bool {
	t := w.target
	switch {
	case q.exclusive != nil:
		return false
	case q.contender == nil:
		return true
	case !q.expectsGrantBesideContender(t):
		return false
	case q.mayBypassWindow(w):
		return true
	case q.window.full():
		return false
	case t.kind == driver.Read: // a reader that can join the contender's hold waits for it
		canJoin := t.client.opts.readersShare() && t.equivalent(q.contender.target)
		return q.shared != nil && !canJoin
	}
	return q.hasRoomFor(t)
}

// expectsGrantBesideContender reports whether the backend could grant both t and the contender's request. After a
// refusal or a failure, a further request would only get the same response.
func (q *localQueue) expectsGrantBesideContender(t *target) bool {
	compatible := t.kind.Shared() && q.contender.target.kind == t.kind
	return compatible && !q.window.refused && q.outage == nil
}

// mayBypassWindow reports whether w may send a request even if the window is full. Lock calls may keep it full for
// ever, so overtaken TryLock calls get half a window of their own.
func (q *localQueue) mayBypassWindow(w *waiter) bool {
	return q.isOvertakenTry(w) && !q.conflictsWithContender(w) && q.window.hasRoomForTry()
}

// hasRoomFor reports whether the permits of t fit beside those that this client holds or requests.
func (q *localQueue) hasRoomFor(t *target) bool {
	return t.permits <= cmp.Or(q.limit, t.limit)-q.permits
}

// isOvertakenTry reports whether w is a TryLock, and a Lock has become the contender since w arrived. Lock calls are
// served first, so a steady stream of them would keep w from ever sending a request.
func (q *localQueue) isOvertakenTry(w *waiter) bool {
	o := q.contender
	return w.try && o != nil && !o.try && w.requestsSeen < o.requestsSeen
}

// conflictsWithContender reports whether a request of w must not race with that of the contender: w is a writer and the
// contender a reader, or w could take permits that a heavier contender needs.
func (q *localQueue) conflictsWithContender(w *waiter) bool {
	o := q.contender
	if w.target.kind == driver.Permits {
		return w.weight() < o.weight() && !q.hasRoomFor(w.target)
	}
	return w.target.kind == driver.Write && o.target.kind == driver.Read
}

// isExcludedTry reports whether w is an overtaken TryLock that may send no request, and the lock has had a holder since
// w arrived. So the lock is busy, and the backend responds.
func (q *localQueue) isExcludedTry(w *waiter) bool {
	if !q.isOvertakenTry(w) || !q.conflictsWithContender(w) || q.outage != nil {
		return false
	}
	localReader := q.shared != nil && q.shared.state == active
	return localReader || q.busy.lastHeld > w.since
}

// startRequestLocked makes w send a request.
func (c *core) startRequestLocked(w *waiter) {
	q := w.queue
	if q.contender == nil && !w.ordered {
		q.contender = w
	}
	w.keepsPosition = !w.try && (w.ordered || q.contender == w)
	w.notified = false
	w.refusal.setStale()
	w.servesQueue = q.needsResponseTo(w)
	w.span = q.span(w)
	// Check before sending: the cleanup may finish while the request is in flight.
	w.behindCleanup = w.try && c.cleanups.pendingBefore(w.target.name, w.since)
	c.setStateLocked(w, requesting)
	w.requestsSeen = q.window.requests
}

// needsResponseTo reports whether the response to w's request is of use to other Lock calls.
func (q *localQueue) needsResponseTo(w *waiter) bool {
	if w.ordered {
		return !w.refusal.exists() && q.ordered.hasOther(w)
	}
	return !w.try && q.hasOtherLock(w)
}

// hasOtherLock reports whether q.locks has another waiter than w.
func (q *localQueue) hasOtherLock(w *waiter) bool { return q.locks.hasOther(w) }

// span returns how many fencing tokens w reserves: more than one only if a hand-off may follow.
func (q *localQueue) span(w *waiter) int {
	o, k := &w.target.client.opts, w.target.kind
	switch {
	case o.NoKeepalive, o.MinHold > 0, k == driver.Read, k == driver.Once, strictlyOrdered(k):
		return 1
	case q.hasOtherLock(w), o.Linger > 0 && !k.Shared():
		return o.Span
	case q.expectsMoreCallers(w):
		return min(o.Span, shortSpan)
	}
	return 1
}

// finishLocked ends the wait of w with a lease or an error. Its position in the backend's queue passes to the next
// contender if that wants the same, and is cleaned up otherwise.
func (c *core) finishLocked(w *waiter, l *Lease, err error) {
	q := w.queue
	w.lease, w.err = l, err
	q.unlink(w)
	q.onFinish(w, l)
	if w.cleanup != nil {
		w.cleanup.hold.waiter = nil
		c.startCleanupLocked(w.cleanup)
	}
	if h := w.pending; h != nil {
		h.waiter = nil
		inheritable := q.contender == w && h.place != nil
		if inheritable && !c.closed { // Close must count the cleanup before w is finished
			q.vacate(w)
		} else {
			c.cleanUpLocked(h)
		}
	}
	if q.contender == w {
		q.contender = nil
	}
	c.setStateLocked(w, finished)
}

// shareErrorLocked gives the error of w to all waiters in list that want the same and arrived before w sent its
// request. They would only get the same response one after another.
func (c *core) shareErrorLocked(list *waitList, w *waiter, err error) {
	for o := list.head; o != nil; {
		next := o.next
		if o.state == queued && o.requestsSeen < w.requestsSeen && o.target.equivalent(w.target) {
			c.finishLocked(o, nil, err)
			o.wake()
		}
		o = next
	}
}

// setStateLocked changes the state of w and the counters of its queue.
func (c *core) setStateLocked(w *waiter, s waiterState) {
	q := w.queue
	if w.state == sleeping && w.refusal.exists() && q.outage == nil {
		q.busy.observeRefusal(w.refusal) // it would have been notified of a release
	}
	if w.state == requesting {
		q.window.end(w.try)
		q.permits -= w.target.permits
		if c.closed {
			c.tasks.Add(-1) // see closeQueuesLocked
		}
	}
	w.state = s
	if s == requesting {
		q.window.begin(w.try)
		q.permits += w.target.permits
	}
}

// add records that the backend has granted h.
func (q *localQueue) add(h *hold) {
	h.queue = q
	q.holds++
	q.permits += h.Permits
	switch h.Kind {
	case driver.Exclusive, driver.Write, driver.Once, driver.Leader:
		q.exclusive = h
	case driver.Read:
		q.shared = h
	}
}

// remove undoes add.
func (q *localQueue) remove(h *hold) {
	h.queue = nil
	q.holds--
	q.permits -= h.Permits
	if q.exclusive == h {
		q.exclusive = nil
	}
	if q.shared == h {
		q.shared = nil
	}
}

// unblockQueueLocked removes h from its queue, if it is in one, so that the next waiter may send a request.
func (c *core) unblockQueueLocked(h *hold) {
	if q := h.queue; q != nil {
		q.remove(h)
		c.dispatchLocked(q)
	}
}

// holdsExclusively reports whether this client has a valid exclusive lease on t. It reads the clock, because the timer
// that ends the lease may not have run yet.
func (c *core) holdsExclusively(t *target) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queues[t.key()]
	if q == nil || q.exclusive == nil {
		return false
	}
	return q.exclusive.state == active && driver.Now() < q.exclusive.deadline
}

// addLocalWaiters adds to i the waiters of this client that the backend has not counted.
func (c *core) addLocalWaiters(i *Info) {
	counted, listed := i.Waiters >= 0, len(i.Line) == i.Waiters
	add := func(list *waitList) {
		for w := list.head; w != nil; w = w.next {
			if counted && w.keepsPosition {
				continue
			}
			i.Waiters = max(i.Waiters, 0) + 1
			if o := &w.target.client.opts; listed && len(i.Line) < driver.MaxLine {
				i.Line = append(i.Line, Holder{Label: o.Holder, Host: c.host, Note: o.Note, PID: pid,
					Since: time.Now().Add(w.since.Until())})
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, q := range c.queuesOfLocked(i.Name) {
		add(&q.locks)
		add(&q.ordered)
	}
}
