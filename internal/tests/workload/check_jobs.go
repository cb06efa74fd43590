package workload

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl"
)

// checkOnce: a result is that of a successful run, no other run begins within the window of a recorded one, and a run
// is recorded if nothing is wrong.
func checkOnce(a *analysis) {
	for _, c := range a.Calls {
		if c.Step.Do != "once" || c.Process.Exit == Crashed {
			continue
		}
		if c.Err != nil {
			a.checkUnrecorded(c)
			continue
		}
		if !a.isResult(c.Result) {
			a.failf("%v got %d, the result of no successful run", c, c.Result)
			continue
		}
		a.checkWindow(a.Calls[c.Result-1].Leases[0], c)
	}
}

// isResult reports whether id is that of a call whose run may have been recorded.
func (a *analysis) isResult(id int) bool {
	return id > 0 && id <= len(a.Calls) && a.Calls[id-1].succeeded()
}

// succeeded reports whether c is a Once whose function has returned nil.
func (c *Call) succeeded() bool {
	return c.Step.Do == "once" && len(c.Leases) == 1 && c.Leases[0].Finished && !c.Step.Fails
}

func (a *analysis) checkUnrecorded(c *Call) {
	if !c.succeeded() || c.Step.MaxHold > 0 || c.Process.Exit != "" || c.Step.ttl() < a.Traits.SafeTTL {
		return
	}
	run := c.Leases[0]
	if run.Lost == "" && run.TimeLeft > a.roundTrips(8)+a.Traits.Poll && !a.outages.overlaps(span{0, c.Ended}) &&
		!a.damaged(run.Name, span{c.Began, c.Ended}) && !a.crowded(run.Name, span{run.Done, c.Ended}) {
		a.failf("%v: %v, but nothing is wrong", c, c.Err)
	}
}

// checkWindow checks the runs after one whose result reader has got.
func (a *analysis) checkWindow(recorded *Lease, reader *Call) {
	window, since := recorded.Call.Step.window(), recorded.Granted
	if err := recorded.Call.Err; errors.Is(err, pawl.ErrLost) || errors.Is(err, pawl.ErrUnknown) {
		since = reader.Ended // It may have been recorded under a later hold, and others may have run before that.
	}
	for _, l := range a.leases[recorded.Name] {
		after := l.Granted - recorded.Done
		if l.Kind != Once || l.Granted <= since || l.Valid == 0 || after > window*98/100-5*time.Millisecond {
			continue
		}
		forgotten := window > a.maxTTL && len(a.of(MemberEmptied)) > 0
		if !forgotten && !a.deleted(recorded.Call, l.Granted) && !a.damaged(l.Name, span{recorded.Call.Began, l.Granted}) {
			a.failf("%v runs %v after the recorded run %v, whose window is %v", l, after, recorded, window)
		}
	}
}

// deleted reports whether a deletion of the result of run had begun by a moment. No other deletion excuses anything, so
// the other checks find one that removes a newer result or a hold.
func (a *analysis) deleted(run *Call, by Moment) bool {
	return slices.ContainsFunc(a.Calls, func(c *Call) bool { return c.Deleting != 0 && c.Deleting < by && c.Result == run.ID })
}

// checkDeletions: Inspect shows the result of a successful run. If nothing is wrong, DeleteResult succeeds unless that
// result is gone, and no later caller gets it.
func checkDeletions(a *analysis) {
	for _, c := range a.Calls {
		if c.Deleting == 0 {
			continue
		}
		if !a.isResult(c.Result) {
			a.failf("%v saw %d, the result of no successful run", c, c.Result)
			continue
		}
		name := c.Step.Locks[0].Name
		if !a.undisturbed(name) || c.Process.Exit != "" || c.Cancelled != 0 {
			continue
		}
		if c.Err != nil && !a.mayBeGone(c) {
			a.failf("%v: %q, but nothing is wrong", c, c.Err)
		}
		for _, later := range a.calls[name] {
			if c.Err == nil && later.Step.Do == "once" && later.Began > c.Ended && later.Result == c.Result {
				a.failf("%v got the result that %v had deleted", later, c)
			}
		}
	}
}

// mayBeGone reports whether the result that c deletes can have expired, or was deleted by another call.
func (a *analysis) mayBeGone(c *Call) bool {
	run := a.Calls[c.Result-1]
	return c.Ended-run.Leases[0].Done > run.Step.window()*98/100-5*time.Millisecond ||
		slices.ContainsFunc(a.Calls, func(other *Call) bool {
			return other != c && other.Deleting != 0 && other.Deleting < c.Ended && other.Result == c.Result
		})
}

