package due

import (
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file has the decisions between the claim of a tick and the call of the function.

// Claim is what a node knows about a tick whose Once it holds.
type Claim struct {
	Tick      time.Time
	Keep      time.Duration // how long its record lasts
	Pause     history.Pause // read after the claim
	Takeover  bool          // an earlier holder has left it unfinished
	Retried   bool          // the backend has failed since it became due
	Waited    bool          // the job's mutex had another holder
	RoundTrip time.Duration // to the backend
}

// Latency alone must not make nodes skip their ticks, or a job with a very short period would never run.
const (
	// A node does not wait for the job's mutex if the next tick follows its own within this many round trips. Such ticks
	// would join the queue faster than their nodes can skip them.
	queueRoundTrips = 5
	// Unless the backend has failed, a node that has the job's mutex runs a tick that is at most this many round trips old.
	skipRoundTrips = 20
)

// Claimed decides whether the node goes on to acquire the job's mutex.
func (r Rules) Claimed(now time.Time, c Claim) Decision {
	switch {
	case now.Sub(c.Tick) > c.Keep: // Another node may have run it.
		return skip(c.Tick, TooOld)
	case c.Pause.Covers(c.Tick):
		return skip(c.Tick, Paused)
	}
	return run(c.Tick)
}

// Blocked decides whether and how long the node waits if the job's mutex is held.
func (r Rules) Blocked(c Claim) Decision {
	deadline := r.Deadline(c.Tick)
	frequent := deadline.Sub(c.Tick) < queueRoundTrips*c.RoundTrip
	switch {
	case c.Takeover: // The node that died may still hold the mutex.
		return wait(c.Tick, time.Time{})
	case r.SkipMissed, frequent:
		return skip(c.Tick, Overlap)
	}
	return wait(c.Tick, deadline)
}

// Acquired decides whether the tick is still to be run when the node has both locks.
//
// A tick that an earlier run or a failure has delayed gives way to the next one, once that is due. A takeover does not,
// unless SkipMissed is set: its run has begun, and may have left work half done.
func (r Rules) Acquired(now time.Time, c Claim) Decision {
	old := now.Sub(c.Tick) > skipRoundTrips*c.RoundTrip
	missed := r.SkipMissed && (old || c.Retried)
	delayed := (c.Waited && old || c.Retried) && !c.Takeover
	switch {
	case c.Pause.Covers(c.Tick):
		return skip(c.Tick, Paused)
	case (missed || delayed) && now.After(r.Deadline(c.Tick)):
		return skip(c.Tick, Missed)
	}
	return run(c.Tick)
}

// Attempt returns next with the number of its attempt. If the function must not be called, it instead returns the run
// that has ended the tick or rerun. h has no run in progress. lost is the node's last run that lost a lock, or nil: it
// bounds the attempts even if h could not be read.
func (r Rules) Attempt(next history.Run, h *history.History, lost *history.Run) history.Run {
	starts := h.Starts(next)
	last := h.LastAttempt(next.Tick)
	continues := starts > 0 && next.SameClaim(last) && last.Outcome != history.Skipped
	if continues && (last.Final || last.Outcome == history.Succeeded) { // Only the record is missing.
		return *last
	}
	if next.SameClaim(lost) {
		starts = max(starts, lost.Attempt-next.FirstAttempt()+1)
	}
	if starts < r.Attempts {
		next.Attempt = next.FirstAttempt() + starts
		return next
	}
	if continues {
		next = *last
	}
	next.Attempt = next.FirstAttempt() + starts - 1
	next.Outcome = history.Failed
	next.Error = fmt.Sprintf("the tick %s has no attempts left: its node died or lost the lock in attempt %d of %d",
		plan.Format(next.Tick), next.Attempt, next.Attempt)
	return next
}
