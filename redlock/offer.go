package redlock

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/ballot"
	"github.com/pawl-lock/pawl/internal/outcome"
)

// This file is the shortcut that saves the second round. An attempt offers all members the same token. A member that
// can grant it also stores it and reports its uptime, so its vote arrives confirmed. The offer becomes the token only if
// every member takes it. Otherwise the votes count as if there had been none, so a bad offer only costs the second round.

// minOfferWait is the shortest wait for the last members to take an offer. It allows for scheduling on a fast network.
const minOfferWait = 500 * time.Microsecond

var errNoClock = outcome.Unknown(errors.New("it voted for the offered token, but its response with its clock was lost"))

// tookOffer reports whether a member has stored the offer, and has not restarted recently.
func (a *attempt) tookOffer(v *voter) bool {
	return a.offer != 0 && v.state == confirmed && v.err == nil && v.vote.token == a.offer && v.raised >= a.last(a.offer)
}

// isUnanimousLocked reports whether the offer can be granted. A majority is not enough: it may share only one member with
// the majority that stored the last token, and that member may have lost it.
func (c *claim) isUnanimousLocked() bool { return c.countLocked(c.attempt.tookOffer) == len(c.voters) }

// awaitsUnanimityLocked reports whether the second round is put off, because enough members for it have taken the offer
// and all others still may. That lasts half as long as those votes took.
func (c *claim) awaitsUnanimityLocked(due func(driver.Instant) bool) bool {
	a := &c.attempt
	took := c.countLocked(a.tookOffer)
	if a.chosen || took < c.need {
		return false
	}
	pending := c.countLocked(func(v *voter) bool { return v.state == idle && v.err == nil && !v.failing() })
	if took+pending < len(c.voters) {
		return false
	}
	if a.waitEnd == 0 {
		now := driver.Now()
		a.waitEnd = now.Add(max(now.Sub(a.started)/2, minOfferWait))
	}
	return !due(a.waitEnd)
}

// clocks estimates the members' clocks from their votes. It does not use the local wall clock.
//
// An estimate must not be ahead of its clock, or the member declines the offer. So it assumes that the clock was read
// only when the response arrived, and that it runs slowly. For example, in microseconds:
//
//	a response arrives at the instant     1,000,000   slowMicros is 999,000
//	it has the member's clock             5,000,000   base is 4,001,000
//	two seconds later, at the instant     3,000,000   slowMicros is 2,997,000
//	the clock shows at least              6,998,000
type clocks struct {
	mu       sync.Mutex
	readings []reading // by member
}

// reading says that a member's clock shows at least base + slowMicros(t) at any later instant t.
type reading struct {
	base  int64
	known bool
}

// slowMicros converts an instant to microseconds of a clock that runs 0.1 % slower than the local one.
func slowMicros(t driver.Instant) int64 {
	micros := t.Sub(0).Microseconds()
	return micros - micros/1000
}

// record notes the clock that a member has read between two instants.
func (c *clocks) record(m *member, clock int64, sent, received driver.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &c.readings[m.index]
	base := clock - slowMicros(received)
	closer := base > r.base                    // This response was faster than the earlier ones.
	setBack := r.base+slowMicros(sent) > clock // The old estimate was ahead of the clock even before it was read.
	if !r.known || closer || setBack {
		r.base = base
	}
	r.known = true
}

// offer returns the latest time that all members' clocks have passed, in microseconds, or 0 if one is not known.
func (c *clocks) offer(now driver.Instant) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	slowest := int64(math.MaxInt64)
	for _, r := range c.readings {
		if !r.known {
			return 0
		}
		slowest = min(slowest, r.base)
	}
	return slowest + slowMicros(now)
}

// ballotLocked returns the ballot for a request to a member. Its Span is 0 if the request is to be a plain Try: a hold
// has its token already, and a member where the claim is queued has waiters, so it would take no offer.
func (c *claim) ballotLocked(v *voter) ballot.Ballot {
	if !c.driver.tokens || c.phase != phaseVoting || v.queue != nil {
		return ballot.Ballot{}
	}
	return ballot.Ballot{Offer: c.attempt.offer, Span: c.attempt.span}
}

// requestVote sends the ballot to a member that can take it, and otherwise a plain request.
//
// offered is the last offer to that member. An offer is behind the member's clock. If it is not unanimous, the token must
// not be behind any voter's clock, so that tokens rise after a loss of data. A vote for the offer therefore needs that
// clock. If a lost copy of the request has taken the offer, the response has no clock, and the vote cannot be counted.
func requestVote(ctx context.Context, place driver.Place, b *ballot.Ballot, offered int64) (g driver.Grant, err error) {
	p, takesBallots := place.(ballot.Place)
	if takesBallots && b.Span > 0 {
		g, err = p.Vote(ctx, b)
	} else {
		g, err = place.Try(ctx, 1)
	}
	tookOffer := err == nil && takesBallots && offered != 0 && g.Token == offered
	if tookOffer && !b.HasClock() {
		return driver.Grant{}, errNoClock
	}
	return g, err
}

// readBallot adds to the reply to a vote what the member has done besides voting.
func (d *Driver) readBallot(m *member, b *ballot.Ballot, r *reply) {
	if b.HasClock() {
		d.clocks.record(m, b.Clock, r.vote.sent, driver.Now())
		r.raised, r.vote.clock = b.Last, b.Clock
		r.unsafe = d.checkRun(m, r.vote.sent, b.RunID, b.Uptime)
	}
}
