package records

import (
	"context"
	"math/bits"
	"time"
)

// A process that writes without a gap needs no read, and so wins every conflict with a renewal. Several processes that
// compete for a record leave no gap either. So all other writes pause after certain versions of a busy record that has
// a holder. The sequence number selects those versions, so the gaps of all processes coincide.
//
// Gaps do not wait for a renewal to be late, because other processes can tell only long after: a record states no TTL,
// and a reader does not know how old the time left in it is.

const (
	gapRoundTrips = 5 // the length of a gap
	gapsPerHold   = 8 // about this many gaps fit into the time that a hold has left
	minGapPeriod  = 4 // writes between two gaps

	// A record needs gaps after minBusyWrites writes, with no more than maxBusyRoundTrips for each on average.
	minBusyWrites     = 3
	maxBusyRoundTrips = 8
)

// gaps is what a process remembers about the gaps of one record.
type gaps struct {
	// The record has been written often since this version, and this local time.
	busySeq, busySince int64

	// The version that began the last gap, and the local time of its end.
	seq, end int64
}

// leaveGap returns nil if c may be written without a gap. Otherwise the round ends with its result.
func (x *execution) leaveGap(ctx context.Context, c *change) error {
	roundTrip := max(x.entry.writeTook, x.elapsed())
	if x.req.renews != nil || roundTrip <= 0 {
		return nil
	}
	gap := x.entry.gaps.left(c, roundTrip, x.req.timeout)
	gap = max(gap, x.entry.urgent.pause(c, x.req.timeout))
	switch {
	case gap <= 0:
		return nil
	case hasTime(ctx, gap+3*roundTrip):
		return x.pause(ctx, gap)
	}
	return x.giveWay(c, errContended)
}

// left returns how much is left of the gap that follows the version on which c is based. timeout is that of its request.
func (g *gaps) left(c *change, roundTrip, timeout time.Duration) time.Duration {
	v := c.view
	busy := g.observe(v, roundTrip)
	h := c.mostUrgentOtherHold()
	if !busy || h == nil {
		return 0
	}
	holdLeft := duration(h.Timer.Remaining)
	if v.doc.Seq%gapPeriod(holdLeft, roundTrip) != 0 {
		return 0
	}
	if g.seq != v.doc.Seq {
		g.seq = v.doc.Seq
		g.end = v.received + min(gapRoundTrips*roundTrip, longestGap(timeout, holdLeft)).Microseconds()
	}
	return duration(g.end - localNow())
}

// longestGap limits a gap, because the last write may have been unusually slow. A request with a short TTL must still
// leave time for a hold with a longer one, but keeps half of its own time.
func longestGap(timeout, holdLeft time.Duration) time.Duration {
	return min(max(timeout, holdLeft)/10, timeout/2)
}

// observe counts the writes up to v, and reports whether the record is busy.
func (g *gaps) observe(v *view, roundTrip time.Duration) (busy bool) {
	writes := v.doc.Seq - g.busySeq
	roundTrips := int64(duration(v.now-g.busySince) / roundTrip)
	if g.busySeq == 0 || writes < roundTrips/maxBusyRoundTrips {
		g.busySeq, g.busySince = v.doc.Seq, v.now
		return false
	}
	return writes >= minBusyWrites
}

// gapPeriod returns the number of writes between two gaps. It is a power of two, so that processes with different
// estimates have gaps in common.
func gapPeriod(left, roundTrip time.Duration) int64 {
	writes := max(uint64(left/roundTrip/gapsPerHold), minGapPeriod)
	return 1 << (bits.Len64(writes) - 1)
}

// mostUrgentOtherHold returns the hold with the least time left among those that have a holder, and that c carries over
// unchanged. It returns nil if there is none.
func (c *change) mostUrgentOtherHold() (urgent *storedHold) {
	for i := range c.doc.Holds {
		h := &c.doc.Holds[i]
		if h.isKept() || h.Timer.Nonce == c.doc.Nonce {
			continue
		}
		if urgent == nil || h.Timer.Remaining < urgent.Timer.Remaining {
			urgent = h
		}
	}
	return urgent
}
