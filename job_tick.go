package pawl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file acquires the two locks of a run, the tick and the job's mutex.
//
// A schedule keeps these entries in the backend:
//
//	NAME               a Mutex, held during a run
//	NAME@tick          a Once for each tick. Its result is the tick that the plan had next, which reveals an edited plan
//	NAME@rerun-N@tick  a Once for each rerun or retry, which begins with attempt N
//	NAME@zone          a Once with the nodes' time zone, only if the plan depends on it
//	@job:NAME          a stored result with the history of runs and the counts of attempts
//	@job-pause:NAME    a stored result with the pause
//	@job-rerun:NAME    a stored result with the latest request for a rerun
//
// On a backend without Once a tick is a Mutex that stays held after its release.

const (
	rememberedTicks = 30                // a run stays recorded for this many further ticks,
	maxClockSkew    = plan.MaxClockSkew // and this much longer,
	maxSkewTicks    = 3600              // but not for more than this many ticks longer
)

// jobMutex returns the lock that keeps runs from overlapping. It never lingers, which would look like a run.
func (s *Schedule) jobMutex() *target {
	c := *s.c
	c.opts.Linger = 0
	t := &c.Mutex(s.name).target
	t.awaitsLateRelease = true // the mutex must be free before the tick: see Turn.abortWithoutMutex
	return t
}

// entry returns the Once with the given suffix. MaxHold bounds the run and not the hold on its tick: a run that takes
// too long would take too long on another node as well.
func (s *Schedule) entry(suffix string) *target {
	c := *s.c
	c.opts.MaxHold, c.opts.MinHold, c.opts.Linger = 0, 0, 0
	return &target{c: &c, kind: driver.Once, name: s.name + "@" + suffix, permits: 1}
}

// rerunEntry returns the Once of the rerun that begins with the given attempt.
func (s *Schedule) rerunEntry(tick time.Time, attempt int) *target {
	return s.entry(fmt.Sprintf("rerun-%d@%s", attempt, plan.Format(tick)))
}

// tickResult is the result that is recorded for a tick, given the next one.
func tickResult(next time.Time) []byte { return []byte(`"` + plan.Format(next) + `"`) }

// retention returns how long the run of tick stays recorded.
func (s *Schedule) retention(tick time.Time) time.Duration {
	last := tick
	for range rememberedTicks {
		next := s.plan.Next(last)
		if !next.After(last) {
			return ceilMillis(min(last.Sub(tick), forever) + maxClockSkew)
		}
		last = next
	}
	span := min(last.Sub(tick), forever)
	return ceilMillis(span + min(maxClockSkew, min(span, maxClockSkew)*(maxSkewTicks/rememberedTicks)))
}

// newTurn returns a Turn that holds nothing yet.
func (s *Schedule) newTurn(tick time.Time) *Turn {
	next := s.plan.Next(tick)
	turn := &Turn{s: s, at: tick, record: &storedResult{keep: s.retention(tick), value: tickResult(next)}}
	if next.IsZero() && s.caller != history.ByTry {
		turn.record.keep = due.LastTickRetention + maxClockSkew
	}
	turn.record.keep = ceilMillis(turn.record.keep + ceilMillis(max(s.opts.Jitter, 0))) // a node may come that late
	return turn
}

// claim acquires a tick and returns a Turn without the job's mutex, or driver.ErrDone if the tick has been run.
// takeover reports that it has waited for another holder, which has left the tick unfinished.
func (s *Schedule) claim(ctx context.Context, tick time.Time, mode acquireMode) (_ *Turn, takeover bool, err error) {
	if err := s.checkZone(ctx, tick); err != nil {
		return nil, false, err
	}
	turn := s.newTurn(tick)
	t := s.entry(plan.Format(tick))
	turn.tick, err = t.withEvents(ctx, func(ctx context.Context) (l *Lease, err error) {
		if mode == modeTry {
			l, err = t.obtain(ctx, modeTry)
		} else {
			l, takeover, err = t.tryThenWait(ctx, waitIfBusy, s.rules.Deadline(tick))
		}
		switch {
		case heldAsMutex(err):
			return nil, driver.ErrDone
		case errors.Is(err, errors.ErrUnsupported):
			turn.record.value = nil
			return t.claimAsMutex(ctx)
		}
		return l, err
	})
	if err != nil {
		return nil, false, err
	}
	return turn, takeover, nil
}

