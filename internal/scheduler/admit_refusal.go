package scheduler

import (
	"time"

	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file says why the rules have refused a tick.

// Blocked is the Reason of a Refusal if the job's mutex is held. It has no type, since pawl.TickBlocked has none.
const Blocked = "blocked"

// Refusal says why a call has not run a tick. It is no error, so it reaches a user only through [Reporter.TickError].
type Refusal struct {
	Name   string
	Tick   time.Time
	Reason due.Reason   // one that a pawl.TickError can have
	Run    *history.Run // the run that Reason refers to, or nil
	Pause  history.Pause

	Decision due.Decision // of admit, or zero

	// Held is the response of the job's mutex, or nil. It is a *driver.HeldError if the call has only read who holds that.
	Held error

	own      *history.Run // Run, if that is a run of the tick itself and not one that blocks it
	changing bool         // another node is between a lock and the history, so a call in a moment may know more

	// The caller waits until then, whatever its own limit: behind a rerun that an operator has requested, or for a node that
	// may have finished the tick during an outage. Otherwise it is zero.
	waitUntil time.Time
}

// isByOtherLine reports whether the tick has succeeded or is running, but with the command of another crontab line.
func (r *Refusal) isByOtherLine(c plan.Call) bool {
	run := r.own
	return run != nil && (run.Outcome == history.Succeeded || run.Outcome == history.Running) && run.Rerun == 0 &&
		c.IsOtherLine(run.Origin, run.Started)
}

// refusalByRun returns the refusal of a tick that the history explains. run is the tick's last run, or nil.
func (c *call) refusalByRun(tick time.Time, reason due.Reason, run *history.Run, pause history.Pause) *Refusal {
	if run != nil && run.Outcome == history.Unknown {
		run = nil
	}
	return &Refusal{Name: c.name, Tick: tick, Reason: reason, Run: run, Pause: pause, own: run}
}

// refusalByDecision returns the refusal that d is for claim. held is the response of the job's mutex, or nil.
func (c *call) refusalByDecision(claim due.Claim, d due.Decision, held error) *Refusal {
	r := &Refusal{Name: c.name, Tick: claim.Tick, Reason: Blocked, Pause: claim.Pause, Decision: d, Held: held}
	switch d.Reason {
	case due.Paused:
		r.Reason = due.Paused
	case due.TooOld, due.Missed:
		r.Reason = due.Skipped
	case due.Running:
		r.Reason, r.waitUntil = due.Running, d.Until
	}
	if held != nil && claim.History != nil {
		r.Run = claim.History.Running
		if r.Run != nil && r.Run.Requested && r.Run.Outcome == history.Running { // A rerun displaces no tick.
			r.waitUntil = d.Until
		}
	}
	return r
}