// checkTickTwice: a tick that was run to its end, by a node that could record that, is not run again. Nor is
// one rerun of it.
func checkTickTwice(a *analysis) {
	if len(a.of(DataLost, ClockStepped, MemberEmptied)) > 0 {
		return
	}
	for _, first := range a.Runs {
		call := first.Job.Call
		if !first.Counts || !first.Recordable || a.cutOff(call.Process, span{call.Began, first.Job.Done + time.Second}) {
			continue
		}
		for _, again := range a.Runs {
			if again.claim() == first.claim() && again.Job.Granted > first.Job.Granted && again.Job.Valid != 0 {
				a.failf("the tick %v was run to its end by %v, and again by %v", first.Due, call, again.Job.Call)
			}
		}
	}
}

// claim identifies the Once of a run.
type claim struct {
	due   Moment
	rerun int
}

func (r *Run) claim() claim { return claim{r.Due, r.Rerun} }

// checkTickMissed: a tick is run if a node stands by for it, the backend responds, and no earlier run delays it.
func checkTickMissed(a *analysis) {
	period, jitter := a.Program.Period.Std(), a.Program.Jitter.Std()
	if period < time.Second || jitter > period/2 || len(a.of(DataLost, ClockStepped)) > 0 {
		return
	}
	if len(a.outages) > 0 && !a.survivable() {
		return
	}
	if slices.ContainsFunc(a.calls[scheduleName], func(c *Call) bool {
		return c.Step.MinHold > 0 || c.Step.Do == "turn" || c.Process.Exit == Crashed
	}) {
		return
	}
	for _, c := range a.calls[scheduleName] {
		standby := c.waiting()
		if a.Program.OnPlan { // it first looks for the records of 30 earlier ticks
			standby.from += a.roundTrips(30 * 4)
		}
		first := every(period).Next(a.Start.Add(standby.from)).Sub(a.Start)
		for due := first; due+period+jitter < standby.to; due += period {
			accounted := slices.ContainsFunc(a.Runs, func(r *Run) bool { return a.accountsFor(r, due) })
			if !accounted && !a.abandoned(due) && !a.mayBeExhausted(due, forever) && !a.mayBePaused(span{due, due + period + jitter}) {
				a.failf("the tick %v was not run, although %v stood by", due, c)
			}
		}
	}
}

// abandoned reports whether a node may have stopped between claiming a tick and running it, at the cost of the tick
// that is due. On some backends no other node takes a tick over. With SkipMissed, one that polls skips the tick if the
// next is due before it notices, and also all ticks until then.
func (a *analysis) abandoned(due Moment) bool {
	period := a.Program.Period.Std()
	return slices.ContainsFunc(a.calls[scheduleName], func(c *Call) bool {
		stopping := span{c.waiting().to, c.Ended + 1}
		mayHaveClaimed := func(tick Moment) bool {
			return stopping.overlaps(span{tick, tick + a.Program.Jitter.Std() + a.roundTrips(8)})
		}
		if a.Traits.NoTakeover && mayHaveClaimed(due) {
			return true
		}
		if a.Traits.Poll == 0 || !a.Program.SkipMissed {
			return false
		}
		noticed := c.Ended + a.idleLimit()
		for tick := due; tick > stopping.from-period; tick -= period {
			if mayHaveClaimed(tick) && noticed > max(due, tick+period) {
				return true
			}
		}
		return false
	})
}

// accountsFor reports whether r has run the tick that is due, or has kept the nodes from running it.
func (a *analysis) accountsFor(r *Run, due Moment) bool {
	margin := a.idleLimit()
	if r.Due == due {
		next := due + a.Program.Period.Std()
		takenOver := !r.Counts && r.Job.Lost != pawl.TooLong && !a.outlastedMutex(r) && !a.Traits.NoTakeover
		return !takenOver || r.Job.Done > next-margin
	}
	return r.Due < due && r.Job.Done > due-margin
}

// outlastedMutex reports whether r can have been abandoned: it went on after MaxHold, or for a TTL after another loss.
func (a *analysis) outlastedMutex(r *Run) bool {
	afterLoss := r.Job.Done - max(r.Job.Granted, r.Job.Valid)
	return r.Job.Lost == pawl.TooLong || r.lost() && afterLoss+a.Traits.Slack >= r.Job.Call.Step.ttl()
}

// defaultAttempts is the default of pawl.ScheduleOptions.Attempts.
const defaultAttempts = 2

// countedTicks is for how many unfinished ticks the history of a job counts attempts.
const countedTicks = 8

func (p *Program) attempts() int { return cmp.Or(p.Attempts, defaultAttempts) }