// claimAsMutex claims the tick t on a backend without Once. A held mutex does not show whether its holder has finished,
// so the tick of a node that dies is not taken over.
func (t *target) claimAsMutex(ctx context.Context) (*Lease, error) {
	t.kind = driver.Exclusive
	l, err := t.obtain(ctx, modeTry)
	switch {
	case errors.Is(err, ErrHeld):
		return nil, driver.ErrDone
	case err == nil:
		l.unordered = true
	}
	return l, err
}

// heldAsMutex reports whether err may say that a tick is a held mutex, which is how the first release of package
// cronlock records a run.
func heldAsMutex(err error) bool {
	if e, ok := errors.AsType[*driver.MismatchError](err); ok && e.Have != 0 {
		return e.Have.Family() == driver.Exclusive
	}
	return errors.Is(err, ErrMismatch)
}

// errRerunOutdated says that the job has changed while a node acquired the locks of a rerun.
var errRerunOutdated = fmt.Errorf("the rerun is no longer due (%w)", ErrHeld)

// tryRerun acquires the Once of the rerun d and the job's mutex, without waiting. It returns driver.ErrDone if that
// rerun is recorded.
func (s *Schedule) tryRerun(ctx context.Context, d due.Decision) (*Turn, error) {
	// A tick that no node has seen has no record. It needs one, or it could still be run beside its rerun.
	original, _, err := s.claim(ctx, d.Tick, modeTry)
	if err == nil {
		err = original.recordTick()
	}
	if err != nil && !errors.Is(err, driver.ErrDone) {
		return nil, err
	}

	turn := s.newTurn(d.Tick)
	turn.rerun = d.Rerun
	turn.tick, err = s.rerunEntry(d.Tick, d.Rerun).acquire(ctx, modeTry)
	if err != nil {
		return nil, err
	}
	defer turn.abortWithoutMutex()
	err = turn.tryMutex(ctx)
	if err != nil {
		return nil, err
	}

	entries, err := s.readEntries(ctx)
	if err == nil && s.rules.Again(time.Now(), d.Tick, entries).Rerun != d.Rerun {
		err = errRerunOutdated
	}
	if err != nil {
		turn.End(false)
		return nil, err
	}
	return turn, nil
}

// readTimeout bounds a read without which a run cannot start. Run allows for a slower backend, as Lock does.
func (s *Schedule) readTimeout() time.Duration {
	if s.caller == history.ByRun {
		return max(tryTimeout, s.c.opts.TTL/3)
	}
	return tryTimeout
}

// readEntries reads the history, the pause and the request. It fails as an acquisition does.
func (s *Schedule) readEntries(ctx context.Context) (*history.Entries, error) {
	read, cancel := context.WithTimeout(ctx, 3*s.readTimeout())
	defer cancel()
	entries, err := s.store().entries(read)
	if err != nil {
		return nil, s.store().readError(ctx, err)
	}
	return entries, nil
}

// readPause reads the pause of the job whose tick t holds. It fails as an acquisition does.
func (t *Turn) readPause(ctx context.Context) (history.Pause, error) {
	read, cancel := context.WithTimeout(t.tick.Context(ctx), t.s.readTimeout())
	defer cancel()
	store := t.s.store()
	var value []byte
	err := retryBriefly(read, func() (err error) {
		value, err = store.read(read, plan.PausePrefix)
		return err
	})
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		return history.DecodePause(value), nil
	}
	return history.Pause{}, t.blameLoss(ctx, store.pauseError(ctx, err))
}

