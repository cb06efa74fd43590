package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/holdsonly"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has Schedule.RunTick, for a process that another scheduler starts for one tick.

const (
	maxTickPoll   = 1500 * time.Millisecond      // between two tries of RunTick, on average
	changeTime    = historyTimeout + time.Second // how long it waits for a TickError that is changing
	maxLateRecord = time.Minute                  // how long it waits for a backend that fails, to record its run
)

// RunTick is [Schedule.Run] for one tick of the plan, in a process that another scheduler starts, such as cron. It calls
// fn at most once, and without Jitter: if no node has run the tick, if its node has died or was interrupted, or if a retry
// or a requested rerun is due. Otherwise it returns a [*TickError] with the reason. To serve a request for an earlier tick,
// pass that tick, which may be one of an earlier plan.
//
// It waits at most for wait while the tick runs elsewhere, the job's mutex is held, or the backend fails. A call that has
// waited for a run does not retry its failure. Even without a wait, it may take 4 s to learn about a run that is just
// starting or ending. A blocked tick is left to a later call, unless SkipMissed is set. Behind a rerun that an operator
// has requested, it waits until the next tick. It also waits for a Redis that grants nothing after a restart, and after
// an outage it leaves a node that may have finished the tick 10 s to record that.
//
// If the next tick becomes due during that wait, the tick is skipped, unless the call takes over a run that has begun. If
// the next tick was already due when RunTick was called, the tick still runs, unless it is so old that its record may
// have expired under this plan or an earlier one.
//
// After a run it returns the error or the panic of fn, joined with [ErrLost] if a lock was lost, and with [ErrUnknown] if
// the outcome may not be stored. While the backend fails, it keeps trying to record the run for a minute, or until ctx ends,
// and then leaves that to its client. A backend without a history returns [errors.ErrUnsupported].
func (s *Schedule) RunTick(ctx context.Context, tick time.Time, wait time.Duration, fn func(context.Context) error) error {
	s, err := s.resolve(history.ByRunTick, tick.Location(), fn)
	switch {
	case err != nil:
		return err
	case wait < 0:
		return invalid("schedule %q: the wait is negative: %v", s.name, wait)
	}

	process := plan.CallOf(ctx, time.Now())
	if process.SawOutage {
		s.client.doubtfulRuns.onFailure("")
	}
	o := s.client.begin(ctx, "schedule", s.name)
	defer s.slot.Release()
	if err := s.acquireForCall(ctx); err != nil {
		return err
	}
	if err := s.checkTick(ctx, tick); err != nil {
		return err
	}

	call := &tickCall{schedule: s, recorder: &recorder{schedule: s, origin: process.Origin},
		giveUp: time.Now().Add(min(wait, forever)), claim: due.Claim{Tick: tick, Called: process.Time},
		anyRerun: process.AnyRerun}
	if err := s.requireHistory(ctx, "RunTick"); err != nil {
		return err
	}

	for turns := 1; ; turns++ {
		turn, err := call.await(ctx)
		if refusal, ok := err.(*TickError); ok && refusal.isByOtherLine(process) {
			return fmt.Errorf("%w: %w", err, plan.ErrOtherCommand)
		}
		if err != nil {
			return o.blameDeadline(err)
		}

		run, end := turn.execute(ctx, call.recorder, fn)
		if run.called {
			return call.result(ctx, turn, run, end)
		}

		// If the turn has only recorded that the tick has failed, a retry or a rerun may be due now.
		mayRerun := run.Final && run.Outcome != history.Succeeded && end == nil
		if !mayRerun || turns > 1 {
			return turn.notCalledError(ctx, run)
		}
	}
}

// checkTick returns ErrInvalid unless the plan has tick, or an operator has requested its rerun. It may then be a tick of
// an earlier plan.
func (s *Schedule) checkTick(ctx context.Context, tick time.Time) error {
	if plan.Has(s.plan, tick) {
		return nil
	}
	entries, err := s.readEntries(ctx, tick)
	switch {
	case errors.Is(err, ErrUnavailable):
		return err
	case err != nil, !s.rules.Again(time.Now(), tick, entries).Requested:
		return invalid("schedule %q: %s is not a tick of its plan", s.name, plan.Format(tick))
	}
	return nil
}

// tickCall is one call of RunTick.
type tickCall struct {
	schedule *Schedule
	claim    due.Claim
	giveUp   time.Time
	recorder *recorder
	anyRerun bool // see plan.Call
	sawRun   bool // it has found the tick running elsewhere
}

