package drivertest

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// contender is one request: its place, its notifications, and its grant.
type contender struct {
	*signals
	c          *run
	d          driver.Driver
	r          driver.Request
	place      driver.Place
	grant      driver.Grant
	at         driver.Instant // when the grant arrived
	sent       driver.Instant // before the last confirmed request was sent
	retryAfter time.Duration  // HeldError.Again of the last refusal
	granted    bool
	left       bool
	released   bool // by Release, not by Leave
}

// enter calls d.Enter with a request for the case's name and kind and a long TTL, after applying the changes to it.
func (c *run) enter(d driver.Driver, changes ...func(*driver.Request)) *contender {
	c.tb.Helper()
	a := c.request(d, changes...)
	p, err := d.Enter(c.ctx, a.r)
	if err != nil {
		c.failf("Enter: %v", err)
	}
	a.place = p
	return a
}

// request is enter without the call of Enter.
func (c *run) request(d driver.Driver, changes ...func(*driver.Request)) *contender {
	a := c.newContender(d, changes...)
	c.contenders = append(c.contenders, a)
	return a
}

func (c *run) newContender(d driver.Driver, changes ...func(*driver.Request)) *contender {
	a := &contender{c: c, d: d, signals: &signals{arrived: make(chan struct{}, 1)}}
	a.r = driver.Request{
		Hold:   driver.Hold{Kind: c.kind, Name: c.name, ID: c.newID(), Permits: 1, TTL: c.longTTL()},
		Who:    driver.Holder{Label: "drivertest", Host: "host", PID: 7, Note: "note"},
		Notify: a.signals.notify,
	}
	for _, change := range changes {
		change(&a.r)
	}
	if a.r.Kind == driver.Permits && a.r.Limit == 0 {
		a.r.Limit = 1
	}
	if a.r.Kind == driver.Leader && a.r.Value == nil {
		a.r.Value = []byte("leader " + a.r.ID)
	}
	return a
}

// Changes to a request.
func waits(r *driver.Request) { r.Wait = true }
func as(k driver.Kind) func(*driver.Request) {
	return func(r *driver.Request) { r.Kind = k }
}
func named(name string) func(*driver.Request) {
	return func(r *driver.Request) { r.Name = name }
}
func withTTL(ttl time.Duration) func(*driver.Request) {
	return func(r *driver.Request) { r.TTL = ttl }
}
func permits(n, limit int) func(*driver.Request) {
	return func(r *driver.Request) { r.Permits, r.Limit = n, limit }
}

// try makes one attempt for span tokens and records a grant.
func (a *contender) try(span int) error {
	g, err := a.place.Try(a.c.ctx, span)
	if err == nil {
		a.recordGrant(g)
	}
	return err
}

func (a *contender) recordGrant(g driver.Grant) {
	a.grant, a.granted, a.r.Hold.Token = g, true, g.Token
	a.at, a.sent = driver.Now(), g.Sent
}

// mustAcquire fails the case unless one attempt acquires the hold.
func (a *contender) mustAcquire() *contender {
	a.c.tb.Helper()
	return a.mustAcquireSpan(1)
}

func (a *contender) mustAcquireSpan(span int) *contender {
	a.c.tb.Helper()
	if err := a.try(span); err != nil {
		a.c.failf("%s should have been granted, got: %s", a.what(), describe(err))
	}
	return a
}

// mustBeRefused fails the case unless one attempt returns a *HeldError.
func (a *contender) mustBeRefused() *driver.HeldError {
	a.c.tb.Helper()
	err := a.try(1)
	if err == nil {
		a.c.failf(violation+"%s was granted although the name is held", a.what())
	}
	var held *driver.HeldError
	if !errors.As(err, &held) || !errors.Is(err, driver.ErrHeld) {
		a.c.failf("%s should have been refused with a *HeldError, got: %s", a.what(), describe(err))
	}
	a.retryAfter = held.Again
	return held
}

// mustAcquireWithin waits like a client: it retries when it is notified, or when the holder's TTL has passed.
func (a *contender) mustAcquireWithin(limit time.Duration) *contender {
	a.c.tb.Helper()
	if err := a.acquireWithin(limit); err != nil {
		a.c.failf("%s should have been granted within %v, got: %s", a.what(), limit, describe(err))
	}
	return a
}

func (a *contender) acquireWithin(limit time.Duration) error {
	end := time.Now().Add(limit)
	for {
		err := a.try(1)
		var held *driver.HeldError
		if err == nil || !errors.As(err, &held) {
			return err
		}
		left := time.Until(end)
		if left < 0 {
			return err
		}
		next := a.c.shortTTL() / 4
		if held.Remaining > 0 {
			next = min(next, held.Remaining)
		}
		if held.Again > 0 {
			next = min(next, held.Again)
		}
		a.awaitAny(min(max(next, time.Millisecond), left+1))
	}
}

// release releases the hold.
func (a *contender) release() {
	a.c.tb.Helper()
	a.releaseWith(driver.End{})
}

