package pawl

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file has the Turn, which holds the locks of one run, and the methods for callers with their own scheduler.

// mutexCleanupTimeout is how long a node that gives up a tick waits for the cleanup of its request for the job's mutex.
const mutexCleanupTimeout = time.Second

// Turn is one node's run of a job for one tick, from [Schedule.Try] to End.
type Turn struct {
	s      *Schedule
	at     time.Time
	rerun  int           // the first attempt of the rerun that it is; 0: none
	tick   *Lease        // of the tick's Once, or the rerun's
	job    *Lease        // of the job's mutex
	record *storedResult // what marks the tick as run

	abandoned bool  // the function has outlasted the mutex, so the tick was ended without it
	recordErr error // of that end
}

// Try acquires a tick without waiting, for callers that have their own scheduler. [ErrHeld] means that another node is
// running the tick or has run it, that an earlier run is under way, or, as a [*TickError], that the job is paused: there
// is nothing to do. [ErrUnavailable] means that the backend did not decide. ctx bounds the call. After a success the
// caller must call End. Unlike [Schedule.RunTick], Try starts no retry or rerun.
func (s *Schedule) Try(ctx context.Context, tick time.Time) (*Turn, error) {
	if err := s.c.Mutex(s.name).check(); err != nil {
		return nil, err
	}
	if s.plan == nil {
		return nil, invalid("schedule %q: the plan is nil", s.name)
	}
	s = s.forCall(history.ByTry)
	s.rules = due.Rules{Plan: plan.In(s.plan, time.Local), Attempts: math.MaxInt}
	t, _, err := s.claim(ctx, tick, modeTry)
	if errors.Is(err, driver.ErrDone) {
		return nil, fmt.Errorf("pawl: %q: the tick %s was run by another node: %w", s.name,
			tick.UTC().Format(time.RFC3339), ErrHeld)
	}
	if err != nil {
		return nil, err
	}
	defer t.abortWithoutMutex()
	pause, err := t.readPause(ctx)
	if err != nil {
		return nil, err
	}
	if pause.Covers(tick) {
		t.skip()
		s.storePausedTick(ctx, tick)
		return nil, s.tickError(tick, due.Paused, nil, pause)
	}
	err = t.tryMutex(ctx)
	if err != nil {
		return nil, err
	}
	return t, nil
}

// storePausedTick adds a skipped tick to the history, but starts none. A caller that uses End would never write it
// again, so the job would look overdue after the pause.
func (s *Schedule) storePausedTick(ctx context.Context, tick time.Time) {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	if h, _ := s.store().history(ctx); h.Version > 0 {
		(&recorder{s: s}).skip(ctx, tick, due.Paused)
	}
}

// abortWithoutMutex releases the tick unless the job's mutex was acquired too. Callers defer it, because a hook may end
// their goroutine.
//
// An interrupted request for the mutex may have been granted, and is removed first. The next node would take it for an
// earlier run, and might skip the tick.
func (t *Turn) abortWithoutMutex() {
	if t.job == nil {
		t.s.c.awaitCleanup(t.s.name, mutexCleanupTimeout)
		t.tick.abort()
	}
}

// Context returns a child of parent that is cancelled at End, and when the tick or the job's mutex is lost. It carries
// the tick for the function [Tick].
func (t *Turn) Context(parent context.Context) context.Context {
	ctx := t.job.Context(t.tick.Context(parent))
	return context.WithValue(plan.WithClaim(ctx, t.tick.Name()), tickKey{}, t.at)
}

// End ends the run. If ran is true, the tick is recorded as by [Schedule.Run]; otherwise another node may run it. End
// returns [ErrLost] if a lock was lost, so that another run may have overlapped.
func (t *Turn) End(ran bool) error {
	if !ran {
		return t.end(byAbort, nil)
	}
	return t.end(byUnlock, t.record)
}

// skip ends t without a run. It records the tick, or another node that waits for it would run it even later.
func (t *Turn) skip() { t.end(byAbort, t.record) }

// recordTick records the tick, and leaves the job's mutex as it is.
func (t *Turn) recordTick() error {
	if t.abandoned {
		return t.recordErr
	}
	return t.tick.end(byAbort, t.record)
}

// end releases the job's mutex and then the tick, also if a hook ends the goroutine. result may be nil.
func (t *Turn) end(reason endReason, result *storedResult) (err error) {
	defer func() { err = join(err, t.tick.end(byAbort, result)) }()
	return t.job.end(reason, nil)
}

// Run calls fn with the turn's Context, and then ends the turn as End(true) does, so the caller must not call End. It
// adds the run to the history that [Client.Job] returns, which End does not. It returns the error of fn, joined with
// [ErrLost] if a lock was lost. A panic of fn is added to the history, and then continues.
//
// If ctx ends or a lock is lost before fn can start, Run gives the tick up, and returns the cause of ctx or
// [ErrUnavailable]. If the history shows that the tick was run and only its record is missing, it returns [ErrHeld].
func (t *Turn) Run(ctx context.Context, fn func(context.Context) error) (err error) {
	rec := &recorder{s: t.s}
	run := t.begin(ctx, rec)
	if run.Outcome != history.Running {
		t.finish(ctx, rec, run)
		return t.notCalledError(ctx, run)
	}
	defer func() {
		value := recover()
		if value != nil {
			run.judge(ctx, t, &panicError{value: value})
		}
		run.Final = true
		if run.Outcome == history.Interrupted { // No other node takes the tick over.
			run.Outcome = history.Failed
		}
		end := t.finish(ctx, rec, run)
		if value != nil {
			panic(value)
		}
		if errors.Is(end, ErrLost) && !errors.Is(err, ErrLost) {
			err = errors.Join(err, end)
		}
	}()
	err = t.call(ctx, rec, run, fn)
	run.judge(ctx, t, err)
	return err
}

type tickKey struct{}

// Tick returns the tick for which a scheduled function was called with ctx, or the zero time for another context. A
// tick may be run late, so a job that covers a period of time, such as an hourly report, must use it and not the clock.
func Tick(ctx context.Context) time.Time {
	tick, _ := ctx.Value(tickKey{}).(time.Time)
	return tick
}
