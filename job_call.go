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
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has Schedule.RunTick, for processes that another scheduler starts once per tick.

// TickError says why a call has not run a tick. It matches [ErrHeld].
type TickError struct {
	Name string
	Tick time.Time

	// Reason is one of these. Only the first three are no cause for concern.
	//
	//	"succeeded"
	//	"running"  on another node
	//	"paused"   the job is paused, or was paused at the tick
	//	"failed"   and neither a retry nor a rerun is due
	//	"unknown"  the tick is recorded, but no outcome was reported
	//	"blocked"  the job's mutex is held, usually by an earlier run
	//	"skipped"  by an earlier call, or because its record may have expired
	Reason string

	Run   *JobRun   // the run that Reason refers to, or nil
	Pause *JobPause // nil unless the job is paused

	refusal  error // of the job's mutex, or nil
	changing bool  // another node is between a lock and the history, so a call in a moment may know more
}

// reasonBlocked is the only TickError.Reason that is no due.Reason.
const reasonBlocked = "blocked"

func (e *TickError) Error() string {
	text := fmt.Sprintf("pawl: job %q: the tick %s ", e.Name, plan.Format(e.Tick))
	switch due.Reason(e.Reason) {
	case due.Paused:
		if e.Pause == nil {
			return text + "was skipped: the job was paused"
		}
		return text + "is skipped: the job is paused by " + printable(e.Pause.By) + detail(e.Pause.Reason)
	case reasonBlocked:
		if e.Run != nil {
			return text + fmt.Sprintf("is blocked by the run of %s on %s", plan.Format(e.Run.Tick), printable(e.Run.Node))
		}
		if held, ok := errors.AsType[*HeldError](e.refusal); ok {
			return text + fmt.Sprint("is blocked: the job's lock is held by ", held.Holder)
		}
		return text + "is blocked: the job's lock is held"
	case due.Skipped:
		if e.Run == nil {
			return text + "is too old to be run"
		}
		return text + "was skipped" + detail(e.Run.Error)
	case due.Unknown:
		text += "has an unknown outcome"
	case due.Running:
		text += "is running"
	default:
		text += "has " + e.Reason
	}
	if e.Run == nil {
		return text
	}
	return text + fmt.Sprintf(" in attempt %d on %s", e.Run.Attempt, printable(e.Run.Node)) + detail(e.Run.Error)
}

// detail returns a text of another process as the end of a message.
func detail(text string) string {
	if text == "" {
		return ""
	}
	return ": " + printable(text)
}

// Is makes the error match [ErrHeld].
func (e *TickError) Is(target error) bool { return target == ErrHeld }

// Unwrap returns the [*HeldError] of the job's mutex, if that has refused the call.
func (e *TickError) Unwrap() error { return e.refusal }

const (
	maxTickPoll = 1500 * time.Millisecond      // between two tries of RunTick, on average
	changeTime  = historyTimeout + time.Second // how long it waits for a TickError that is changing
)

// RunTick is [Schedule.Run] for one tick of the plan, in a process that another scheduler starts, such as cron. It calls
// fn at most once, and without Jitter: if no node has run the tick, if its node has died or was interrupted, or if a retry
// or a requested rerun is due. Otherwise it returns a [*TickError] with the reason.
//
// It waits at most for wait while the tick runs elsewhere, the job's mutex is held, or the backend fails. A call that has
// waited for a run does not retry its failure. Even without a wait, it may take 4 s to learn about a run that is just
// starting or ending. A blocked tick is left to a later call, unless SkipMissed is set.
//
// After a run it returns the error or the panic of fn, joined with [ErrLost] if a lock was lost, and with [ErrUnknown] if
// the outcome may not be stored. A backend without a history returns [errors.ErrUnsupported].
func (s *Schedule) RunTick(ctx context.Context, tick time.Time, wait time.Duration, fn func(context.Context) error) error {
	s, err := s.resolve(history.ByRunTick, tick.Location(), fn)
	switch {
	case err != nil:
		return err
	case wait < 0:
		return invalid("schedule %q: the wait is negative: %v", s.name, wait)
	case !plan.Has(s.plan, tick):
		return invalid("schedule %q: %s is not a tick of its plan", s.name, plan.Format(tick))
	}
	giveUp := time.Now().Add(min(wait, forever))
	if err := s.requireHistory(ctx, "RunTick"); err != nil {
		return err
	}
	call := &tickCall{s: s, tick: tick, recorder: &recorder{s: s}}
	turn, err := call.await(ctx, giveUp)
	if err != nil {
		return err
	}
	run, end := turn.execute(ctx, call.recorder, fn)
	if !run.called {
		return turn.notCalledError(ctx, run)
	}
	if end == nil && call.recorder.unstored != nil {
		end = fmt.Errorf("pawl: job %q: the run has ended, but its history could not be stored (%w)", s.name, ErrUnknown)
	}
	if end == nil || errors.Is(run.failure, ErrLost) {
		return run.failure
	}
	return join(run.failure, end)
}

// tickCall is one call of RunTick.
type tickCall struct {
	s        *Schedule
	tick     time.Time
	recorder *recorder
	sawRun   bool // it has found the tick running elsewhere
}

// await tries until it has a turn or a lasting reason why not. It holds nothing between two tries, or other calls would
// take a blocked tick for a running one.
func (c *tickCall) await(ctx context.Context, giveUp time.Time) (*Turn, error) {
	var changingSince time.Time
	for tries := 0; ; tries++ {
		turn, err := c.try(ctx)
		if err == nil || ctx.Err() != nil {
			return turn, err
		}
		var left time.Duration
		if c.worthWaiting(err) {
			left = time.Until(giveUp)
		}
		if refusal, ok := err.(*TickError); ok && refusal.changing {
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
			return nil, wrap("schedule", c.s.name, context.Cause(ctx))
		}
	}
}

