package pawl

import (
	"cmp"
	"math"
	"strconv"

	"github.com/pawl-lock/pawl/driver"
)

// This file has the hold and its states: how it is requested, granted and lost, and which leases use it.

// hold is one entry in the backend, from before it is requested until nothing of it can be left there. Several leases
// can use one hold: one after another by hand-off, side by side as readers, or nested by re-entry.
//
// A process may have 100,000 holds: keep a hold within 224 bytes, and a Lease within 96.
type hold struct {
	driver.Hold // Token is the first of the reserved fencing tokens
	client      *Client
	limit       int          // of a semaphore
	place       driver.Place // nil once the hold is granted, unless it is inDoubt

	// Guarded by core.mu.
	state        holdState
	wanted       bool        // another client waits for the lock, so the hold must not linger
	revokedEarly bool        // the backend reported its loss before the response that granted it
	inDoubt      bool        // an earlier request for it had an unknown outcome, and may still arrive
	minHold      bool        // MinHold applies to its release
	released     bool        // the backend has confirmed its release; owned by the goroutine that releases it
	handOffs     int16       // how many more leases may follow without a request
	index        int32       // in holdTimers
	wasFull      bool        // localQueue.full at its grant
	waiter       *waiter     // who requests it; notifications wake that waiter
	queue        *localQueue // nil if it is in none
	leases       *Lease      // an unordered list
	lastToken    int64
	start        driver.Instant // when it was granted
	deadline     driver.Instant // when its leases are lost, unless it is renewed
	renewAt      driver.Instant // 0: never
	endAt        driver.Instant // the end of MaxHold or of Linger; 0: none
	due          driver.Instant // the earliest of those three
	renewing     chan struct{}  // closed when the renewal in flight ends; nil if there is none
	renewErr     error          // of the last renewal
	loss         *loss
	result       *storedResult // what its release stores
}

// holdState is the stage of a hold. Active and lingering holds are in holdTimers, which renews them.
//
//	                               +--+ hand-off, or a reader joins
//	                               v  |
//	requested ------ grant -----> active ---- Unlock: Linger, or set aside ----> lingering
//	    |                          | | ^                                          | | |
//	    |                          | | +-------------- next lease ----------------+ | |
//	    |                          | +--- last Unlock ---> releasing <--- unused ---+ |
//	    |                          +----- loss ----------> lost <-------- loss -------+
//	    +-- refused, withdrawn, or granted after its caller has left
//
// "Unused" means that Linger or the time slice has ended, or that the lock is wanted by another client, by a caller with
// other options, or by Close. "Loss" is any [Reason].
//
// A hold that never becomes active keeps the state requested, also while a cleanup removes it. The states releasing and
// lost are final. A lost hold is still released when its last lease is unlocked, unless the backend has revoked it.
type holdState uint8

const (
	requested holdState = iota // a request, or a position in the backend's queue
	active                     // leases use it
	lingering                  // it waits for the next lease; see Options.Linger and setAsideLocked
	releasing                  // it is being released
	lost                       // its leases ended without a release
)

// loss says why and when a hold was lost.
type loss struct {
	err *LostError
	at  driver.Instant
}

// newHold returns the hold that w is about to request.
func (c *core) newHold(w *waiter) *hold {
	t := w.target
	var buf [64]byte
	id := strconv.AppendInt(append(append(buf[:0], c.id...), ':'), c.seq.Add(1), 10)
	return &hold{client: t.client, waiter: w, limit: t.limit,
		Hold: driver.Hold{Kind: t.kind, Name: t.name, Permits: t.permits, TTL: t.client.opts.TTL, ID: string(id)}}
}

// request returns the driver's request for h, without Wait and Deadline.
func (h *hold) request(t *target) driver.Request {
	o := &h.client.opts
	return driver.Request{Hold: h.Hold, Limit: h.limit, Value: t.value, Notify: h.notify,
		Who: driver.Holder{Label: o.Holder, Host: h.client.host, Note: o.Note, PID: pid}}
}

// accept records what the backend granted. It returns false if the deadline has already passed.
func (h *hold) accept(g driver.Grant) bool {
	if !h.inDoubt {
		h.place = nil
	}
	h.limit = cmp.Or(g.Limit, h.limit)
	h.TTL = cmp.Or(g.TTL, h.TTL)
	h.Token = g.Token
	h.lastToken = g.Token
	o := &h.client.opts
	h.deadline = g.Sent.Add(o.validity(h.TTL))
	switch {
	case h.Kind != driver.Read:
		if g.Token != 0 { // a hand-off needs a new token
			h.handOffs = int16(min(max(g.Span, 1), maxSpan) - 1)
		}
	case o.readersShare():
		h.handOffs = math.MaxInt16
	}
	if !o.NoKeepalive {
		h.renewAt = h.client.timers.renewalTime(g.Sent, h.TTL)
	}
	h.start = driver.Now()
	return h.start < h.deadline
}