// result returns the error of a call whose function was called. end is the error of ending its turn.
func (c *tickCall) result(ctx context.Context, turn *Turn, run *turnRun, end error) error {
	if turn.recordedLate != nil && awaitRecord(ctx, turn.recordedLate) {
		c.recorder.end(ctx, turn, history.End{Run: run.Run, Recorded: true})
		if !errors.Is(end, ErrLost) {
			end = nil
		}
	}
	if end == nil && c.recorder.unstored != nil {
		end = fmt.Errorf("pawl: job %q: %w: %v (%w)", c.schedule.name, plan.ErrOutcomeNotStored,
			cmp.Or(c.recorder.failure, ErrClosed), ErrUnknown)
	}
	if end == nil || errors.Is(run.failure, ErrLost) {
		return run.failure
	}
	return join(run.failure, end)
}

// awaitRecord reports whether a late record succeeds in time. The process may exit when RunTick has returned.
func awaitRecord(ctx context.Context, recorded <-chan error) bool {
	select {
	case err := <-recorded:
		return err == nil
	case <-time.After(maxLateRecord):
	case <-ctx.Done():
	}
	return false
}

// await tries until it has a turn or a lasting reason why not. It holds nothing between two tries, or other calls would
// take a blocked tick for a running one.
func (c *tickCall) await(ctx context.Context) (*Turn, error) {
	var changingSince time.Time
	previous := &TickError{}
	for tries := 0; ; tries++ {
		turn, err := c.try(ctx)
		if err == nil || ctx.Err() != nil {
			return turn, err
		}

		refusal, refused := err.(*TickError)
		if !refused {
			refusal = &TickError{}
		}
		if refusal.decision.Reason == due.Missed && previous.held != nil { // It names what has blocked the tick.
			refusal.held, refusal.Run = previous.held, previous.Run
		}
		if run := refusal.Run; run != nil && run.Outcome == history.Running && run.Tick.Equal(c.claim.Tick) {
			c.sawRun = true
		}

		if previous.Reason == TickRunning && errors.Is(err, ErrUnavailable) { // That run may have no history.
			c.schedule.client.doubtfulRuns.onFailure(jobname.OfClaim(c.schedule.name, c.claim.Tick, 0))
		}

		var left time.Duration
		if refusal.Reason == TickRunning || refusal.decision.Action == due.Wait || errors.Is(err, ErrUnavailable) {
			left = time.Until(c.giveUp)
		}
		if e, ok := errors.AsType[*driverkit.HoldBackError](err); ok && !endsBefore(ctx, e.Until) {
			left = max(left, cmp.Or(max(e.Until.Until(), 0), minBackoff))
		}
		left = max(left, time.Until(refusal.waitUntil))
		if refusal.changing {
			changingSince = cmp.Or(changingSince, time.Now())
			left = max(left, changeTime-time.Since(changingSince))
		} else {
			changingSince = time.Time{}
		}
		if left <= 0 {
			return nil, err
		}

		backoff := task.Jitter(task.Backoff(minBackoff, maxTickPoll, tries))
		if !task.Sleep(ctx, min(backoff, left)) {
			if errors.Is(err, ErrUnavailable) && ctx.Err() == context.DeadlineExceeded {
				return nil, withCause(ctx, err)
			}
			return nil, wrap("schedule", c.schedule.name, context.Cause(ctx))
		}
		c.claim.Retried = true
		previous = refusal
	}
}

func endsBefore(ctx context.Context, t driver.Instant) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) < t.Until()
}

// try acquires the tick or a rerun of it, without waiting.
func (c *tickCall) try(ctx context.Context) (*Turn, error) {
	defer c.schedule.slot.Release()
	if err := c.schedule.acquireForCall(ctx); err != nil {
		return nil, err
	}
	if !plan.Has(c.schedule.plan, c.claim.Tick) {
		return c.tryAgain(ctx, nil, nil)
	}
	turn, err := c.schedule.admit(ctx, c.recorder, c.claim)
	refusal, refused := err.(*TickError)
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, driver.ErrDone), refused && refusal.decision.Reason == due.TooOld:
		done, _ := errors.AsType[*driver.DoneError](err)
		return c.tryAgain(ctx, done, refusal)
	case errors.Is(err, ErrHeld) && !refused:
		return nil, c.explainHeld(ctx)
	}
	return turn, err
}

