package scheduler

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has one try of RunTick. If that gets no turn, it reads the history to say why.

// try acquires the tick or a rerun of it, without waiting.
func (c *tickCall) try(ctx context.Context) admission {
	if !plan.Has(c.plan, c.claim.Tick) {
		return c.tryRerun(ctx, admission{verdict: recorded})
	}
	a := c.admit(ctx, c.claim)
	switch {
	case ctx.Err() != nil:
	case a.verdict == recorded, a.isRefusedFor(due.TooOld):
		return c.tryRerun(ctx, a)
	case a.verdict == held:
		refusal, err := c.explainHeld(ctx)
		if err != nil {
			return notAcquired(err)
		}
		return refusedAs(refusal)
	}
	return a
}

// tryRerun is try for a tick that was run or skipped. own is the admission of the tick's own run. If that was refused as
// too old, it is not certain that the tick had a record.
func (c *tickCall) tryRerun(ctx context.Context, own admission) admission {
	entries, err := c.readEntries(ctx)
	if err != nil {
		return notAcquired(err)
	}
	d := c.decideRerun(entries)
	if d.Action != due.Run {
		return refusedAs(c.explainNoRerun(own, d.Reason, entries))
	}

	a := c.admit(ctx, due.Claim{Tick: d.Tick, Rerun: d.Rerun})
	switch {
	case a.verdict == refused && !a.isRefusedFor(due.NotDue):
		a.refusal.Run = entries.History.Running
	case a.verdict == recorded:
		return refusedAs(c.changing(due.Unknown, entries))
	case (a.verdict == held || a.verdict == refused) && ctx.Err() == nil: // Another node has the rerun, or has had it.
		return refusedAs(c.changing(due.Running, entries))
	}
	return a
}

// decideRerun returns the retry or rerun that the call may start, or why there is none. A call that has waited for a run
// starts only a requested rerun of its own tick.
func (c *tickCall) decideRerun(entries *history.Entries) due.Decision {
	rules := c.rules
	if c.sawRun {
		rules.Retries = 0
	}
	d := rules.Again(time.Now(), c.claim.Tick, entries)
	if d.Action != due.Run && d.Reason != due.Running && c.process.AnyRerun && !c.sawRun {
		d = cmp.Or(rules.FirstRequested(time.Now(), entries), d)
	}
	return d
}

// explainNoRerun returns the refusal of a tick that is not run again for the given reason. own is as in tryRerun.
func (c *tickCall) explainNoRerun(own admission, reason due.Reason, entries *history.Entries) *Refusal {
	tick := c.claim.Tick
	last := entries.Status(tick, time.Now())
	record, _ := errors.AsType[*driver.DoneError](own.err)
	switch {
	case own.verdict == refused && !last.HasBegun():
		return own.refusal
	case tick.Equal(entries.History.TickBeforeJob()) && record != nil && history.SkipMark.In(record.Value):
		// Its request was withdrawn.
		return c.refusalByRun(tick, due.Skipped, &history.Run{Tick: tick, Outcome: history.Skipped}, entries.Pause)
	}

	refusal := c.refusalByRun(tick, cmp.Or(reason, due.Failed), &last.Run, entries.Pause)
	// A tick is recorded before its outcome is stored.
	refusal.changing = reason == due.Unknown || reason == due.Running && last.Rerun == 0
	return refusal
}

// explainHeld returns the refusal of a tick that another node holds. That node runs it, or waits for the job's mutex.
func (c *tickCall) explainHeld(ctx context.Context) (*Refusal, error) {
	entries, err := c.readEntries(ctx, c.claim.Tick)
	if err != nil {
		return nil, err
	}

	running := entries.History.Running
	if running != nil && running.Tick.Equal(c.claim.Tick) {
		return c.refusalByRun(c.claim.Tick, due.Running, running, entries.Pause), nil
	}

	holder, err := c.otherHolder(ctx)
	switch {
	case err != nil:
		return nil, err
	case running == nil && holder == nil:
		return c.changing(due.Running, entries), nil
	}

	claim := c.claim
	claim.History, claim.Pause = &entries.History, entries.Pause
	if d := c.rules.Admit(time.Now(), claim); d.Action != due.Run {
		return c.refusalByDecision(claim, d, nil), nil
	}

	mutexHeld := &driver.HeldError{By: *cmp.Or(holder, &driver.HeldBy{})}
	refusal := c.refusalByDecision(claim, c.rules.Blocked(claim), mutexHeld)
	refusal.changing = running == nil
	return refusal, nil
}

// otherHolder returns the holder of the job's mutex, or nil if that may be the holder of the tick. A run acquires its
// tick first, and both locks through one client.
func (c *tickCall) otherHolder(ctx context.Context) (*driver.HeldBy, error) {
	read, cancel := context.WithTimeout(ctx, retry.TryTimeout)
	defer cancel()
	var holders []driver.HeldBy
	for _, name := range []string{c.name, jobname.OfClaim(c.name, c.claim.Tick, 0)} {
		holds, err := c.client.holds(read, name)
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, c.store.readError(ctx, err)
		}
		if len(holds) == 0 {
			return nil, nil
		}
		holders = append(holders, holds[0])
	}
	mutex, tick := holders[0], holders[1]
	sameClient := mutex.Who.Label == tick.Who.Label && mutex.Who.Host == tick.Who.Host && mutex.Who.PID == tick.Who.PID
	if sameClient && !mutex.Since.Before(tick.Since) {
		return nil, nil
	}
	return &mutex, nil
}

// changing returns a refusal that a try in a moment may make more exact.
func (c *tickCall) changing(reason due.Reason, entries *history.Entries) *Refusal {
	r := c.refusalByRun(c.claim.Tick, reason, nil, entries.Pause)
	r.changing = true
	return r
}
