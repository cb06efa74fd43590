// Package due decides what a node of a scheduled job does next. It does no I/O and reads no clock: the node reads, calls
// a method of [Rules], and applies the [Decision].
//
//	Start ──► Claimed ──► Blocked ──► Acquired ──► Attempt ──► (the run) ──► After
//	             ▲                                    ▲                        │
//	             │                                    └─── a rerun ─── Again ◄─┤
//	             └──────────────────────── the next tick ──────────────────────┘
//
// No decision excludes another node. Only the Once of a tick or a rerun, and the job's mutex, do that.
package due

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// Rules are the plan and the options of a job, with their defaults applied.
type Rules struct {
	Plan       plan.Plan
	Periodic   bool // even a first deployment runs the current period
	SkipMissed bool
	Jitter     time.Duration
	Attempts   int
	Retries    int
	RetryDelay time.Duration
}

// Decision is what to do about a tick.
type Decision struct {
	Action Action
	Tick   time.Time
	Until  time.Time // of Wait; zero: no limit
	Reason Reason    // of Skip
	Rerun  int       // of Run: the first attempt of a rerun, which names its Once; 0: the tick's own run
}

// Action is the kind of a Decision.
type Action string

const (
	Run  Action = "run"
	Wait Action = "wait"
	Skip Action = "skip"
)

// Reason says why a tick is not run.
type Reason string

const (
	Paused  = Reason(history.Paused)
	Overlap = Reason(history.Overlap) // another run holds the job's mutex
	Missed  = Reason(history.Missed)  // it has passed during a downtime, an outage or a run

	NotDue    Reason = "not due"   // it has had its turn, or precedes the deployment of the plan
	TooOld    Reason = "too old"   // its record may have expired
	Running   Reason = "running"   // on another node
	Succeeded Reason = "succeeded" // already
	Failed    Reason = "failed"    // and neither a retry nor a rerun is due
	Skipped   Reason = "skipped"   // earlier, and no rerun is due
	Unknown   Reason = "unknown"   // the history has no outcome
)

func run(tick time.Time) Decision { return Decision{Action: Run, Tick: tick} }

func wait(tick, until time.Time) Decision { return Decision{Action: Wait, Tick: tick, Until: until} }

func skip(tick time.Time, why Reason) Decision {
	return Decision{Action: Skip, Tick: tick, Reason: why}
}

// LastTickRetention is how long the last tick of a plan stays due and recorded.
const LastTickRetention = 30 * 24 * time.Hour

// Deadline returns when tick is superseded: when the next tick is due on every node.
func (r Rules) Deadline(tick time.Time) time.Time {
	if next := r.Plan.Next(tick); !next.IsZero() {
		return next.Add(r.Jitter)
	}
	return tick.Add(LastTickRetention)
}

// Record is the record of a tick.
type Record struct {
	Tick time.Time // zero: there is no record
	Next time.Time // the next tick of the plan that recorded it; zero: unknown
}

// Evidence is what Start needs to know.
type Evidence uint8

const (
	Nothing         Evidence = iota
	HistoryIfAtHand          // the history, unless the backend fails
	History                  // the history, and if NeedsRecord says so a record
)

// Needs returns what a node must read before it calls Start.
func (r Rules) Needs(now time.Time) Evidence {
	_, single := r.Plan.(plan.Single)
	switch {
	case single, plan.Last(r.Plan, now).IsZero():
		return Nothing
	case r.SkipMissed:
		return HistoryIfAtHand
	case r.Periodic:
		return Nothing
	}
	return History
}

// NeedsRecord reports whether h leaves it open if the plan was deployed before its latest tick. That is so if h has
// expired, or was written by a release that does not store its plan's period.
func (r Rules) NeedsRecord(h *history.History) bool {
	if h.Last == nil {
		return h.Running == nil
	}
	return h.Period.IsZero() && plan.Has(r.Plan, h.Last.Tick)
}

// Start decides about the latest tick for a node that starts. earlier is the latest record before that tick.
func (r Rules) Start(now time.Time, h *history.History, earlier Record) Decision {
	if tick, ok := r.Plan.(plan.Single); ok {
		return run(time.Time(tick))
	}
	latest := plan.Last(r.Plan, now)
	if latest.IsZero() {
		first := r.Plan.Next(now)
		return wait(first, first)
	}
	last := h.LastAttempt(latest)
	switch {
	case last != nil && last.Outcome == history.Running: // Its node may be about to stop, as in a rolling deployment.
		return run(latest)
	case r.SkipMissed:
		return skip(latest, Missed)
	case r.Periodic:
		return run(latest)
	case isFinished(last) && !r.ranPrevious(h, latest): // A more frequent plan may have run it, whose records expire sooner.
		return skip(latest, NotDue)
	case last != nil && last.Outcome != history.Skipped: // Only its Once can tell whether it is finished.
		return run(latest)
	case h.Next.Equal(latest), h.Follows(r.Plan) && h.Awaits(latest): // A node has waited for it.
		return run(latest)
	case r.NeedsRecord(h) && r.wrote(earlier):
		return run(latest)
	}
	return skip(latest, NotDue)
}

// isFinished reports whether the last attempt of a tick, which may be nil, leaves nothing to take over under its Once.
func isFinished(last *history.Run) bool {
	if last == nil {
		return false
	}
	switch last.Outcome {
	case history.Succeeded, history.Failed, history.Panicked: // A node of e5246f07 does not store Final.
		return true
	}
	return last.Final || last.Rerun > 0
}

// ranPrevious reports whether one of the latest runs is that of the plan's tick before tick.
func (r Rules) ranPrevious(h *history.History, tick time.Time) bool {
	previous := plan.Last(r.Plan, tick.Add(-1))
	return slices.ContainsFunc(h.Ended(), func(o history.Run) bool { return o.Tick.Equal(previous) })
}

// wrote reports whether record exists, and shows no other plan.
func (r Rules) wrote(record Record) bool {
	return !record.Tick.IsZero() && (record.Next.IsZero() || record.Next.Equal(r.Plan.Next(record.Tick)))
}

// After decides what follows tick, which the node has finished with. A Wait for the zero tick means that the plan has
// ended. The only error is plan.ErrStuck.
func (r Rules) After(now, tick time.Time) (Decision, error) {
	next := r.Plan.Next(tick)
	switch {
	case !next.IsZero() && !next.After(tick):
		return Decision{}, plan.ErrStuck
	case next.IsZero(), next.After(now):
		return wait(next, next), nil
	}
	if latest := plan.Last(r.Plan, now); latest.After(next) {
		next = latest
	}
	if r.SkipMissed {
		return skip(next, Missed), nil
	}
	return run(next), nil
}
