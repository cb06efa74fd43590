package due

import (
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has the decisions between the claim of a tick and the call of the function. They are the same for all
// callers, except for this:
//
//	                                    Run                  RunTick                  Try
//	the tick or the mutex is held       it queues            it polls                 it returns
//	the tick is superseded in a wait    skipped, recorded    skipped, not recorded    (it does not wait)
//	likewise, a takeover                run, but SkipMissed  run                      (it does not wait)
//	it was superseded before the call   (see After)          run                      run
//	the last tick of a plan             recorded 30 days     recorded 30 days         recorded an hour

// Claim is what a node knows about a tick whose Once it holds, or that of a rerun of it.
type Claim struct {
	Tick    time.Time
	Rerun   int       // see Decision
	Resumed bool      // an idle node takes over the tick's own run
	Called  time.Time // when RunTick was called, the command began to wait for its backend, or a node's wait for a slot ended
	Retried bool      // this is not the caller's first try

	Inherited bool          // the node has waited for another holder, which has not recorded the tick
	Waited    bool          // the job's mutex had another holder
	RoundTrip time.Duration // to the backend

	// These are read after the claim.
	History *history.History // nil: not read. It is empty if the job has none
	Pause   history.Pause
	Entries *history.Entries // instead of those two if the tick IsPast, once the node has the job's mutex
}

// IsPast reports whether the tick was run or skipped before, so that the history decides about the run and not the plan.
func (c Claim) IsPast() bool { return c.Rerun > 0 || c.Resumed }

// Latency alone must not make nodes skip their ticks, or a job with a very short period would never run.
const (
	// A node does not wait for the job's mutex if the next tick follows its own within this many round trips. Such ticks
	// would join the queue faster than their nodes can skip them.
	queueRoundTrips = 5
	// Unless the backend has failed, a node of Run still runs a tick that is at most this many round trips old. A wait
	// for a slot does not count, or the jobs whose turn comes just before the next tick would lose it again and again.
	skipRoundTrips = 20
	// A first try of RunTick counts as a wait if it takes longer than this. A new process has measured no round trip.
	maxFirstTry = time.Second
)

// Queues reports whether the node waits in the backend's queue if the tick or the job's mutex is held.
func (r Rules) Queues(c Claim) bool { return r.Caller == history.ByRun && !c.IsPast() }

// NeedsToAdmit returns what a node must read, besides the pause, before it calls Admit for a tick's own run. If the pause
// covers the tick, it needs the history in any case.
func (r Rules) NeedsToAdmit(now time.Time, c Claim) Evidence {
	switch age := now.Sub(c.Tick); {
	case age > plan.MaxClockSkew: // Under an earlier plan its record may have lasted only this long.
		return History
	case r.Caller == history.ByRunTick && r.superseded(now, c): // Only the history shows a takeover.
		return History
	case age > history.ShortestKeep, c.Inherited, r.Caller != history.ByRun:
		return HistoryIfAtHand
	}
	return Nothing
}

// Admit decides whether a tick without a record may start. The node calls it before and after it acquires the job's
// mutex.
//
// A tick that is superseded during a wait gives way to the next one. A takeover does not: its run has begun, and may
// have left work half done.
func (r Rules) Admit(now time.Time, c Claim) Decision {
	byRun := r.Caller == history.ByRun
	switch {
	case c.IsPast():
		return r.admitIdle(now, c)
	case r.recordMayHaveExpired(now, c):
		return skip(c.Tick, TooOld)
	case c.Pause.Active && c.isTakeover(): // It is taken over after the pause.
		return skip(c.Tick, Paused)
	case c.Pause.Active && r.isBackfill(now, c): // The history would not list it as skipped, so no rerun could reach it.
		return skip(c.Tick, Paused)
	case c.Pause.Covers(c.Tick) && !c.hasBegun():
		return skipForGood(c.Tick, Paused)
	case !r.superseded(now, c):
		return run(c.Tick)
	case byRun && (r.SkipMissed || !c.isTakeover()): // Another node that waits for it must not run it even later.
		return skipForGood(c.Tick, Missed)
	case !c.isTakeover(): // A program may still pass it on purpose.
		return skip(c.Tick, Missed)
	}
	return run(c.Tick)
}

// recordMayHaveExpired reports whether the tick may have been run to its end, although it has no record.
func (r Rules) recordMayHaveExpired(now time.Time, c Claim) bool {
	age := now.Sub(c.Tick)
	if age >= r.Keep(c.Tick) {
		return true
	}
	if c.History == nil {
		return false
	}
	for _, l := range c.History.Lifetimes() {
		if !l.Has(c.Tick) || age < l.Keep {
			continue
		}
		// Unless the lifetime is known to be that of another plan, the tick may well have had a longer one.
		otherPlan := l.Keep != 0 && l.Keep != r.Keep(l.Last)
		if otherPlan || mayBeFinished(now, c.History, c.Tick) {
			return true
		}
	}
	return false
}

// mayBeFinished reports whether h shows a run that has finished tick, or may have lost such a run.
func mayBeFinished(now time.Time, h *history.History, tick time.Time) bool {
	s := h.Status(tick, now)
	switch s.Outcome {
	case history.Unknown:
		return !h.ListsRunsOf(tick, now)
	case history.Succeeded, history.Failed, history.Panicked: // A stored run may lack Final.
		return true
	}
	return s.Final || s.Rerun > 0
}

// superseded reports whether the next tick has become due while the caller waited.
func (r Rules) superseded(now time.Time, c Claim) bool {
	deadline := r.Deadline(c.Tick)
	switch r.Caller {
	case history.ByRun:
		old := min(now.Sub(c.Tick), now.Sub(c.Called)) > skipRoundTrips*c.RoundTrip
		waited := c.Retried || old && (c.Waited || c.Inherited || r.SkipMissed)
		return waited && now.After(deadline)
	case history.ByRunTick:
		waited := c.Retried || now.Sub(c.Called) > maxFirstTry
		return waited && c.Called.Before(deadline) && !now.Before(deadline)
	}
	return false
}

// isBackfill reports whether RunTick was called for an earlier tick that the job has never waited for, nor was paused at.
// The first call after an edit of the plan has such a tick too, but that one is due.
func (r Rules) isBackfill(now time.Time, c Claim) bool {
	if r.Caller != history.ByRunTick || c.History == nil || !c.History.Follows(r.Plan) || c.Pause.WasActive(c.Tick) {
		return false
	}
	return c.Tick.Before(c.History.Pending) && c.History.Status(c.Tick, now).Outcome == history.Unknown
}

// isTakeover reports whether a run of the tick has begun. Without a history, any earlier holder may have begun one.
func (c Claim) isTakeover() bool {
	if c.History == nil || c.History.Version == 0 {
		return c.Inherited
	}
	return c.hasBegun()
}

// hasBegun reports whether the history shows a run of the tick.
func (c Claim) hasBegun() bool {
	if c.History == nil {
		return false
	}
	s := c.History.Status(c.Tick, c.Tick)
	return s.HasBegun() || c.History.Starts(history.Run{Tick: c.Tick}) > 0
}

// LacksOutcome reports whether the history shows a run of the tick whose node has not reported its end.
func (c Claim) LacksOutcome() bool {
	h := c.History
	if c.Entries != nil {
		h = &c.Entries.History
	}
	if h == nil {
		return false
	}
	s := h.Status(c.Tick, c.Tick)
	return s.Outcome == history.Running || s.Outcome == history.Died && !s.Final
}

// Blocked decides whether and how long the caller waits if the job's mutex is held. One that does not queue releases
// the tick meanwhile.
func (r Rules) Blocked(c Claim) Decision {
	deadline := r.Deadline(c.Tick)
	frequent := r.Queues(c) && deadline.Sub(c.Tick) < queueRoundTrips*c.RoundTrip
	switch {
	case c.isTakeover(): // The node that died may still hold the mutex.
		return wait(c.Tick, time.Time{})
	case c.Inherited, !r.SkipMissed && !frequent: // A node may also die before it has stored its start.
		return wait(c.Tick, deadline)
	case !frequent && c.History != nil && c.History.Running != nil && c.History.Running.Requested: // It displaces no tick.
		return wait(c.Tick, deadline)
	case !r.Queues(c) && c.History == nil: // It may be a takeover or a rerun, which a later call can still start.
		return skip(c.Tick, Overlap)
	}
	return skipForGood(c.Tick, Overlap)
}

// Attempt returns next with the number of its attempt. If the function must not be called, it instead returns the run
// that has ended the tick or rerun. h has no run in progress. lost is the node's last run that lost a lock, or nil: it
// bounds the attempts even if h could not be read.
func (r Rules) Attempt(next history.Run, h *history.History, lost *history.Run) history.Run {
	starts := h.Starts(next)
	last := h.Status(next.Tick, next.Started)
	continues := starts > 0 && last.Listed && next.SameClaim(&last.Run)
	if continues && (last.Final || last.Outcome == history.Succeeded) { // Only the record is missing.
		return last.Run
	}
	if next.Rerun == 0 {
		next.After = last.After
		if starts == 0 && last.Final || last.Rerun > 0 { // An attempt's number names a rerun, so it must not repeat.
			next.After = last.Attempt
		}
	}
	if next.SameClaim(lost) {
		starts = max(starts, lost.Attempt-next.FirstAttempt()+1)
	}
	if starts < r.Attempts {
		next.Attempt = next.FirstAttempt() + starts
		return next
	}
	if continues {
		next = last.Run
	}
	next.Attempt = next.FirstAttempt() + starts - 1
	next.Outcome = history.Failed
	next.Error = fmt.Sprintf("it has no attempts left: its node died or lost the lock in attempt %d of %d", next.Attempt, next.Attempt)
	return next
}
