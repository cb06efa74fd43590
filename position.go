package pawl

import "github.com/pawl-lock/pawl/driver"

// position is a request that is queued in the backend. It passes from one contender of a local queue to the next, so
// that a process does not lose its position whenever a caller leaves.
type position struct {
	hold      *hold
	held      *driver.HeldError // the last response
	contended bool              // see waiter.contended
	pollAt    driver.Instant    // until then that response is current, unless a notification comes; 0: it is not
}

// vacate keeps the position of w, the contender, for the next one. dispatchLocked cleans it up if there is none.
func (q *localQueue) vacate(w *waiter) {
	q.vacated = position{hold: w.pending, held: w.held, contended: w.contended}
	if w.state == sleeping && !w.notified && q.outage == nil {
		q.vacated.pollAt = w.pollAt
	}
}

// inheritLocked makes w the contender, with the position that was just vacated. It returns false if there is no
// position that suits w.
//
// If the last response is current, w sleeps in place of its predecessor. A request would only get the same response, and
// w could not take a hand-off meanwhile.
func (c *core) inheritLocked(w *waiter) bool {
	q := w.q
	p := q.vacated
	if p.hold == nil || w.try || q.contender != nil || !p.hold.suits(w.t) {
		return false
	}
	q.vacated = position{}
	q.contender = w
	p.hold.waiter = w
	w.pending = p.hold
	w.held = p.held
	w.contended = p.contended
	w.keepsPosition = true
	if p.pollAt <= driver.Now() {
		c.startRequestLocked(w)
		return true
	}
	w.pollAt = p.pollAt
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