// tryMutex acquires the job's mutex for t, without waiting.
func (t *Turn) tryMutex(ctx context.Context) (err error) {
	t.job, err = t.s.jobMutex().acquire(t.tick.Context(ctx), modeTry)
	return t.blameLoss(ctx, err)
}

// blameLoss returns err, unless that is the result of losing the tick before its run.
func (t *Turn) blameLoss(ctx context.Context, err error) error {
	lost := t.tick.Err()
	switch {
	case err == nil, lost == nil, ctx.Err() != nil:
		return err
	case errors.Is(lost, ErrClosed):
		return wrap("schedule", t.s.name, ErrClosed)
	}
	// The caller never had the tick, so the error must not match ErrLost.
	return fmt.Errorf("pawl: %q: %w: %v", t.s.name, errNotStarted, lost)
}

// errSuperseded ends the wait for the job's mutex.
var errSuperseded = fmt.Errorf("the next tick is due (%w)", ErrHeld)

// acquireMutex acquires the job's mutex for t, and reports whether another run had it.
func (t *Turn) acquireMutex(ctx context.Context, policy busyPolicy) (busy bool, err error) {
	mutex := t.s.jobMutex()
	t.job, err = mutex.withEvents(t.tick.Context(ctx), func(ctx context.Context) (l *Lease, err error) {
		l, busy, err = mutex.tryThenWait(ctx, policy, t.s.rules.Deadline(t.at))
		return l, err
	})
	return busy, err
}

// busyPolicy says what tryThenWait does if the lock has another holder.
type busyPolicy uint8

const (
	waitIfBusy busyPolicy = iota
	failIfBusy            // return ErrHeld

	// waitUntilSuperseded returns errSuperseded when the next tick is due (but see minWaitBehindRun). A waiter that
	// stayed would delay the node of that tick by a handover. Where those are slow, all ticks could be superseded in the
	// queue, one after another.
	waitUntilSuperseded
)

// policyOf returns the policy that applies a decision of due.Rules.Blocked.
func policyOf(d due.Decision) busyPolicy {
	switch {
	case d.Action == due.Skip:
		return failIfBusy
	case d.Until.IsZero():
		return waitIfBusy
	}
	return waitUntilSuperseded
}

// tryThenWait is Lock, and also reports whether the lock had another holder. It waits for a backend that fails only
// until giveUp.
func (t *target) tryThenWait(ctx context.Context, policy busyPolicy, giveUp time.Time) (l *Lease, busy bool, err error) {
	l, err = t.obtain(ctx, modeTry)
	busy = errors.Is(err, ErrHeld) && ctx.Err() == nil // The cause of ctx may match ErrHeld too.
	switch {
	case busy && policy == waitIfBusy:
		l, err = t.obtain(ctx, modeWait)
	case busy && policy == waitUntilSuperseded:
		l, err = t.waitUntilSuperseded(ctx, err, giveUp)
	case errors.Is(err, ErrUnavailable): // Lock allows for a slower backend than TryLock.
		ctx, cancel := context.WithDeadline(ctx, giveUp)
		defer cancel()
		l, err = t.obtain(ctx, modeWait)
	}
	return l, busy, err
}

// minWaitBehindRun keeps a node from claiming and skipping every tick of a short period during a long run. It does not
// apply behind other waiters, or their waits could overlap for ever.
const minWaitBehindRun = time.Second

// waitUntilSuperseded is Lock for a job's mutex after the given refusal. It returns errSuperseded at giveUp, or after
// minWaitBehindRun if that applies and is later.
func (t *target) waitUntilSuperseded(ctx context.Context, refusal error, giveUp time.Time) (*Lease, error) {
	wait := time.Until(giveUp)
	if held, ok := errors.AsType[*HeldError](refusal); ok && (held.Holder.ID != "" || held.Here) {
		wait = max(wait, minWaitBehindRun)
	}
	// A deadline would make a request in flight look like a failure of the backend.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(wait, func() { cancel(errSuperseded) })
	defer timer.Stop()
	return t.obtain(ctx, modeWait)
}
