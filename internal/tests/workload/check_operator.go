package workload

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// rerunLimit is the documented time within which a node starts a requested rerun.
const rerunLimit = 15 * time.Second

// requestOf returns the rerun that c has requested, if any.
func (a *analysis) requestOf(c *Call) (_ claim, ok bool) {
	if c.Step.Do != "rerun-job" || c.Job == nil || c.Job.Rerunnable == nil {
		return claim{}, false
	}
	return claim{c.Job.Rerunnable.Tick.Sub(a.Start), c.Job.Rerunnable.Attempt + 1}, true
}

// checkReruns: a tick is rerun only on request, or as an allowed retry until the next tick.
func checkReruns(a *analysis) {
	for _, r := range a.Runs {
		if r.Rerun == 0 {
			continue
		}
		requested := slices.ContainsFunc(a.Calls, func(c *Call) bool {
			request, ok := a.requestOf(c)
			return ok && request == r.claim() && c.Began < r.Job.Granted
		})
		retried := r.Rerun <= a.Program.Retries+1 && slices.ContainsFunc(a.Runs, func(o *Run) bool {
			return o.Due == r.Due && o.Rerun < r.Rerun && !o.Succeeded && !o.Panicked && o.Job.Lost != pawl.TooLong
		})
		switch {
		case !requested && !retried:
			a.failf("%v reruns the tick %v unasked", r.Job.Call, r.Due)
		case !requested && r.Job.Granted > r.Due+a.Program.Period.Std()+historyLimit+a.Traits.Slack:
			a.failf("%v retries the tick %v after the next one", r.Job.Call, r.Due)
		}
	}
}

// checkRerunMissed: if nothing is wrong and a node stands by, a request is followed by a run.
func checkRerunMissed(a *analysis) {
	hinders := func(c *Call) bool { return c.Step.MinHold > 0 || a.mayHaveVanished(c, forever) }
	if slices.ContainsFunc(a.calls[scheduleName], hinders) || a.calledAny("turn", "delete-job") {
		return
	}
	for _, c := range a.Calls {
		request, ok := a.requestOf(c)
		s := span{c.Began, c.Ended + rerunLimit}
		if !ok || c.Err != nil || c.Process.Exit != "" || s.to > request.due+a.Program.Period.Std() || a.mayBePaused(s) {
			continue
		}
		standby := slices.ContainsFunc(a.calls[scheduleName], func(node *Call) bool {
			return node.waiting().from < c.Ended && node.waiting().to > s.to
		})
		ran := slices.ContainsFunc(a.Runs, func(r *Run) bool { return s.overlaps(span{r.Job.Granted, r.Job.Done + 1}) })
		if standby && !ran {
			a.failf("no node has rerun the tick %v for %v", request.due, c)
		}
	}
}

// checkPauses: a tick of a pause is never run, except by a rerun after that pause.
func checkPauses(a *analysis) {
	if len(a.of(DataLost, ClockStepped, MemberEmptied)) > 0 || a.calledAny("delete-job") {
		return
	}
	for _, pause := range a.Calls {
		if pause.Step.Do != "pause-job" || pause.Err != nil || pause.Process.Exit == Crashed {
			continue
		}
		resumed := forever
		for _, c := range a.Calls {
			if c.Step.Do == "resume-job" && c.Ended > pause.Began {
				resumed = min(resumed, c.Began)
			}
		}
		for _, r := range a.Runs {
			during := r.Due > pause.Ended+a.Traits.Slack && r.Due < resumed-a.Traits.Slack
			if during && (r.Rerun == 0 || r.Job.Granted < resumed) {
				a.failf("%v runs the tick %v, although %v has paused the job", r.Job.Call, r.Due, pause)
			}
		}
	}
}

// mayBePaused reports whether the job can have been paused at some time during s.
func (a *analysis) mayBePaused(s span) bool {
	return slices.ContainsFunc(a.Calls, func(pause *Call) bool {
		if pause.Step.Do != "pause-job" || pause.Began > s.to {
			return false
		}
		resumed := slices.ContainsFunc(a.Calls, func(c *Call) bool {
			return c.Step.Do == "resume-job" && c.Err == nil && c.Began > pause.Ended && c.Ended < s.from
		})
		return !resumed || !a.undisturbed(scheduleName)
	})
}