// activateLocked adds a granted hold to q and to the timers, and returns its first lease.
func (c *core) activateLocked(h *hold, q *localQueue) *Lease {
	h.waiter = nil
	h.state = active
	h.wasFull = q.full
	q.add(h)
	c.startSliceLocked(q, h.start)
	if d := h.client.opts.MaxHold; d > 0 {
		h.endAt = h.start.Add(d)
	}
	c.timers.add(h)
	c.armTimerLocked()
	return h.newLease(nil, h.lastToken, h.start)
}

// deactivateLocked stops the renewal of h and gives it the state releasing or lost.
func (c *core) deactivateLocked(h *hold, s holdState) {
	h.state = s
	c.timers.remove(h)
}

// live reports whether leases use h or may do so again.
func (h *hold) live() bool { return h.state == active || h.state == lingering }

// blocksQueue reports whether h keeps all local waiters from sending requests.
func (h *hold) blocksQueue() bool { return h.queue != nil && h.queue.exclusive == h }

// goneAfter reports whether a loss for this reason leaves nothing of h to remove from the backend. If h is in doubt, an
// earlier copy of its request may still arrive there.
func (h *hold) goneAfter(why Reason) bool { return why == Revoked && !h.inDoubt }

func (h *hold) newLease(parent *Lease, token int64, now driver.Instant) *Lease {
	l := &Lease{hold: h, token: token, acquired: now, next: h.leases}
	l.unordered = h.Kind == driver.Once || h.Kind == driver.Leader
	if parent != nil {
		l.unordered = parent.unordered
		l.nesting = &nesting{parent: parent}
	}
	if l.next != nil {
		l.next.prev = l
	}
	h.leases = l
	return l
}

func (h *hold) removeLease(l *Lease) {
	if l.prev == nil {
		h.leases = l.next
	} else {
		l.prev.next = l.next
	}
	if l.next != nil {
		l.next.prev = l.prev
	}
	l.next, l.prev = nil, nil
}

// notify receives the driver's notifications about h.
func (h *hold) notify(s driver.Signal) {
	c := h.client.core
	var after deferred
	c.mu.Lock()
	switch {
	case s == driver.Changed:
		if h.waiter != nil {
			h.waiter.notified = true
			h.waiter.wake()
		}
	case s == driver.Wanted:
		h.wanted = true
		if h.state == lingering && !h.Kind.Shared() { // permits that are set aside are wanted by this client
			c.stopLingeringLocked(h)
		}
	case h.state == requested:
		h.revokedEarly = true
	default:
		c.expireLocked(h, driver.Now(), &after) // After a pause, the signal can overtake the timer.
		c.loseLocked(h, Revoked, nil, &after)
	}
	c.mu.Unlock()
	after.run()
}

// expireLocked loses h if its deadline has passed.
func (c *core) expireLocked(h *hold, now driver.Instant, after *deferred) {
	if h.live() && now >= h.deadline {
		c.loseLocked(h, Expired, h.renewErr, after)
	}
}

// lose ends l, and all other leases of its hold, as lost.
func (l *Lease) lose(why Reason) {
	c := l.hold.client.core
	var after deferred
	c.mu.Lock()
	c.loseLocked(l.hold, why, nil, &after)
	c.mu.Unlock()
	after.run()
}

// loseLocked cancels all leases of h and lets the next local waiter send a request. It does not release h, since its
// holder may still be working: that is left to Unlock.
func (c *core) loseLocked(h *hold, why Reason, err error, after *deferred) {
	if !h.live() {
		return
	}

	c.deactivateLocked(h, lost)
	switch {
	case h.goneAfter(why):
	case h.leases == nil: // it lingered, so no Unlock follows
		c.cleanUpLocked(h)
	case why != Expired:
		c.trackUnreleasedLocked(h)
	}

	// The waiters have waited for this holder until now. But if its renewals failed, their timeouts are the backend's.
	backendFailed := why == Expired && !h.client.opts.NoKeepalive
	if h.blocksQueue() && h.leases != nil && !backendFailed {
		h.queue.busy.observeHolder(driver.Now())
	}
	c.unblockQueueLocked(h)

	if h.leases == nil {
		return
	}
	e := &LostError{Name: h.Name, Token: h.lastToken, Reason: why, Err: err}
	h.loss = &loss{e, driver.Now()}
	for l := h.leases; l != nil; l = l.next {
		l.cancelLocked(e, after)
	}
	for l := h.leases; l != nil; l = l.next {
		l.queueLostEventLocked(after)
	}

	if why != Closing {
		h.client.warnOfLoss(e)
	}
}

func (c *Client) warnOfLoss(e *LostError) {
	c.warn("pawl: lock lost", "lock", e.Name, "token", e.Token, "reason", string(e.Reason), "err", e.Err)
}
