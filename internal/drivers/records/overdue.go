package records

import "time"

// The gaps in gap.go last for a few round trips of the writer, which is too short for a much more distant holder. Its
// renewal then becomes overdue: the hold has less than half of the time left that it was first seen with. From then on,
// the writers of a busy record leave gaps whose length does not depend on their latency.
//
// The holder may be dead, or may not renew at all. That costs other writers a quarter of the hold's time at most.

const (
	maxOverdueGap    = 500 * time.Millisecond // A TryLock has time for it.
	overdueGapPeriod = 4                      // in lengths of a gap
	minOverdueWrites = 4                      // in the length of a gap. Fewer leave the holder enough time
	overdueReads     = 4                      // during a gap, which ends with the renewal
)

// urgentHold is the timer of a record's most urgent hold, as this process first saw it.
type urgentHold struct {
	first timer
	seq   int64 // of the record
}

// pause returns how long c must wait for an overdue renewal before it reads again. timeout is that of its request.
func (u *urgentHold) pause(c *change, timeout time.Duration) time.Duration {
	h := c.mostUrgentOtherHold()
	if h == nil {
		return 0
	}
	if u.first.Nonce != h.Timer.Nonce {
		*u = urgentHold{first: h.Timer, seq: c.view.doc.Seq}
	}
	first, left := duration(u.first.Remaining), duration(h.Timer.Remaining)
	overdue := first/2 - left
	gap := min(first/4, timeout/4, maxOverdueGap)
	if overdue < 0 || gap <= 0 {
		return 0
	}
	writes := c.view.doc.Seq - u.seq
	if writes < minOverdueWrites*int64((first-left)/gap) {
		return 0
	}
	rest := max(gap-overdue%(overdueGapPeriod*gap), 0)
	return min(rest, gap/overdueReads)
}
