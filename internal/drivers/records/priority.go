package records

import (
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// A record allows one write per round trip, and its holders may need all of them. So the renewals that are most urgent
// go first, and no holder is admitted while renewals fall behind.

const (
	// minBacklog is the number of more urgent renewals from which a request yields.
	minBacklog = 3

	// congestionPeriod is how long a record counts as congested after a live holder was seen to renew late.
	congestionPeriod = 3 * second

	// maxYield is the mean of the longest pause of a renewal, and maxRecheck the pause of a request that finds out
	// whether a backlog is of live holders.
	maxYield   = 700 * time.Millisecond
	maxRecheck = 400 * time.Millisecond

	// rechecksPerTTL shortens that pause for a short TTL, so that a renewal has time for a second conflict.
	rechecksPerTTL = 25
)

// A fraction is a part of a TTL.
type fraction struct{ numerator, denominator int64 }

// The time that a hold has left says how urgent its renewal is. A renewal is due when two thirds of the TTL are left.
// The hold then passes these points, in this order.
var (
	holdLate       = fraction{1, 2} // its renewal is urgent, and other renewals yield to a backlog of such holds
	holdLosing     = fraction{2, 5} // it may be losing every conflict, so punctual renewals yield even to one such hold
	holdCritical   = fraction{1, 3} // new holders yield to a backlog of such holds
	holdLastChance = fraction{1, 6} // its renewal yields to nobody, since holders with even less time are probably dead
	holdAbandoned  = fraction{1, 8} // its holder is probably dead, so no renewal yields to this hold alone
)

func (f fraction) of(ttl int64) int64 { return ttl * f.numerator / f.denominator }

var errCongested = fmt.Errorf("its holders need all writes of its record for their renewals: use a longer TTL or more "+
	"names (%w)", driver.ErrNotDone)

// renewedLate reports whether s renews a hold that was late in previous. Unlike the time that a hold has left, this does
// not mistake dead holders or short TTLs for a backlog.
func (s *snapshot) renewedLate(previous *snapshot) bool {
	if len(previous.doc.Holds) <= minBacklog {
		return false
	}
	for _, old := range previous.doc.Holds {
		if _, unchanged := s.expiries[timerKey{holdTimer, old.ID, old.Timer.Nonce}]; unchanged {
			continue
		}
		left := previous.observedEnd(holdTimer, old.ID, old.Timer) - previous.received
		if h := s.doc.hold(old.ID); h != nil && left < holdLate.of(h.Timer.Remaining) {
			return true
		}
	}
	return false
}

// renewedSince reports whether s renews any hold of previous.
func (s *snapshot) renewedSince(previous *snapshot) bool {
	return slices.ContainsFunc(previous.doc.Holds, func(old storedHold) bool {
		h := s.doc.hold(old.ID)
		return h != nil && h.Timer.Nonce != old.Timer.Nonce
	})
}

// timeLeft returns how long the most urgent hold of a renewal lasts, or never for another request.
func (v *view) timeLeft(req *request) int64 {
	left := int64(never)
	for _, id := range req.renews {
		if h := v.doc.hold(id); h != nil {
			left = min(left, v.holdEnd(h)-v.now)
		}
	}
	return left
}

// isUrgent reports whether req is a renewal that is late.
func (v *view) isUrgent(req *request) bool {
	return req.renews != nil && (req.inDoubt || v.timeLeft(req) < holdLate.of(req.timeout.Microseconds()))
}

// isHandover reports whether c makes the first waiter the only holder. The lock is unused until that is written. Only
// one request at a time can do it, so it needs no backoff.
func (c *change) isHandover(req *request) bool {
	return req.acquires && c.result == nil && c.view.doc.isFirstWaiter(req.id) && len(c.doc.Holds) == 1
}

// backlog returns how many holds need a renewal more urgently than req needs its write.
func (v *view) backlog(req *request) int {
	ttl, left := req.timeout.Microseconds(), v.timeLeft(req)
	var before int64
	switch {
	case req.acquires && v.doc.hold(req.id) == nil:
		before = v.now + holdCritical.of(ttl)
	case req.renews == nil, req.inDoubt, left < holdLastChance.of(ttl):
		return 0
	default:
		before = v.now + min(left, holdLate.of(ttl))
	}
	return v.holdsEndingBetween(req, v.now, before)
}

// holdsEndingBetween counts the holds to which req may yield, and that end between two local times.
func (v *view) holdsEndingBetween(req *request, after, before int64) (n int) {
	for i := range v.doc.Holds {
		h := &v.doc.Holds[i]
		if end := v.holdEnd(h); req.mayYieldTo(h) && after < end && end < before {
			n++
		}
	}
	return n
}

// mayYieldTo reports whether h has a holder that has not already gone before req. A hold with a shorter TTL looks more
// urgent even right after its renewal.
func (req *request) mayYieldTo(h *storedHold) bool {
	if h.isKept() {
		return false
	}
	if req.firstRead == nil {
		return true
	}
	_, unchanged := req.firstRead.expiries[timerKey{holdTimer, h.ID, h.Timer.Nonce}]
	return unchanged
}

// yieldsToOneHold reports whether req is a renewal that has time, beside a hold that is running out of it.
//
// That holder may be losing every conflict. It causes no backlog, and since it writes nothing, no sign of congestion
// either. It may also be dead, so req yields only until it is late itself, and not to a hold that has almost ended.
func (v *view) yieldsToOneHold(req *request) bool {
	if req.renews == nil || v.isUrgent(req) {
		return false
	}
	ttl := req.timeout.Microseconds()
	return slices.ContainsFunc(v.doc.Holds, func(h storedHold) bool {
		left := v.holdEnd(&h) - v.now
		return !h.isKept() && holdAbandoned.of(ttl) < left && left < holdLosing.of(ttl) && v.wasRenewedBefore(&h, req)
	})
}

// wasRenewedBefore reports whether h has gone without a renewal for longer than a hold that req renews. If not, it has
// less time left only because its TTL is shorter.
func (v *view) wasRenewedBefore(h *storedHold, req *request) bool {
	firstSeq := func(h *storedHold) int64 { return v.expiries[timerKey{holdTimer, h.ID, h.Timer.Nonce}].firstSeq }
	return slices.ContainsFunc(req.renews, func(id string) bool {
		own := v.doc.hold(id)
		return own != nil && firstSeq(h) <= firstSeq(own)
	})
}

// yield returns how long req pauses before it reads again, 0 if it may write now, or errCongested. previous is the
// request's previous read, or nil.
func (v *view) yield(req *request, previous *snapshot, roundTrip time.Duration) (time.Duration, error) {
	backlog, congested := v.backlog(req), v.now < v.congestedUntil
	if v.yieldsToOneHold(req) {
		backlog, congested = max(backlog, minBacklog), true
	}
	switch {
	case backlog < minBacklog:
		return 0, nil
	case congested && req.acquires:
		return 0, errCongested
	case previous == nil:
		return min(8*roundTrip, maxRecheck, req.timeout/rechecksPerTTL), nil
	case congested && v.renewedSince(previous):
		return task.Jitter(min(time.Duration(backlog)*2*roundTrip, maxYield)), nil
	}
	return 0, nil
}
