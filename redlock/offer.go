package redlock

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/ballot"
)

// This file is the shortcut that saves the second round. An attempt offers all members the same token. A member that
// can grant it also stores it and reports its uptime, so its vote arrives confirmed. The members decide whether an offer
// is safe, and the attempt counts their votes as always. So a bad offer only costs the second round.

const (
	maxClockSpread = 5 * time.Millisecond // the offer ignores a clock that is further behind the median
	maxReadingAge  = time.Second          // and one that was read so much earlier than another
)

// clocks estimates the members' clocks from their votes. It does not use the local wall clock.
type clocks struct {
	mu       sync.Mutex
	readings []reading // by member
}

// reading says that a member's clock shows at least base + slowMicros(t) at any later instant t.
type reading struct {
	base int64
	at   driver.Instant // when the member last reported its clock; 0: never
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
	setBack := r.base+slowMicros(sent) > clock
	if r.at == 0 || base > r.base || setBack { // otherwise an earlier response was faster
		r.base = base
	}
	r.at = max(r.at, received)
}

// offer returns the latest time that the members' clocks have passed, in microseconds, or 0 if none is known.
func (c *clocks) offer(now driver.Instant) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	var latest driver.Instant
	for _, r := range c.readings {
		latest = max(latest, r.at)
	}
	bases := make([]int64, 0, 8)
	for _, r := range c.readings {
		if r.at != 0 && latest.Sub(r.at) <= maxReadingAge {
			bases = append(bases, r.base)
		}
	}
	if len(bases) == 0 {
		return 0
	}
	slices.Sort(bases)
	slowest, _ := slices.BinarySearch(bases, bases[len(bases)/2]-maxClockSpread.Microseconds())
	return bases[slowest] + slowMicros(now)
}

// ballotLocked returns the ballot for a request to a member. Its Span is 0 if the request is to be a plain Try: a hold
// has its token already, and a member where the claim is queued has waiters, so it would take no offer.
func (c *claim) ballotLocked(v *voter) ballot.Ballot {
	if !c.d.tokens || c.phase != phaseVoting || v.queue != nil {
		return ballot.Ballot{}
	}
	return ballot.Ballot{Offer: c.attempt.offer, Span: c.attempt.span}
}

// requestVote sends the ballot to a member that can take it, and otherwise a plain request.
func requestVote(ctx context.Context, place driver.Place, b *ballot.Ballot) (driver.Grant, error) {
	if p, ok := place.(ballot.Place); ok && b.Span > 0 {
		return p.Vote(ctx, b)
	}
	return place.Try(ctx, 1)
}

// readBallot adds to the reply to a vote what the member has done besides voting.
func (d *Driver) readBallot(m *member, b *ballot.Ballot, r *reply) {
	if b.Last != 0 {
		d.clocks.record(m, b.Clock, r.vote.sent, driver.Now())
		r.raised, r.vote.clock = b.Last, b.Clock
		r.unsafe = d.checkRun(m, r.vote.sent, b.RunID, b.Uptime)
	}
}
