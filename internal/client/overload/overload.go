// Package overload decides which waiters of an overloaded lock are late. It reads no clock and knows no queue: the client
// reports how each wait and each watched lease has ended, and asks [Lock.LateAt].
//
// If callers arrive faster than a lock serves them, the oldest waiter is always about to leave, so order of arrival
// gives the lock only to callers that cannot use it. Therefore that order holds until the lock has reached a caller too
// late. From then on, a waiter that is about to leave is late, and yields its position.
//
// The lock has reached a caller too late if the caller left during its work and had waited for longer than it worked,
// if it left just before its grant, or if the handovers ahead of it alone took longer than it stayed. Each client
// learns that from its own calls.
//
// A waiter is about to leave if it has less time left than the work and a handover need. Its time ends at its deadline,
// or when it has stayed as long as the last cancelled caller that the lock reached too late. The latter is a guess. A
// waiter that outlasts it is served in order again. If it was overtaken until then, its stay is not the next guess, or
// the guess would grow without a bound. So a waiter that stays is never starved.
//
// A late waiter yields to the newest local waiter of the same weight, which has the most time left. Readers, writers
// and heavy requests thus keep their shares. If there is none, it goes to the end of the backend's queue, once. Each
// such loss lowers the estimate of the work, so a queue that is long but keeps up soon serves the client again.
//
// A fair waiter cannot be served after later ones, so one that yields leaves the queue for good. That needs better
// reasons: only its deadline makes it late, and only several waiters ahead show an overload, never a slow holder.
// A candidate of an election is never late.
//
// # An example
//
// Callers have no deadline, and are cancelled after 1 s. Their work takes 100 ms, and they allow 10 ms for a handover.
//
//  1. A caller gets the lock after 950 ms, and is cancelled 50 ms later. The lock has reached it too late: expectedStay
//     becomes 1 s, needed becomes 440 ms (maxNeeded of that stay), and tooLate is set. Had the lease before it been used,
//     this one cancellation would have counted as chance.
//  2. A waiter is now late after 560 ms, and yields to a newer one.
//  3. That one finishes its work. used is set, tooLate is cleared, and work becomes 100 ms. needed moves halfway to
//     150 ms (workMargin times the work), so it becomes 295 ms. The next waiter is late after 1 s - 295 ms - 10 ms.
//  4. A waiter that is still there after 1.25 s (outlastFactor times expectedStay) is served in order again.
//  5. If the lock reaches nobody too late for 64 s (rememberedStays), the estimate expires, and no waiter is late.
//
// # Limits
//
//   - The policy starts slowly among many processes, since each learns of an overload only from its own calls. With dozens
//     of replicas, nobody is served for a few seconds: docs/reference/benchmarks.md has the figures. Waiters could yield
//     before there is evidence, but that would fail callers behind a queue that barely keeps up.
//   - If callers are cancelled at random times, the expected stay is a poor guess. A waiter may then yield needlessly, and
//     a few calls fail that order of arrival would have served.
//   - A program looks like a caller that has left if it cancels the context of a Lock more than 1 ms after the call, but
//     before Unlock. Its waiters may then be reordered, and wait up to three times as long.
//   - A client remembers the overload of at most 4,096 names: see [Memory].
//   - A fair lock shows an overload only to a caller that had at least two waiters ahead of it. A fair waiter is then
//     assumed to need 44 % of that caller's stay, until later leases correct the estimate. So a fair waiter may leave
//     although it had enough time.
//   - A fair waiter yields only on a backend that reports driver.HeldError.Ahead. All of pawl's backends with fair locks do.
package overload

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
)

const (
	// maxNeeded is the part of its time for which a waiter can be late. It is less than half: a waiter that went to the
	// end of the queue at half of its time would be first again just as it leaves.
	maxNeeded = 0.44

	workMargin    = 1.5  // a caller needs this multiple of the estimated work
	workDecay     = 0.94 // what remains of that estimate after a shorter lease or a lost position
	outlastFactor = 1.25 // a waiter that stays for this multiple of the expected stay has outlasted it
	maxOverrun    = 0.06 // work that passes its deadline by more than this part of its time was not ended by it

	rememberedStays = 64                         // an overload is remembered for this many times the stay of a caller
	maxMemory       = 100 * 365 * 24 * time.Hour // and for at most this long, so that no sum overflows
)

