package records

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// A roll call removes all dead waiters at the front of a fair queue in one grace period, in place of one each.
//
// When the first waiter is overdue, one behind it shortens the heartbeats of all waiters ahead of itself to their grace
// periods. Those that live are notified. The first of them to write renews its heartbeat, and restores those behind it,
// which therefore need not write. The heartbeats ahead of it run out.

// isCalled reports whether q loses its position unless it writes within its grace period. It allows a millisecond
// more, because each process that passes the heartbeat on rounds its time up.
func (q *queuedEntry) isCalled() bool {
	return q.Heartbeat.Remaining <= q.Grace+time.Millisecond.Microseconds()
}

// queued returns the entry of a waiter and those behind it, or nil.
func (doc *document) queued(id string) []queuedEntry {
	if i := slices.IndexFunc(doc.Queue, func(q queuedEntry) bool { return q.ID == id }); i >= 0 {
		return doc.Queue[i:]
	}
	return nil
}

func keepsOrder(k driver.Kind) bool { return k == driver.Fair || k == driver.Leader }

// mustRespond reports whether a roll call asks the waiter v.self to write.
func (v *view) mustRespond() bool {
	own := v.doc.queued(v.self)
	return own != nil && (own[0].Kind == driver.Exclusive || keepsOrder(own[0].Kind)) && own[0].isCalled()
}

// rollCallTime returns when the waiter v.self starts a roll call, or never. r is v.record().
func (v *view) rollCallTime(r *state.Record) int64 {
	position := r.Position(v.self)
	if position < 2 || !keepsOrder(r.Queue[position].Kind) || len(r.Holds) > 0 {
		return never
	}
	first := r.Queue[0]
	if stored := v.doc.queued(first.ID); first.At == 0 || stored == nil || stored[0].isCalled() {
		return never
	}
	// The first waiter is overdue once it has had the time for its polls and a second to respond. That is 2 s before its
	// grace period ends: after 1 s of a grace period of 3 s, and after 3 s of one that two polls have extended to 5 s.
	// With a short TTL, the grace period may be only 1 s, and the waiter is overdue after a third of it.
	return first.At + max(first.Grace-maxOrderedGrace.Microseconds()*2/3, first.Grace/3)
}

// rollCall returns the heartbeats that a Try of v.self replaces, with their durations. r is the state after that Try.
func (v *view) rollCall(r *state.Record, lifetime int64) map[string]int64 {
	heartbeats := map[string]int64{}
	if v.rollCallTime(r) <= v.now {
		for _, w := range r.Queue[:r.Position(v.self)] {
			heartbeats[w.ID] = w.Grace
		}
	}
	// A waiter whose own lifetime is this short looks as if it were always called.
	if own := v.doc.queued(v.self); v.mustRespond() && lifetime >= 2*own[0].Grace {
		for _, q := range own[1:] {
			if q.isCalled() && keepsOrder(q.Kind) {
				heartbeats[q.ID] = maxLifetime.Microseconds() // Its own lifetime is unknown.
			}
		}
	}
	return heartbeats
}
