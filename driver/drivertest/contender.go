package drivertest

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// contender is one request: its place, its notifications, and its grant.
type contender struct {
	*signals
	c       *run
	d       driver.Driver
	r       driver.Request
	place   driver.Place
	grant   driver.Grant
	at      driver.Instant // when the grant was answered
	sent    driver.Instant // before the last confirmation was asked for
	again   time.Duration  // HeldError.Again of the last refusal
	granted bool
	left    bool
}

// enter makes a request through d for the case's name and kind, with a long TTL, and enters it. The changes are made to
// the request before it is sent.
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

// request is enter without Enter.
func (c *run) request(d driver.Driver, changes ...func(*driver.Request)) *contender {
	a := c.newContender(d, changes...)
	c.contenders = append(c.contenders, a)
	return a
}

func (c *run) newContender(d driver.Driver, changes ...func(*driver.Request)) *contender {
	a := &contender{c: c, d: d, signals: &signals{arrived: make(chan struct{}, 1)}}
	a.r = driver.Request{
		Hold:   driver.Hold{Kind: c.kind, Name: c.name, ID: c.newID(), Permits: 1, TTL: c.long()},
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

// try makes one attempt for span tokens and remembers a grant.
func (a *contender) try(span int) error {
	g, err := a.place.Try(a.c.ctx, span)
	if err == nil {
		a.took(g)
	}
	return err
}

func (a *contender) took(g driver.Grant) {
	a.grant, a.granted, a.r.Hold.Token = g, true, g.Token
	a.at, a.sent = driver.Now(), g.Sent
}

// mustGet takes the hold now.
func (a *contender) mustGet() *contender {
	a.c.tb.Helper()
	return a.mustGetSpan(1)
}

func (a *contender) mustGetSpan(span int) *contender {
	a.c.tb.Helper()
	if err := a.try(span); err != nil {
		a.c.failf("%s should have been granted, got: %s", a.what(), describe(err))
	}
	return a
}

// mustNotGet tries and wants a *HeldError.
func (a *contender) mustNotGet() *driver.HeldError {
	a.c.tb.Helper()
	err := a.try(1)
	if err == nil {
		a.c.failf(violation+"%s was granted although the name is taken", a.what())
	}
	var held *driver.HeldError
	if !errors.As(err, &held) || !errors.Is(err, driver.ErrHeld) {
		a.c.failf("%s should have been refused with a *HeldError, got: %s", a.what(), describe(err))
	}
	a.again = held.Again
	return held
}

// mustGetWithin does what a client does: it tries, and comes back when it is notified, or when the holder's time is
// over.
func (a *contender) mustGetWithin(limit time.Duration) *contender {
	a.c.tb.Helper()
	if err := a.getWithin(limit); err != nil {
		a.c.failf("%s should have been granted within %v, got: %s", a.what(), limit, describe(err))
	}
	return a
}

func (a *contender) getWithin(limit time.Duration) error {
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
		next := a.c.short() / 4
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
}

// leave leaves the queue.
func (a *contender) leave() {
	a.c.tb.Helper()
	if err := a.place.Leave(a.c.ctx); err != nil {
		a.c.failf("Leave: %s", describe(err))
	}
	a.granted, a.left = false, true
}

// trust returns the instant until which a client trusts the hold.
func (a *contender) trust() driver.Instant { return a.sent.Add(a.grant.TTL) }

// alive reports whether the backend still has to keep the hold, so that its end would be a fault.
func (a *contender) alive() bool { return driver.Now() < a.trust() }

// renew renews the hold, and returns what the driver said.
func (a *contender) renew() error {
	a.c.tb.Helper()
	sent := driver.Now()
	err := renewOne(a.c, a.d, a.r.Hold)
	if err == nil {
		a.sent = sent
	}
	return err
}

// mustHold wants the backend to confirm the hold. When it was asked too late, its response says nothing.
func (a *contender) mustHold() {
	a.c.tb.Helper()
	before := a.trust()
	if err := a.renew(); err != nil && driver.Now() < before {
		a.c.failf("the holder's Renew: %s", describe(err))
	}
}

// renewFor keeps the hold for d. It returns false when it came too late itself.
func (a *contender) renewFor(d time.Duration) bool {
	a.c.tb.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(a.grant.TTL / 4)
		before := a.trust()
		err := a.renew()
		if driver.Now() >= before {
			return false
		}
		if err != nil {
			a.c.failf("a renewal in time: %s", describe(err))
		}
	}
	return true
}

// rival asks for something that cannot be had beside the case's own kind.
func (c *run) rival(d driver.Driver, changes ...func(*driver.Request)) *contender {
	c.tb.Helper()
	k := c.kind
	if k == driver.Read {
		k = driver.Write
	}
	return c.enter(d, append([]func(*driver.Request){as(k)}, changes...)...)
}

// die takes the name with a short TTL, and its process ends without contacting the backend.
func (c *run) die() *contender {
	c.tb.Helper()
	return c.dieWith(1)
}

func (c *run) dieWith(span int) *contender {
	c.tb.Helper()
	a := c.enter(c.driver(), withTTL(c.short())).mustGetSpan(span)
	a.vanish()
	return a
}

// vanish ends the process of a.
func (a *contender) vanish() {
	a.d.Close()
	a.granted, a.left = false, true
}

// releaseIfHeld releases what is held, and does not mind if it is over.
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
	var held *driver.HeldError
	if errors.As(err, &held) {
		return fmt.Sprintf("%v (by %q, remaining %v, ahead %d, again %v)", err, held.By.ID, held.Remaining, held.Ahead,
			held.Again)
	}
	return fmt.Sprint(err)
}

// signals are what the driver reports to one request.
type signals struct {
	arrived chan struct{} // a signal arrived

	mu     sync.Mutex
	counts [4]int // by Signal
	over   bool   // nothing more may come
	late   int    // what came all the same
}

func (n *signals) notify(s driver.Signal) {
	n.mu.Lock()
	if n.over {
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

// count says how often a signal arrived.
func (n *signals) count(s driver.Signal) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counts[s]
}

// resetSignals starts the counts anew.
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

// stopSignals marks that nothing may come any more; lateSignals counts what came since.
func (n *signals) stopSignals() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.over = true
}

func (n *signals) lateSignals() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.late
}
