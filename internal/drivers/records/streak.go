package records

import (
	"context"
	"time"
)

// A process that acquires and releases a name in a loop bases each write on its last one. Another process has to read
// first, so it loses every conflict and cannot even join the queue. The gaps in gap.go do not help, since it holds
// nothing. So a streak of such writes ends with a gap at certain sequence numbers, and the loser retries in time for it.

const (
	minStreak    = 8  // writes, from which a streak needs a gap
	streakPeriod = 32 // writes between two such gaps
	streakOffset = 15 // of a gap in that period. The loser itself pauses for renewals at multiples of minGapPeriod

	// A pause of this many round trips ends a streak. It is enough for a read and a write.
	streakPauseRoundTrips = 2
)

// writesUntilGap returns how many writes of a streak follow the version seq at most, before its next gap.
func writesUntilGap(seq int64) int64 {
	return (streakPeriod + streakOffset - seq%streakPeriod) % streakPeriod
}

// continuesStreak reports whether a write of c would follow the last one with neither a read nor a pause.
func (x *execution) continuesStreak(c *change) bool {
	return x.cached && duration(localNow()-c.view.received) < streakPauseRoundTrips*x.entry.writeTook
}

// countStreak is called before c is written.
func (x *execution) countStreak(c *change) {
	if x.continuesStreak(c) {
		x.entry.streak++
	} else {
		x.entry.streak = 0
	}
}

// endStreak returns nil if c may be written without a gap. Otherwise the round ends with its result. Only acquisitions
// pause, and only if they have the time: there may be no other process at all.
func (x *execution) endStreak(ctx context.Context, c *change) error {
	due := writesUntilGap(c.view.doc.Seq) < 2 // every other write is a release
	if !due || !x.req.acquires || x.entry.streak < minStreak || !x.continuesStreak(c) {
		return nil
	}
	gap := min(gapRoundTrips*x.entry.writeTook, x.req.timeout/4)
	if !hasTime(ctx, 2*gap+3*x.entry.writeTook) {
		return nil
	}
	return x.pause(ctx, gap)
}

// limitBackoff shortens the pause after the conflict of c, if a streak may have caused it, so that the request does not
// miss the next gap. A record with a queue or several holds has many writers, which need their whole backoff.
func (x *execution) limitBackoff(c *change, pause time.Duration) time.Duration {
	doc := &c.view.doc
	if !x.req.acquires || len(doc.Queue) > 0 || len(doc.Holds) > 1 {
		return pause
	}
	writesLeft := time.Duration(writesUntilGap(doc.Seq))
	roundTrip := x.elapsed() / 2
	return min(pause, writesLeft*roundTrip/2) // The other process may be twice as fast.
}
