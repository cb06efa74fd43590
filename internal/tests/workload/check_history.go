package workload

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// checkJobHistory: whatever the faults, the history of the job shows only what has happened. Without faults it is also
// up to date.
func checkJobHistory(a *analysis) {
	for _, c := range a.Calls {
		if c.Step.Do != "job" || c.Process.Exit != "" || errors.Is(c.Err, errors.ErrUnsupported) {
			continue
		}
		if c.Err != nil {
			if a.undisturbed(scheduleName) && c.Cancelled == 0 {
				a.failf("%v: %q, but nothing is wrong", c, c.Err)
			}
			continue
		}
		runs := []*pawl.JobRun{c.Job.Running, c.Job.Last, c.Job.LastSuccess, c.Job.LastFailure}
		for _, r := range c.Job.Recent() {
			runs = append(runs, &r)
		}
		for _, shown := range runs {
			if problem := a.judgeShown(c, shown); problem != "" {
				a.failf("%v sees %+v, but %s", c, *shown, problem)
			}
		}
		if s := c.Job.LastSuccess; s != nil && s.Outcome != pawl.OutcomeSucceeded {
			a.failf("%v sees %+v as the last success", c, *s)
		}
		a.checkUpToDate(c)
	}
}

// storeTime is how long a node may take to change the history of the job, if nothing is wrong.
func (a *analysis) storeTime() time.Duration {
	return a.roundTrips(8) + a.Traits.Poll + time.Duration(len(a.calls[scheduleName]))*a.Traits.Contention
}

// starting returns when the node of r has stored its start.
func (a *analysis) starting(r *Run) span { return span{r.Job.Granted - a.storeTime(), r.Job.Granted} }

// stored reports whether c had every chance to change the history of the job during s.
func (a *analysis) stored(c *Call, s span) bool {
	p := c.Process
	if p.Exit != "" && p.Exiting < s.to && !a.exitedCleanly(p) {
		return false
	}
	hurried := c.Step.MaxHold > 0 && c.Step.MaxHold.Std()/10 < a.storeTime()
	return !hurried && !a.outages.overlaps(span{s.from - recoveryTime, s.to})
}

// rushed reports whether r began so near the deadline of Run that a tenth of the time left may not store its start.
func (a *analysis) rushed(r *Run) bool {
	c := r.Job.Call
	deadline := c.Began + cmp.Or(c.Step.Timeout.Std(), defaultTimeout)
	return (c.Step.Do == "schedule" || c.byRunTick()) && c.Step.Cause == "" && (deadline-r.Job.Granted)/10 < a.storeTime()
}

// inHistory reports whether r was run by a method that stores a history.
func (r *Run) inHistory() bool { return r.Job.Call.Step.Do == "schedule" || r.Job.Call.Step.Callback }

// shows reports whether shown, which may be nil, is r. A run stores its start a little before its function is called.
func (a *analysis) shows(shown *pawl.JobRun, r *Run) bool {
	if shown == nil || !r.inHistory() || shown.Tick.Sub(a.Start) != r.Due || !ranOn(shown, r.Job.Call.Process) {
		return false
	}
	started := shown.Started.Sub(a.Start)
	return r.Job.Call.Began-a.Traits.Slack < started && started < r.Job.Granted+a.Traits.Slack
}

func ranOn(shown *pawl.JobRun, p *Process) bool { return strings.HasPrefix(shown.Node, p.String()+" ") }

// judgeShown returns what is wrong with a run that c sees, or "". shown may be nil.
func (a *analysis) judgeShown(c *Call, shown *pawl.JobRun) string {
	if shown == nil {
		return ""
	}
	ended := func(fits func(*Run) bool) bool {
		return slices.ContainsFunc(a.Runs, func(r *Run) bool { return a.shows(shown, r) && r.Job.Done < c.Ended && fits(r) })
	}
	var happened bool
	switch shown.Outcome {
	case pawl.OutcomeRunning:
		return "" // see checkUpToDate
	case pawl.OutcomeSkipped:
		tick := shown.Tick.Sub(a.Start)
		happened = shown.SkipReason != pawl.SkippedPaused || a.mayBePaused(span{tick, c.Ended})
	case pawl.OutcomeSucceeded:
		happened = ended(func(r *Run) bool { return r.Succeeded })
	case pawl.OutcomePanicked:
		happened = ended(func(r *Run) bool { return r.Panicked })
	case pawl.OutcomeInterrupted:
		happened = ended(func(r *Run) bool {
			return !r.Succeeded && !r.Panicked && (r.interrupted(a.Program) || r.Job.Call.Process.Exit != "")
		})
	case pawl.OutcomeLost:
		happened = ended(func(r *Run) bool { return !r.Panicked && (r.Job.Lost != "" || !r.Recordable) })
	case pawl.OutcomeFailed:
		if strings.Contains(shown.Error, "no attempts left") {
			happened = a.mayBeExhausted(shown.Tick.Sub(a.Start), c.Ended)
		} else if shown.Abandoned {
			happened = slices.ContainsFunc(a.Runs, func(r *Run) bool { return a.shows(shown, r) && a.outlastedMutex(r) })
		} else {
			happened = ended(func(r *Run) bool { return !r.Panicked && (!r.Succeeded || a.outlastedMutex(r)) })
		}
	case pawl.OutcomeDied:
		happened = slices.ContainsFunc(a.calls[scheduleName], func(node *Call) bool {
			return ranOn(shown, node.Process) && a.mayHaveVanished(node, c.Ended)
		})
	}
	if !happened {
		return "no run has ended in that way"
	}
	return ""
}

// mayHaveVanished reports whether the job's mutex can have been free by a moment, while c had not stored an outcome.
func (a *analysis) mayHaveVanished(c *Call, by Moment) bool {
	s := span{c.Began, by}
	return !a.stored(c, s) || a.damaged(scheduleName, s) || c.Step.MaxHold > 0 || c.Step.NoKeepalive ||
		c.Step.ttl() < a.Traits.SafeTTL
}

// checkUpToDate checks that c sees the run in progress, and the runs that have ended, if nothing is wrong.
func (a *analysis) checkUpToDate(c *Call) {
	vanished := func(node *Call) bool { return a.mayHaveVanished(node, c.Ended) }
	if slices.ContainsFunc(a.calls[scheduleName], vanished) || a.calledAny("delete-job") {
		return
	}
	lacks := func(shown *pawl.JobRun, r *Run) bool {
		return shown == nil || shown.Started.Sub(a.Start) < a.starting(r).from-a.Traits.Slack
	}
	for _, r := range a.Runs {
		ended := r.Job.Done+a.storeTime() < c.Began
		switch {
		case !r.inHistory():
		case r.Job.Granted < c.Began && r.Job.Done > c.Ended && !a.rushed(r) && !a.shows(c.Job.Running, r):
			a.failf("%v does not see that %v is running", c, r.Job)
		case ended && lacks(c.Job.Last, r):
			a.failf("%v does not see that %v has ended", c, r.Job)
		case ended && r.Succeeded && lacks(c.Job.LastSuccess, r):
			a.failf("%v does not see that %v has succeeded", c, r.Job)
		}
	}
}
