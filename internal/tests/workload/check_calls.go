package workload

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// This file checks the calls of RunTick that wait beyond the next tick.

// firstTryLimit is how long RunTick may take without that counting as a wait.
const firstTryLimit = time.Second

// tickOf returns the tick that a call of the operation "turn" has passed.
func (a *analysis) tickOf(c *Call) Moment {
	return a.Start.Add(c.Began).Truncate(a.Program.Period.Std()).Sub(a.Start)
}

// checkSuperseded: RunTick does not start a tick once the next is due, unless it takes a run over.
func checkSuperseded(a *analysis) {
	for _, r := range a.Runs {
		c := r.Job.Call
		next := r.Due + a.Program.Period.Std()
		admitted := r.Job.Granted - historyLimit - a.Traits.Slack // or later
		if c.byRunTick() && r.Rerun == 0 && admitted > max(next, c.Began+firstTryLimit) && !a.mayHaveBegun(r) {
			a.failf("%v starts the tick %v at %v, although the next was due at %v", c, r.Due, r.Job.Granted, next)
		}
	}
}

// mayHaveBegun reports whether the history can have shown an attempt of the tick of r before r. A node may store its
// start, and then stop or lose its locks before it calls the function.
func (a *analysis) mayHaveBegun(r *Run) bool {
	if slices.ContainsFunc(a.Runs, func(o *Run) bool { return o.Due == r.Due && o.Job.Granted < r.Job.Granted }) {
		return true
	}
	return slices.ContainsFunc(a.calls[scheduleName], func(c *Call) bool {
		forTick := c.Step.Do == "schedule" || c.Step.Do == "turn" && a.tickOf(c) == r.Due
		notStarted := c.Err != nil && strings.Contains(c.Err.Error(), "before its run began")
		stopped := c.Cancelled != 0 || c.Process.Exit != "" || notStarted
		return forTick && c != r.Job.Call && c.Began < r.Job.Granted && (stopped || c.Step.Do == "schedule")
	})
}

// wasSuperseded reports whether c has skipped its tick for the next one.
func (c *Call) wasSuperseded() bool {
	refusal, ok := errors.AsType[*pawl.TickError](c.Err)
	return ok && refusal.Reason == pawl.TickSkipped && strings.Contains(refusal.Error(), "the next tick")
}

// checkFalseSkips: RunTick gives way to the next tick only when that is due, and not if a run of its own tick has died
// whose start was stored.
func checkFalseSkips(a *analysis) {
	for _, c := range a.Calls {
		if !c.wasSuperseded() {
			continue
		}
		tick := a.tickOf(c)
		if c.Ended < tick+a.Program.Period.Std() {
			a.failf("%v: %q, but the next tick is not due", c, c.Err)
		}
		if a.calledAny("delete-job") || a.damaged(scheduleName, span{0, c.Ended}) {
			continue
		}
		for _, r := range a.Runs {
			stored := r.inHistory() && a.stored(r.Job.Call, a.starting(r)) && !a.rushed(r)
			if r.Due == tick && r.died() && stored && r.Job.Granted < c.Ended-runTickLimit {
				a.failf("%v: %q, but it had to take over from %v", c, c.Err, r.Job.Call)
			}
		}
	}
}