// Wait is one call of Lock that can end without a lease.
type Wait struct {
	Since       driver.Instant
	Deadline    driver.Instant // 0: none
	Cancellable bool
	Fair        bool
	Ahead       int           // the most waiters that the backend has counted ahead of it; 0: unknown
	RoundTrip   time.Duration // of its last request
	Handover    time.Duration // what it allows for a handover
}

// timeAhead estimates how long the lock takes to pass through the waiters ahead, if each needs a lease of the given
// length and two round trips.
func (w Wait) timeAhead(lease time.Duration) time.Duration {
	return time.Duration(w.Ahead) * (lease + 2*w.RoundTrip)
}

// Lease is a lease on a contended lock, as it ends. The Deadline of its Wait is that of the caller's context.
type Lease struct {
	Wait
	Acquired   driver.Instant
	CallerLeft bool // its context has ended
	CoversWork bool // that context is known to be meant for the work too, and not only for the wait
	Brief      bool // the lease has ended too soon to know that
	OthersLeft bool // a waiter has left during the lease
}

// cameTooLate reports whether l was mostly waited for and has outlasted its caller. If the work goes on long after a
// deadline while no waiter leaves, the deadline was only meant for the wait and the queue keeps up.
func (l Lease) cameTooLate(now driver.Instant) bool {
	waited, worked := l.Acquired.Sub(l.Since), now.Sub(l.Acquired)
	if waited <= worked {
		return false
	}
	if !reached(l.Deadline, now) {
		return l.CoversWork && l.CallerLeft
	}
	cutShort := now.Sub(l.Deadline) <= scale(l.Deadline.Sub(l.Since), maxOverrun)
	return (l.CoversWork || l.Brief) && (cutShort || l.OthersLeft)
}

// waitedForQueue reports whether the waiters ahead explain most of the wait for l, if their leases were as long. A single
// one is no queue: it may have become the holder at once, and then l has waited for one slow holder.
func (l Lease) waitedForQueue(now driver.Instant) bool {
	return l.Ahead > 1 && 2*l.timeAhead(now.Sub(l.Acquired)) > l.Acquired.Sub(l.Since)
}

// estimate is what a client knows about a lock that has reached a caller too late.
type estimate struct {
	expectedStay time.Duration // a guess of how long callers stay before they are cancelled; 0: unknown
	needed       time.Duration // the time that a caller needs once it has the lock
	work         time.Duration // the longest recent lease; 0: unknown
	expires      driver.Instant
	tooLate      bool // no lease has been used since the lock last came too late
}

// outlasted reports whether a waiter that has stayed for d has outlasted the expected stay, or there is none.
func (e *estimate) outlasted(d time.Duration) bool { return d >= scale(e.expectedStay, outlastFactor) }

// observe records a lease of the given length, and moves e.needed halfway to what the work needs.
func (e *estimate) observe(lease time.Duration) {
	e.work = max(lease, scale(e.work, workDecay))
	e.needed = (e.needed + scale(e.work, workMargin)) / 2
}

func (e *estimate) extend(stayed time.Duration, now driver.Instant) {
	e.expires = max(e.expires, now.Add(rememberedStays*min(stayed, maxMemory/rememberedStays)))
}

// leavesAt returns when w is expected to leave, or 0.
func (e *estimate) leavesAt(w Wait, now driver.Instant) driver.Instant {
	if w.Fair || !w.Cancellable || e.outlasted(now.Sub(w.Since)) {
		return w.Deadline
	}
	cancelledAt := w.Since.Add(e.expectedStay)
	if reached(w.Deadline, cancelledAt) {
		return w.Deadline
	}
	return cancelledAt
}

// Lock is what a local queue knows about the overload of its lock. The zero value knows of none. A Lock is not safe for
// concurrent use.
type Lock struct {
	estimate     *estimate      // nil unless the lock has reached a caller too late
	newestServed driver.Instant // the latest arrival of a waiter that has got a lease
	used         bool           // the last watched lease ended before its caller's context
}