// worthWaiting reports whether a later try may have another result than err.
func (c *tickCall) worthWaiting(err error) bool {
	refusal, ok := err.(*TickError)
	switch {
	case !ok:
		return errors.Is(err, ErrUnavailable)
	case refusal.Reason == reasonBlocked:
		d := c.s.rules.Blocked(due.Claim{Tick: c.tick, Takeover: c.sawRun})
		return d.Action == due.Wait && (d.Until.IsZero() || time.Now().Before(d.Until))
	}
	return refusal.Reason == string(due.Running)
}

// try acquires the tick or a rerun of it, without waiting.
func (c *tickCall) try(ctx context.Context) (*Turn, error) {
	turn, _, err := c.s.claim(ctx, c.tick, modeTry)
	switch {
	case err == nil:
		return c.tryClaimed(ctx, turn)
	case ctx.Err() != nil:
		return nil, err
	case errors.Is(err, driver.ErrDone):
		return c.tryRecorded(ctx)
	case errors.Is(err, ErrHeld):
		return nil, c.explainHeld(ctx)
	}
	return nil, err
}

// tryClaimed is try for a tick that this call holds.
func (c *tickCall) tryClaimed(ctx context.Context, turn *Turn) (*Turn, error) {
	defer turn.abortWithoutMutex()
	pause, err := turn.readPause(ctx)
	if err != nil {
		return nil, err
	}
	claim := due.Claim{Tick: c.tick, Keep: turn.record.keep, Pause: pause}
	switch c.s.rules.Claimed(time.Now(), claim).Reason {
	case due.TooOld:
		return nil, c.s.tickError(c.tick, due.Skipped, nil, pause)
	case due.Paused:
		turn.skip()
		c.recorder.skip(ctx, c.tick, due.Paused)
		return nil, c.s.tickError(c.tick, due.Paused, nil, pause)
	}
	refusal := turn.tryMutex(ctx)
	if refusal == nil {
		return turn, nil
	}
	if !errors.Is(refusal, ErrHeld) || ctx.Err() != nil {
		return nil, refusal
	}
	entries, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	claim.Takeover = c.sawRun || entries.History.LastAttempt(c.tick) != nil
	switch {
	case c.s.rules.Blocked(claim).Action == due.Skip:
		turn.skip()
		c.recorder.skip(ctx, c.tick, due.Overlap)
	case entries.History.Version == 0: // A job that is blocked from its first tick on must become overdue too.
		c.recorder.report(c.recorder.announce(ctx, c.tick))
	}
	return nil, c.blocked(entries, refusal)
}

// tryRecorded is try for a tick that has had its turn.
func (c *tickCall) tryRecorded(ctx context.Context) (*Turn, error) {
	entries, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	rules := c.s.rules
	if c.sawRun {
		rules.Retries = 0
	}
	d := rules.Again(time.Now(), c.tick, entries)
	last := entries.History.LastAttempt(c.tick)
	if d.Action != due.Run {
		refusal := c.s.tickError(c.tick, cmp.Or(d.Reason, due.Failed), last, entries.Pause)
		// A tick is recorded before its outcome is stored.
		refusal.changing = d.Reason == due.Unknown || d.Reason == due.Running && last.Rerun == 0
		return nil, refusal
	}
	turn, err := c.s.tryRerun(ctx, d)
	if held, ok := errors.AsType[*HeldError](err); ok && held.Name == c.s.name {
		return nil, c.blocked(entries, err)
	}
	switch {
	case errors.Is(err, driver.ErrDone):
		return nil, c.changing(due.Unknown, entries)
	case errors.Is(err, ErrHeld) && ctx.Err() == nil:
		return nil, c.changing(due.Running, entries)
	}
	return turn, err
}

// explainHeld returns the error for a tick that another node holds.
func (c *tickCall) explainHeld(ctx context.Context) error {
	entries, err := c.read(ctx)
	if err != nil {
		return err
	}
	switch running := entries.History.Running; {
	case running == nil:
		return c.changing(due.Running, entries)
	case running.Tick.Equal(c.tick):
		return c.s.tickError(c.tick, due.Running, running, entries.Pause)
	case entries.Pause.Covers(c.tick):
		return c.s.tickError(c.tick, due.Paused, nil, entries.Pause)
	}
	return c.blocked(entries, nil)
}

// read returns the entries of the job, and notes a run of the tick.
func (c *tickCall) read(ctx context.Context) (*history.Entries, error) {
	entries, err := c.s.readEntries(ctx)
	if err != nil {
		return nil, err
	}
	if running := entries.History.Running; running != nil && running.Tick.Equal(c.tick) {
		c.sawRun = true
	}
	return entries, nil
}

func (c *tickCall) blocked(entries *history.Entries, refusal error) *TickError {
	e := c.s.tickError(c.tick, reasonBlocked, entries.History.Running, entries.Pause)
	e.refusal = refusal
	return e
}

func (c *tickCall) changing(reason due.Reason, entries *history.Entries) *TickError {
	e := c.s.tickError(c.tick, reason, nil, entries.Pause)
	e.changing = true
	return e
}

func (s *Schedule) tickError(tick time.Time, reason due.Reason, run *history.Run, pause history.Pause) *TickError {
	return &TickError{Name: s.name, Tick: tick, Reason: string(reason), Run: jobRunOf(run), Pause: jobPauseOf(pause)}
}
