package workload

import (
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
		if c.Result < 1 || c.Result > len(a.Calls) || !a.Calls[c.Result-1].succeeded() {
			a.failf("%v got %d, the result of no successful run", c, c.Result)
			continue
		}
		a.checkWindow(a.Calls[c.Result-1].Leases[0])
	}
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

// checkWindow checks the runs after one that is known to be recorded.
func (a *analysis) checkWindow(recorded *Lease) {
	window := recorded.Call.Step.window()
	for _, l := range a.leases[recorded.Name] {
		after := l.Granted - recorded.Done
		if l.Kind != Once || l.Granted <= recorded.Granted || l.Valid == 0 || after > window*98/100-5*time.Millisecond {
			continue
		}
		forgotten := window > a.maxTTL && len(a.of(MemberEmptied)) > 0
		if !forgotten && !a.damaged(l.Name, span{recorded.Call.Began, l.Granted}) {
			a.failf("%v runs %v after the recorded run %v, whose window is %v", l, after, recorded, window)
		}
	}
}

// checkTickTwice: a tick that was run to its end, by a node that could record that, is not run again.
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
			if again.Due == first.Due && again.Job.Granted > first.Job.Granted && again.Job.Valid != 0 {
				a.failf("the tick %v was run to its end by %v, and again by %v", first.Due, call, again.Job.Call)
			}
		}
	}
}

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
			accounted := slices.ContainsFunc(a.Runs, func(r *Run) bool { return a.accountsFor(r, due, c) })
			if !accounted && !a.abandoned(due) {
				a.failf("the tick %v was not run, although %v stood by", due, c)
			}
		}
	}
}

// abandoned reports whether a node may have stopped between claiming the tick that is due and running it, on a backend
// where no other node takes it over.
func (a *analysis) abandoned(due Moment) bool {
	claiming := span{due, due + a.Program.Jitter.Std() + a.roundTrips(8)}
	return a.Traits.NoTakeover && slices.ContainsFunc(a.calls[scheduleName], func(c *Call) bool {
		return claiming.overlaps(span{c.waiting().to, c.Ended + 1})
	})
}

// accountsFor reports whether r has run the tick that is due, or has kept the node c from running it.
func (a *analysis) accountsFor(r *Run, due Moment, c *Call) bool {
	margin := a.idleLimit()
	if r.Due == due {
		next := due + a.Program.Period.Std()
		takenOver := !r.Counts && r.Job.Lost != pawl.TooLong && r.Job.Call != c && !a.Traits.NoTakeover
		return !takenOver || r.Job.Done > next-margin
	}
	return r.Due < due && r.Job.Done > due-margin
}