// tryAgain is try for a tick that was run or skipped. done has its record, if that is known. If tooOld is not nil, it is
// not certain that the tick had one.
func (c *tickCall) tryAgain(ctx context.Context, done *driver.DoneError, tooOld *TickError) (*Turn, error) {
	entries, err := c.schedule.readEntries(ctx)
	if err != nil {
		return nil, err
	}

	tick, rules := c.claim.Tick, c.schedule.rules
	if c.sawRun {
		rules.Retries = 0
	}
	d := rules.Again(time.Now(), tick, entries)
	last := entries.Status(tick, time.Now())
	if d.Action != due.Run && d.Reason != due.Running && c.anyRerun && !c.sawRun {
		d = cmp.Or(rules.FirstRequested(time.Now(), entries), d)
	}
	switch {
	case d.Action == due.Run:
	case tooOld != nil && !last.HasBegun():
		return nil, tooOld
	case tick.Equal(entries.History.TickBeforeJob()) && done != nil && history.SkipMark.In(done.Value): // Its request was withdrawn.
		return nil, c.schedule.tickError(tick, due.Skipped, &history.Run{Tick: tick, Outcome: history.Skipped}, entries.Pause)
	default:
		refusal := c.schedule.tickError(tick, cmp.Or(d.Reason, due.Failed), &last.Run, entries.Pause)
		// A tick is recorded before its outcome is stored.
		refusal.changing = d.Reason == due.Unknown || d.Reason == due.Running && last.Rerun == 0
		return nil, refusal
	}

	turn, err := c.schedule.admit(ctx, c.recorder, due.Claim{Tick: d.Tick, Rerun: d.Rerun})
	if refusal, ok := err.(*TickError); ok && refusal.decision.Reason != due.NotDue {
		refusal.Run = jobRunOf(entries.History.Running)
		return nil, refusal
	}
	switch {
	case errors.Is(err, driver.ErrDone):
		return nil, c.changing(due.Unknown, entries)
	case errors.Is(err, ErrHeld) && ctx.Err() == nil: // Another node has the rerun, or it is no longer due.
		return nil, c.changing(due.Running, entries)
	}
	return turn, err
}

// explainHeld returns the error for a tick that another node holds. That node runs it, or waits for the job's mutex.
func (c *tickCall) explainHeld(ctx context.Context) error {
	entries, err := c.schedule.readEntries(ctx, c.claim.Tick)
	if err != nil {
		return err
	}

	running := entries.History.Running
	if running != nil && running.Tick.Equal(c.claim.Tick) {
		return c.schedule.tickError(c.claim.Tick, due.Running, running, entries.Pause)
	}

	holder, err := c.otherHolder(ctx)
	switch {
	case err != nil:
		return err
	case running == nil && holder == nil:
		return c.changing(due.Running, entries)
	}

	claim := c.claim
	claim.History, claim.Pause = &entries.History, entries.Pause
	if d := c.schedule.rules.Admit(time.Now(), claim); d.Action != due.Run {
		return c.schedule.refusal(claim, d, nil)
	}

	held := &HeldError{Name: c.schedule.name, Holder: *cmp.Or(holder, &Holder{}), Waiters: -1}
	refusal := c.schedule.refusal(claim, c.schedule.rules.Blocked(claim), held)
	refusal.changing = running == nil
	return refusal
}

// otherHolder returns the holder of the job's mutex, or nil if that may be the holder of the tick. A run acquires its
// tick first, and both locks through one client.
func (c *tickCall) otherHolder(ctx context.Context) (*Holder, error) {
	read, cancel := context.WithTimeout(holdsonly.Context(ctx), tryTimeout)
	defer cancel()
	var holders []Holder
	for _, name := range []string{c.schedule.name, jobname.OfClaim(c.schedule.name, c.claim.Tick, 0)} {
		info, err := c.schedule.client.Inspect(read, name)
		if err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return nil, c.schedule.store().readError(ctx, err)
		}
		if len(info.Holders) == 0 {
			return nil, nil
		}
		holders = append(holders, info.Holders[0])
	}
	mutex, tick := holders[0], holders[1]
	sameClient := mutex.Label == tick.Label && mutex.Host == tick.Host && mutex.PID == tick.PID
	if sameClient && !mutex.Since.Before(tick.Since) {
		return nil, nil
	}
	return &mutex, nil
}

func (c *tickCall) changing(reason due.Reason, entries *history.Entries) *TickError {
	e := c.schedule.tickError(c.claim.Tick, reason, nil, entries.Pause)
	e.changing = true
	return e
}