// checkAttempts: a tick is not started once it has used its attempts, if the nodes could store and read their count.
func checkAttempts(a *analysis) {
	if a.Traits.NoTakeover || len(a.of(DataLost, ClockStepped, MemberEmptied)) > 0 || a.calledAny("turn", "delete-job") {
		return
	}
	runs := slices.SortedFunc(slices.Values(a.Runs), func(x, y *Run) int { return cmp.Compare(x.Job.Granted, y.Job.Granted) })
	used := map[claim]int{}
	for i, r := range runs {
		switch {
		case !a.stored(r.Job.Call, a.starting(r)), a.rushed(r), len(used) >= countedTicks:
			clear(used)
			continue
		case i > 0 && a.revokedUnnoticed(runs[i-1]) && runs[i-1].Job.Done+a.storeTime() > a.starting(r).from:
			clear(used) // both nodes have written as the holder of the mutex
			continue
		case used[r.claim()] >= a.Program.attempts():
			a.failf("%v starts the tick %v, which has used %d attempts", r.Job.Call, r.Due, used[r.claim()])
		}
		if r.Counts {
			used[r.claim()] = 0
		} else if r.died() || r.endedByLoss(a.Program) {
			used[r.claim()]++
		}
	}
}

// calledAny reports whether the program has called one of the operations.
func (a *analysis) calledAny(operations ...string) bool {
	return slices.ContainsFunc(a.Calls, func(c *Call) bool { return slices.Contains(operations, c.Step.Do) })
}

// revokedUnnoticed reports whether the node of r may have lost the job's mutex without knowing that.
func (a *analysis) revokedUnnoticed(r *Run) bool {
	return a.damaged(scheduleName, span{a.starting(r).from, r.Job.Done + a.storeTime()})
}

// died reports whether the process of r has crashed before its function returned.
func (r *Run) died() bool {
	p := r.Job.Call.Process
	return p.Exit == Crashed && r.Job.Granted < p.Exiting && p.Exiting < r.Job.Done
}

// endedByLoss reports whether only the loss of the job's mutex or of the tick can have ended r, which does not count.
func (r *Run) endedByLoss(p *Program) bool {
	process := r.Job.Call.Process
	open := process.Exit == "" || process.Exiting > r.Job.Done+time.Millisecond
	return open && !r.interrupted(p) && r.Job.Lost != pawl.TooLong
}

// lost reports whether the job's mutex has expired or was revoked during r.
func (r *Run) lost() bool { return r.Job.Lost == pawl.Expired || r.Job.Lost == pawl.Revoked }

// interrupted reports whether the context of Run, and its grace period, may have ended before r did.
func (r *Run) interrupted(p *Program) bool {
	c := r.Job.Call
	return c.Cancelled != 0 && c.Cancelled+p.Grace.Std() < r.Job.Done+time.Millisecond
}

// mayBeExhausted reports whether the tick that is due can have used its attempts by a moment. Only an orderly shutdown
// that the node could store returns an attempt. A start that was stored counts even if the node then never calls its
// function, but only if the node cannot store that, or if damage gives its mutex to another node first.
func (a *analysis) mayBeExhausted(due, by Moment) bool {
	used := 0
	for _, r := range a.Runs {
		orderly := r.interrupted(a.Program) || r.Job.Lost == pawl.Closing
		ending := span{r.Job.Done, r.Job.Done + a.storeTime()}
		lostFirst := !r.Recordable && r.Job.Lost != pawl.Closing // its tick may have expired just before the shutdown
		returned := !r.Counts && orderly && !lostFirst && a.stored(r.Job.Call, ending) && !a.revokedUnnoticed(r) && !r.lost()
		if r.Due == due && r.Job.Granted < by && !returned {
			used++
		}
	}
	for _, c := range a.calls[scheduleName] {
		if c.Ended > due && !a.stored(c, span{max(c.Began, due), min(c.Ended, by)}) {
			return true
		}
	}
	for _, d := range a.damages {
		if (d.Name == "" || d.Name == scheduleName) && d.To > due && d.From < by {
			used++
		}
	}
	return used >= a.Program.attempts()
}

// checkGrace: the context of a scheduled function ends one grace period after that of Run, and no run begins meanwhile.
func checkGrace(a *analysis) {
	for _, r := range a.Runs {
		job, c := r.Job, r.Job.Call
		if c.Step.Do != "schedule" || c.Cancelled == 0 {
			continue
		}
		end := c.Cancelled + a.Program.Grace.Std()
		switch {
		case job.Granted > c.Cancelled+a.Traits.Slack:
			a.failf("%v begins at %v, but its context ended at %v", job, job.Granted, c.Cancelled)
		case job.Live > end+a.Traits.Slack:
			a.failf("the context of %v is live at %v, but its grace period ended at %v", job, job.Live, end)
		case !job.Finished && job.Lost == "" && r.Recordable && c.Process.Exit == "" && job.Done < end-a.Traits.Slack:
			a.failf("%v is cancelled at %v, but its grace period ends at %v", job, job.Done, end)
		}
	}
}