// Possible reports whether any waiter can be late.
func (l *Lock) Possible() bool { return l.estimate != nil }

// LateAt returns when w is late, or 0 if that is not expected.
func (l *Lock) LateAt(w Wait, now driver.Instant) driver.Instant {
	e := l.estimate
	if e == nil || now >= e.expires {
		return 0
	}
	end := e.leavesAt(w, now)
	if end == 0 {
		return 0
	}
	at := end.Add(-min(e.needed+w.Handover, scale(end.Sub(w.Since), maxNeeded)))
	if w.Fair && w.timeAhead(e.needed) < at.Sub(w.Since) {
		return 0
	}
	return at
}

// OnLeave learns from w, whose caller has left without a lease. If waiters leave the backend's queue faster than it can
// hand the lock over, there is no lease to learn from.
func (l *Lock) OnLeave(w Wait, now driver.Instant) {
	if w.timeAhead(0) > now.Sub(w.Since) {
		l.record(w, now)
	}
}

// OnGrantTooLate learns from w, whose caller has left just before its grant. If such grants cannot pass to other waiters,
// as with MinHold, there is no lease to learn from either.
func (l *Lock) OnGrantTooLate(w Wait, now driver.Instant) {
	if !w.Fair {
		l.onTooLate(w, 0, now)
	}
}

// OnServed records that a waiter with the given time of arrival has got a lease. It need not be one that can leave.
func (l *Lock) OnServed(since driver.Instant) { l.newestServed = max(l.newestServed, since) }

// OnFinish learns from w, which has ended with a lease or an error. It reports whether a wrong expected stay has
// prolonged that wait. The lease then says nothing about how long callers stay, and must not be passed to OnLeaseEnd.
func (l *Lock) OnFinish(w Wait, now driver.Instant) (prolonged bool) {
	e := l.estimate
	if e == nil || e.expectedStay == 0 || !w.Cancellable || !e.outlasted(now.Sub(w.Since)) {
		return false
	}
	overtaken := w.Since < l.newestServed
	if !overtaken { // Even in order of arrival, waiters stay for longer than expected.
		e.expectedStay = 0
	}
	return overtaken
}

// OnLostPosition learns from w, which was late and has left the backend's queue. The estimates fall, because no lease
// would come to correct them if they were too high.
func (l *Lock) OnLostPosition(w Wait, now driver.Instant) {
	e, stayed := l.estimate, now.Sub(w.Since)
	e.work = min(e.work, stayed)
	e.observe(0)
	e.extend(stayed, now)
}

// OnLeaseEnd learns from a lease that ends now.
func (l *Lock) OnLeaseEnd(lease Lease, now driver.Instant) {
	worked := now.Sub(lease.Acquired)
	switch {
	case !lease.cameTooLate(now):
		l.used = !lease.CallerLeft
		if e := l.estimate; e != nil {
			e.observe(worked)
			e.tooLate = false
		}
	case !lease.Fair || lease.waitedForQueue(now):
		l.onTooLate(lease.Wait, worked, now)
	}
}

// onTooLate records that the caller of w has just left, after it had worked for the given time. One cancellation after a
// lease that was used is chance, and says nothing about other callers.
func (l *Lock) onTooLate(w Wait, worked time.Duration, now driver.Instant) {
	byChance := l.used && !reached(w.Deadline, now)
	l.used = false
	if byChance {
		return
	}
	l.record(w, now)
	e := l.estimate
	e.needed = scale(now.Sub(w.Since), maxNeeded)
	if e.tooLate { // a single lease says nothing about the usual work: it may have hung
		e.work = max(e.work, worked)
	}
	e.tooLate = true
}

// record notes that the lock has reached the caller of w too late. That caller has just left.
func (l *Lock) record(w Wait, now driver.Instant) {
	if l.estimate == nil || now >= l.estimate.expires {
		l.estimate = &estimate{}
	}
	l.estimate.extend(now.Sub(w.Since), now)
	if !reached(w.Deadline, now) {
		l.estimate.expectedStay = now.Sub(w.Since)
	}
}

func scale(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }

// reached reports whether at is set and has come.
func reached(at, now driver.Instant) bool { return at != 0 && now >= at }
