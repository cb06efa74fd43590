package due

import (
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
)

// This file decides what a node of Run does between two ticks, and what it reads meanwhile. It goes by the history, so it
// also covers the ticks of an earlier plan.

// Idle returns a decision for each tick that has a run to come, the oldest tick first. seenRunning is the last tick that
// the node has seen running, or unfinished during a pause. With SkipMissed it takes over no other.
func (r Rules) Idle(now time.Time, e *history.Entries, seenRunning time.Time) []Decision {
	if e.Pause.Active {
		return nil
	}

	var decisions []Decision
	for _, last := range e.History.Rerunnable(now) {
		d := r.Again(now, last.Tick, e)
		switch {
		case d.Action != Skip:
		case !last.AwaitsTakeover:
			continue
		case last.Rerun > 0, r.skipsAtStart(now, last.Tick) && !last.Tick.Equal(seenRunning):
			d = Decision{Action: GiveUp, Tick: last.Tick}
		default:
			d = run(last.Tick)
		}
		decisions = append(decisions, d)
	}
	return decisions
}

// FirstRequested returns the run of the oldest tick whose rerun an operator has requested, or the zero decision.
func (r Rules) FirstRequested(now time.Time, e *history.Entries) Decision {
	for _, d := range r.Idle(now, e, time.Time{}) {
		if d.Requested {
			return d
		}
	}
	return Decision{}
}

// admitIdle is Admit for a decision of Idle or Again. The job may have changed since.
func (r Rules) admitIdle(now time.Time, c Claim) Decision {
	if c.Rerun > 0 {
		if d := r.Again(now, c.Tick, c.Entries); d.Rerun == c.Rerun {
			return d
		}
		return skip(c.Tick, NotDue)
	}

	c.History = &c.Entries.History
	last := c.History.Status(c.Tick, now)
	switch {
	case last.Rerun > 0, !last.AwaitsTakeover, c.Entries.Pause.Active:
		return skip(c.Tick, NotDue)
	case r.recordMayHaveExpired(now, c):
		return skip(c.Tick, TooOld)
	}
	return run(c.Tick)
}

// Interest is what an idle node polls.
type Interest uint8

const (
	InNothing  Interest = iota // It only checks the history now and then.
	InRequests                 // the last request for a rerun
	InHistory                  // all entries, since a run is in progress or is to come
)

// Interest returns what a node polls that has last read e. The pause in e is ignored.
func (r Rules) Interest(now time.Time, e history.Entries) Interest {
	e.Pause = history.Pause{}
	switch {
	case e.History.Running != nil, len(r.Idle(now, &e, time.Time{})) > 0:
		return InHistory
	case !e.History.LatestRerunnable(now).IsZero():
		return InRequests
	}
	return InNothing
}
