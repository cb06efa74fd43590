package records

import (
	"context"
	"math/bits"
	"time"
)

// A process that writes without a gap needs no read, and so wins every conflict with a renewal. Several processes that
// compete for a record leave no gap either. So all other writes pause after certain versions of a record that has a
// holder. The sequence number selects those versions, which makes the gaps of all processes coincide.
//
// Gaps do not wait for a renewal to be late, because other processes cannot tell: a record states no TTL, and a reader
// does not know how old the time left in it is.

const (
	gapRoundTrips = 5 // the length of a gap
	gapsPerHold   = 8 // about this many gaps fit into the time that a hold has left
	minGapPeriod  = 4 // writes between two gaps
)

// leaveGap returns nil if c may be written without a gap. Otherwise the round ends with its result.
func (x *execution) leaveGap(ctx context.Context, c *change) error {
	roundTrip := max(x.e.writeTook, x.elapsed())
	gap := x.gapLeft(c, roundTrip)
	switch {
	case gap <= 0:
		return nil
	case hasTime(ctx, gap+3*roundTrip):
		return x.pause(ctx, gap)
	case x.req.writeOnSuccess && x.isOccasional(roundTrip): // Nobody would retry it.
		return nil
	}
	return x.giveWay(c, errContended)
}

// isOccasional reports whether the request has had no conflict, and its process has not written to the record lately.
func (x *execution) isOccasional(roundTrip time.Duration) bool {
	wroteLately := x.e.writtenAt != 0 && duration(localNow()-x.e.writtenAt) < 4*gapRoundTrips*roundTrip
	return x.conflicts == 0 && !wroteLately
}

// gapLeft returns how much is left of the gap that follows the version on which c is based.
func (x *execution) gapLeft(c *change, roundTrip time.Duration) time.Duration {
	left, ok := c.shortestOtherHold()
	if !ok || x.req.renews != nil || roundTrip <= 0 {
		return 0
	}
	v := c.view
	if v.doc.Seq%gapPeriod(left, roundTrip) != 0 {
		return 0
	}
	if x.e.gapSeq != v.doc.Seq {
		length := min(gapRoundTrips*roundTrip, x.req.timeout/10)
		x.e.gapSeq = v.doc.Seq
		x.e.gapEnd = v.received + length.Microseconds()
	}
	return duration(x.e.gapEnd - localNow())
}

// gapPeriod returns the number of writes between two gaps. It is a power of two, so that processes with different
// estimates have gaps in common.
func gapPeriod(left, roundTrip time.Duration) int64 {
	writes := max(uint64(left/roundTrip/gapsPerHold), minGapPeriod)
	return 1 << (bits.Len64(writes) - 1)
}

// shortestOtherHold returns the time left of the most urgent hold that has a holder, and that c carries over unchanged.
func (c *change) shortestOtherHold() (left time.Duration, ok bool) {
	shortest := int64(never)
	for i := range c.doc.Holds {
		if h := &c.doc.Holds[i]; !h.isKept() && h.Timer.Nonce != c.doc.Nonce {
			shortest = min(shortest, h.Timer.Remaining)
		}
	}
	return duration(shortest), shortest != never
}
