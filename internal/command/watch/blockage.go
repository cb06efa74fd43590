package watch

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// Blockage is what was observed of a lock's waiters since it last changed hands. Callers with a short timeout never
// show a long wait, so a leaked lease is recognized by the waiters that leave without the lock.
type Blockage struct {
	First, Last time.Time // the first and the latest read that found waiters
	departures  int       // reads that found a waiter gone
}

const (
	minDepartures = 3
	maxWaiterGap  = 90 * time.Second // a blockage ends after this long without a waiter
)

func (b Blockage) duration() time.Duration { return b.Last.Sub(b.First) }

// turnsCallersAway reports whether waiters keep giving up.
func (b Blockage) turnsCallersAway() bool {
	return b.departures >= minDepartures && b.duration() >= minStuckTime
}

// blockageOf returns the blockage of l, given the previous read of the lock, which may be nil.
func blockageOf(l, old *Lock) Blockage {
	var b Blockage
	if old != nil && hasSameBlockers(l, old) && l.Seen.Sub(old.Blockage.Last) <= maxWaiterGap {
		b = old.Blockage
		if hasLostWaiter(l, old) {
			b.departures++
		}
	}
	if l.Waiters > 0 {
		b.Last = l.Seen
		if b.First.IsZero() {
			b.First = l.Seen
		}
	}
	return b
}

// blockers returns the holds that keep the waiters out. One reader is enough for a writer, whatever the others do.
func (l *Lock) blockers() []Hold {
	if l.Kind == "read" && len(l.Holds) > 1 {
		return l.Holds[:1]
	}
	return l.Holds
}

// blockersAge returns for how long all blockers have held the lock.
func (l *Lock) blockersAge(now time.Time) time.Duration {
	holds := l.blockers()
	if len(holds) == 0 {
		return 0
	}
	return now.Sub(holds[len(holds)-1].Since)
}

// detachedUntil returns when the last blocker expires if all of them are holds of pawl acquire, and otherwise zero.
func (l *Lock) detachedUntil() (until time.Time) {
	for _, h := range l.blockers() {
		if !h.isDetached() {
			return time.Time{}
		}
		if h.Until.After(until) {
			until = h.Until
		}
	}
	return until
}

func hasSameBlockers(l, old *Lock) bool {
	for _, h := range old.blockers() {
		if !slices.ContainsFunc(l.Holds, func(x Hold) bool { return x.ID == h.ID }) {
			return false
		}
	}
	return len(l.Holds) > 0 && len(l.blockers()) == len(old.blockers())
}

// hasLostWaiter reports whether the queue is shorter than before, or its first waiter has left.
func hasLostWaiter(l, old *Lock) bool {
	if l.Waiters < old.Waiters {
		return true
	}
	if len(old.Queue) == 0 {
		return false
	}
	first := old.Queue[0]
	return !slices.ContainsFunc(l.Queue, func(w pawl.Holder) bool {
		return w.ID == first.ID && w.Since.Sub(first.Since) < pollInterval // a backend's times vary between reads
	})
}