func (a *contender) releaseWith(end driver.End) {
	a.c.tb.Helper()
	if err := a.d.Release(a.c.ctx, a.r.Hold, end); err != nil {
		a.c.failf("Release by the holder: %s", describe(err))
	}
	a.granted, a.left = false, true
	a.released = true
}

// leave leaves the queue.
func (a *contender) leave() {
	a.c.tb.Helper()
	if err := a.place.Leave(a.c.ctx); err != nil {
		a.c.failf("Leave: %s", describe(err))
	}
	a.granted, a.left = false, true
}

// validUntil returns the instant until which a client treats the hold as valid.
func (a *contender) validUntil() driver.Instant { return a.sent.Add(a.grant.TTL) }

// valid reports whether the backend must still keep the hold.
func (a *contender) valid() bool { return driver.Now() < a.validUntil() }

// renew renews the hold, and returns the driver's error.
func (a *contender) renew() error {
	a.c.tb.Helper()
	sent := driver.Now()
	err := renewOne(a.c, a.d, a.r.Hold)
	if err == nil {
		a.sent = sent
	}
	return err
}

// mustHold fails the case unless the backend confirms the hold. An error after the hold's deadline proves nothing, and
// is ignored.
func (a *contender) mustHold() {
	a.c.tb.Helper()
	before := a.validUntil()
	if err := a.renew(); err != nil && driver.Now() < before {
		a.c.failf("%sthe holder's Renew: %s", testkit.ViolationIf(isNotHeld(err)), describe(err))
	}
}

// renewFor renews the hold for d. It returns false if the machine was too slow to renew in time.
func (a *contender) renewFor(d time.Duration) bool {
	a.c.tb.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(a.grant.TTL / 4)
		before := a.validUntil()
		err := a.renew()
		if driver.Now() >= before {
			return false
		}
		if err != nil {
			a.c.failf("%sa renewal in time: %s", testkit.ViolationIf(isNotHeld(err)), describe(err))
		}
	}
	return true
}

// rival enters a request that conflicts with the case's kind.
func (c *run) rival(d driver.Driver, changes ...func(*driver.Request)) *contender {
	c.tb.Helper()
	k := c.kind
	if k == driver.Read {
		k = driver.Write
	}
	return c.enter(d, append([]func(*driver.Request){as(k)}, changes...)...)
}

// deadHolder acquires the name with a short TTL, and ends its process without contacting the backend.
func (c *run) deadHolder() *contender {
	c.tb.Helper()
	return c.deadHolderWithSpan(1)
}

func (c *run) deadHolderWithSpan(span int) *contender {
	c.tb.Helper()
	a := c.enter(c.driver(), withTTL(c.shortTTL())).mustAcquireSpan(span)
	a.crash()
	return a
}

// crash closes a's driver without releasing, like the end of its process.
func (a *contender) crash() {
	a.d.Close()
	a.granted, a.left = false, true
}

// releaseIfHeld releases a's hold if it has one, and ignores errors.
func (c *run) releaseIfHeld(a *contender) {
	if a.granted {
		a.granted, a.left = false, true
		a.d.Release(c.ctx, a.r.Hold, driver.End{})
	}
}

func renewOne(c *run, d driver.Driver, h driver.Hold) error {
	c.tb.Helper()
	errs := d.Renew(c.ctx, []driver.Hold{h})
	if len(errs) != 1 {
		c.failf("Renew of one hold returned %d errors", len(errs))
	}
	return errs[0]
}

func (a *contender) what() string { return fmt.Sprintf("a request for %q as %s", a.r.Name, a.r.Kind) }

// describe prints an error with the facts that a HeldError carries beside its text.
func describe(err error) string {
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		return fmt.Sprintf("%v (by %q, remaining %v, ahead %d, again %v)", err, held.By.ID, held.Remaining, held.Ahead,
			held.Again)
	}
	return fmt.Sprint(err)
}

// signals are what the driver reports to one request.
type signals struct {
	arrived chan struct{} // a signal arrived

	mu      sync.Mutex
	counts  [4]int // by Signal
	stopped bool   // no further signal is allowed
	late    int    // signals that arrived after that
}

func (n *signals) notify(s driver.Signal) {
	n.mu.Lock()
	if n.stopped {
		n.late++
	}
	if int(s) < len(n.counts) {
		n.counts[s]++
	}
	n.mu.Unlock()
	select {
	case n.arrived <- struct{}{}:
	default:
	}
}

// count returns how often a signal has arrived.
func (n *signals) count(s driver.Signal) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts[s]
}

// resetSignals sets the counts to zero.
func (n *signals) resetSignals() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.counts = [4]int{}
}

// await waits until a signal arrived since the last resetSignals.
func (n *signals) await(s driver.Signal, within time.Duration) bool {
	end := time.Now().Add(within)
	for n.count(s) == 0 {
		left := time.Until(end)
		if left <= 0 {
			return n.count(s) > 0
		}
		n.awaitAny(left)
	}
	return true
}

func (n *signals) awaitAny(d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-n.arrived:
	case <-t.C:
	}
}

// stopSignals marks the point after which no signal is allowed; lateSignals counts those that arrive later.
func (n *signals) stopSignals() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = true
}

func (n *signals) lateSignals() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.late
}
