package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has the loop of Schedule.Run.

// jobNode is one call of Schedule.Run.
type jobNode struct {
	s        *Schedule
	fn       func(context.Context) error
	recorder *recorder
	latest   latestTick
}

// latestTick is what a node knows about the last tick that it has turned to.
type latestTick struct {
	at       time.Time
	skipped  due.Reason  // why this node has not run it, if that was its decision
	run      history.Run // its last attempt, as run or read by this node, or zero
	finished int         // a rerun whose Once has proved to be recorded, or 0
}

func (n *jobNode) loop(ctx context.Context) error {
	now := time.Now()
	d, err := n.s.firstDecision(ctx, now)
	for err == nil {
		switch d.Action {
		case due.Skip:
			n.latest = latestTick{at: d.Tick, skipped: d.Reason}
		case due.Run:
			err = n.runTick(ctx, d.Tick)
		case due.Wait:
			rerun := n.idle(ctx, d.Until)
			switch {
			case rerun != nil:
				err = n.run(ctx, rerun)
			case d.Tick.IsZero() && n.s.rules.HasRetry(&n.latest.run):
				return context.Cause(ctx)
			case d.Tick.IsZero(): // The plan has ended.
				return nil
			default:
				err = n.runTick(ctx, d.Tick)
			}
		}
		if d.Action != due.Skip { // A skip takes no time, so the node waits for the next tick however soon that is.
			now = time.Now()
		}
		if err == nil {
			d, err = n.nextDecision(now)
		}
	}
	return err
}

func (n *jobNode) nextDecision(now time.Time) (due.Decision, error) {
	d, err := n.s.rules.After(now, n.latest.at)
	if err != nil {
		return d, invalid("schedule %q: %v", n.s.name, err)
	}
	return d, nil
}

// sleepUntil blocks until the wall clock shows t, and returns false if ctx ends first. It reads the clock at least once
// a minute, because timers ignore clock steps and do not run during a suspend.
func sleepUntil(ctx context.Context, t time.Time) bool {
	for t = t.Round(0); time.Until(t) > 0; {
		if !task.Sleep(ctx, min(time.Until(t), time.Minute)) {
			return false
		}
	}
	return ctx.Err() == nil
}

// errUnfinished makes a node return to a tick whose run it could not start or complete.
var errUnfinished = fmt.Errorf("a lock of the run was lost (%w)", ErrUnavailable)

// runTick sleeps until tick is due on this node. It returns when some node has run or skipped it, or it is superseded.
func (n *jobNode) runTick(ctx context.Context, tick time.Time) error {
	if !sleepUntil(ctx, tick.Add(rand.N(n.s.opts.Jitter+1))) {
		return context.Cause(ctx)
	}
	n.latest = latestTick{at: tick}
	claim := due.Claim{Tick: tick}
	return n.s.retry(ctx, tick, func() error {
		turn, err := n.await(ctx, claim)
		claim.Retried = true
		if errors.Is(err, driver.ErrDone) {
			return nil
		}
		if err != nil {
			return err
		}
		err = n.run(ctx, turn)
		if err != nil || n.latest.run.Final {
			return err
		}
		claim.Takeover = true
		return errUnfinished
	})
}

// retry calls f until it succeeds or tick is superseded. It returns an error only if that must end Run.
func (s *Schedule) retry(ctx context.Context, tick time.Time, f func() error) error {
	for retries := 0; !time.Now().After(s.rules.Deadline(tick)); retries++ {
		switch err := f(); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case s.c.failures.final(err):
			return err
		case !errors.Is(err, ErrHeld):
			if err != errUnfinished { // The loss has been logged.
				s.c.failures.report(err)
			}
			backoff := task.Backoff(minBackoff, maxBackoff, retries)
			if !task.Sleep(ctx, task.Jitter(backoff)) {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// maxPauseAge is how long the acquisition of the job's mutex may take before the pause is read again.
const maxPauseAge = time.Second

// await acquires a tick and then the job's mutex. It returns driver.ErrDone if the tick has been run, or is skipped.
func (n *jobNode) await(ctx context.Context, claim due.Claim) (*Turn, error) {
	s := n.s
	deniedSince := s.c.failures.denialStart()
	turn, takeover, err := s.claim(ctx, claim.Tick, modeWait)
	if err != nil {
		return nil, err
	}
	defer turn.abortWithoutMutex()
	claim.Takeover = claim.Takeover || takeover
	d, err := turn.awaitMutex(ctx, claim)
	if errors.Is(err, ErrDenied) { // The privileges may cover only the ticks.
		s.c.failures.continueDenial(deniedSince)
	}
	if err != nil {
		return nil, err
	}
	if d.Action == due.Run {
		return turn, nil
	}
	n.latest.skipped = d.Reason
	if d.Reason != due.TooOld {
		turn.skip()
	}
	if d.Reason == due.Paused { // Other skips can wait until the node is idle, or until the next run.
		n.recorder.skip(ctx, claim.Tick, d.Reason)
	}
	return nil, driver.ErrDone
}

// awaitMutex acquires the job's mutex for t, unless the tick is to be skipped. After an error t does not hold it.
func (t *Turn) awaitMutex(ctx context.Context, claim due.Claim) (d due.Decision, err error) {
	s := t.s
	claim.Keep = t.record.keep
	claim.RoundTrip = s.c.latency.roundTrip()
	claim.Pause, err = t.readPause(ctx)
	if err != nil {
		return d, err
	}
	read := time.Now()
	d = s.rules.Claimed(read, claim)
	if d.Action == due.Skip {
		return d, nil
	}

	policy := policyOf(s.rules.Blocked(claim))
	claim.Waited, err = t.acquireMutex(ctx, policy)
	if claim.Waited && (policy == failIfBusy || errors.Is(err, errSuperseded)) {
		return due.Decision{Action: due.Skip, Tick: t.at, Reason: due.Overlap}, nil
	}
	if err != nil {
		return d, err
	}

	if time.Since(read) > maxPauseAge {
		claim.Pause, err = t.readPause(ctx)
		if err != nil {
			t.End(false)
			return d, err
		}
	}
	claim.RoundTrip = s.c.latency.roundTrip()
	return s.rules.Acquired(time.Now(), claim), nil
}

// run runs turn and reports a failure. It returns an error only if a shutdown has interrupted the function.
func (n *jobNode) run(ctx context.Context, turn *Turn) error {
	run, end := turn.execute(ctx, n.recorder, n.fn)
	n.latest.run = run.Run
	if errors.Is(end, ErrUnknown) {
		n.s.c.failures.report(end)
	}
	switch {
	case run.Outcome == history.Interrupted:
		return cmp.Or(context.Cause(ctx), wrap("schedule", n.s.name, ErrClosed))
	case run.failure != nil && (!turn.abandoned || run.Outcome == history.Panicked):
		n.s.c.Mutex(n.s.name).notice(JobFailed, run.failure)
	}
	return nil
}
