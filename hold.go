package pawl

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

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
	waiter       *waiter     // who requests it; notifications wake that waiter
	q            *localQueue // nil if it is in none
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
	t := w.t
	var buf [64]byte
	id := strconv.AppendInt(append(append(buf[:0], c.id...), ':'), c.seq.Add(1), 10)
	return &hold{client: t.c, waiter: w, limit: t.limit,
		Hold: driver.Hold{Kind: t.kind, Name: t.name, Permits: t.permits, TTL: t.c.opts.TTL, ID: string(id)}}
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

func (h *hold) newLease(parent *Lease, token int64, now driver.Instant) *Lease {
	l := &Lease{h: h, token: token, acquired: now, next: h.leases, unordered: h.Kind == driver.Once}
	if parent != nil {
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

// loseLocked cancels all leases of h and lets the next local waiter send a request. It does not release h, since its
// holder may still be working: that is left to Unlock.
func (c *core) loseLocked(h *hold, why Reason, err error, after *deferred) {
	if !h.live() {
		return
	}
	c.deactivateLocked(h, lost)
	switch {
	case why == Revoked && !h.inDoubt: // nothing of it is left in the backend
	case h.leases == nil: // it lingered, so no Unlock follows
		c.cleanUpLocked(h)
	case why != Expired:
		c.trackUnreleasedLocked(h)
	}
	backendFailed := why == Expired && !h.client.opts.NoKeepalive
	if q := h.q; q != nil && q.exclusive == h && h.leases != nil && !backendFailed {
		q.lastHeld = driver.Now()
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
		h.client.warn("pawl: lock lost", "lock", e.Name, "token", e.Token, "reason", string(e.Reason), "err", e.Err)
	}
}

// holdTimers orders the live holds of a client by what is due next: a renewal, the deadline, or the end of MaxHold or
// Linger. One timer serves all of them, and no goroutine waits.
type holdTimers struct {
	holds []*hold // a heap by due
	timer *time.Timer
	armed driver.Instant // when the timer fires; 0 if it is not running
	phase float64        // this client's offset in the renewal grid
}

// maxTimerDelay bounds how late a loss is noticed after a suspend, during which timers do not run.
const maxTimerDelay = time.Second

func (t *holdTimers) init() { t.phase = rand.Float64() }

func (t *holdTimers) Len() int           { return len(t.holds) }
func (t *holdTimers) Less(i, j int) bool { return t.holds[i].due < t.holds[j].due }

func (t *holdTimers) Swap(i, j int) {
	t.holds[i], t.holds[j] = t.holds[j], t.holds[i]
	t.holds[i].index, t.holds[j].index = int32(i), int32(j)
}

func (t *holdTimers) Push(x any) {
	h := x.(*hold)
	h.index = int32(len(t.holds))
	t.holds = append(t.holds, h)
}

func (t *holdTimers) Pop() any {
	n := len(t.holds) - 1
	h := t.holds[n]
	t.holds[n] = nil
	t.holds = t.holds[:n]
	return h
}

func (t *holdTimers) add(h *hold) {
	h.due = h.nextDue()
	heap.Push(t, h)
}

func (t *holdTimers) update(h *hold) {
	h.due = h.nextDue()
	heap.Fix(t, int(h.index))
}

func (t *holdTimers) remove(h *hold) { heap.Remove(t, int(h.index)) }

// renewalTime returns when to renew a hold whose last request was sent at sent: after a third of the TTL, moved to a
// grid of thirtieths. So many holds share one request, and many clients do not share one instant.
func (t *holdTimers) renewalTime(sent driver.Instant, ttl time.Duration) driver.Instant {
	step := max(ttl/30, time.Millisecond)
	offset := driver.Instant(t.phase * float64(step))
	at := sent.Add(ttl/3-time.Duration(rand.Int64N(int64(step)))) - offset
	n := (at + driver.Instant(step) - 1) / driver.Instant(step)
	return n*driver.Instant(step) + offset
}

func (h *hold) nextDue() driver.Instant {
	at := h.deadline
	if h.renewAt != 0 && h.renewing == nil {
		at = min(at, h.renewAt)
	}
	if h.endAt != 0 {
		at = min(at, h.endAt)
	}
	return at
}

// setEndLocked sets when the MaxHold or the Linger of h ends; 0 means never.
func (c *core) setEndLocked(h *hold, at driver.Instant) {
	if h.endAt != at {
		h.endAt = at
		c.timers.update(h)
		c.armTimerLocked()
	}
}

// armTimerLocked makes the timer fire in time for the first hold that is due.
func (c *core) armTimerLocked() {
	t := &c.timers
	if len(t.holds) == 0 {
		return
	}
	if t.armed != 0 && t.armed <= t.holds[0].due { // it is never armed for more than maxTimerDelay ahead
		return
	}
	now := driver.Now()
	t.armed = min(t.holds[0].due, now.Add(maxTimerDelay))
	d := max(t.armed.Sub(now), 0)
	if t.timer == nil {
		t.timer = time.AfterFunc(d, c.onTimer)
	} else {
		t.timer.Reset(d)
	}
}

func (c *core) stopTimers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.timeouts {
		t.cancel()
	}
	if c.timers.timer != nil {
		c.timers.timer.Stop()
	}
}

// onTimer handles all holds that are due.
func (c *core) onTimer() {
	var after deferred
	byTTL := map[time.Duration][]*hold{}
	c.mu.Lock()
	t := &c.timers
	t.armed = 0
	now := driver.Now()
	for len(t.holds) > 0 && t.holds[0].due <= now {
		switch h := t.holds[0]; {
		case now >= h.deadline:
			c.loseLocked(h, Expired, h.renewErr, &after)
		case h.endAt != 0 && now >= h.endAt && h.state == lingering:
			c.stopLingeringLocked(h)
		case h.endAt != 0 && now >= h.endAt:
			c.loseLocked(h, TooLong, nil, &after)
		default:
			h.renewing = make(chan struct{})
			byTTL[h.TTL] = append(byTTL[h.TTL], h)
			t.update(h)
		}
	}
	for ttl, batch := range byTTL {
		// The earliest deadline of the batch bounds the request.
		timeout := min(max(ttl/4, 20*time.Millisecond), releaseTimeout)
		args := make([]driver.Hold, len(batch))
		for i, h := range batch {
			timeout = min(timeout, max(h.deadline.Sub(now), time.Millisecond))
			args[i] = h.Hold
		}
		c.tasks.Go(func() { c.renew(batch, args, timeout) })
	}
	c.armTimerLocked()
	c.mu.Unlock()
	after.run()
}

// renew extends a batch of holds with one driver call.
func (c *core) renew(batch []*hold, args []driver.Hold, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(c.base, timeout)
	sent := driver.Now()
	errs := c.d.Renew(ctx, args)
	cancel()
	for len(errs) < len(batch) {
		errs = append(errs, errors.New("the driver returned no result for this hold"))
	}
	var after deferred
	c.mu.Lock()
	now := driver.Now()
	for i, h := range batch {
		close(h.renewing)
		h.renewing = nil
		if h.live() {
			c.onRenewedLocked(h, errs[i], sent, now, &after)
		}
	}
	c.armTimerLocked()
	c.mu.Unlock()
	after.run()
}

// onRenewedLocked applies the result of a renewal.
func (c *core) onRenewedLocked(h *hold, err error, sent, now driver.Instant, after *deferred) {
	for l := h.leases; l != nil; l = l.next {
		if trace := l.trace; trace != nil {
			c.events.add(func() { trace.emit(Event{Op: Renewed, Token: l.token, Took: now.Sub(sent), Err: err}) })
		}
	}
	switch {
	case now >= h.deadline:
		c.loseLocked(h, Expired, cmp.Or(err, h.renewErr), after)
		return
	case errors.Is(err, ErrNotHeld):
		c.loseLocked(h, Revoked, nil, after)
		return
	case err == nil:
		h.deadline = max(h.deadline, sent.Add(h.client.opts.validity(h.TTL)))
		h.renewAt = c.timers.renewalTime(sent, h.TTL)
	default:
		h.renewAt = now.Add(task.Jitter(min(max(h.TTL/20, 2*time.Millisecond), time.Second)))
	}
	h.renewErr = err
	c.timers.update(h)
}
