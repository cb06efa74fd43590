package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has one run of a scheduled function: it calls the function, classifies the outcome, and then records or
// releases the tick.

// mutexCleanupTimeout is how long a node that gives up a tick waits for the cleanup of its request for the job's mutex.
const mutexCleanupTimeout = time.Second

// Turn is one node's run of a job for one tick, from [Schedule.Try] to End.
type Turn struct {
	s         *Schedule
	at        time.Time
	tick, job *Lease
	record    *storedResult // what marks the tick as run
}

// Try acquires a tick without waiting, for callers that have their own scheduler. [ErrHeld] means that another node is
// running the tick or has run it, or that an earlier run is under way: there is nothing to do. [ErrUnavailable] means
// that the backend did not decide. ctx bounds the call. After a success the caller must call End.
func (s *Schedule) Try(ctx context.Context, tick time.Time) (*Turn, error) {
	if err := s.c.Mutex(s.name).check(); err != nil {
		return nil, err
	}
	if s.plan == nil {
		return nil, invalid("schedule %q: the plan is nil", s.name)
	}
	t, _, err := s.claim(ctx, tick, modeTry)
	if errors.Is(err, driver.ErrDone) {
		return nil, fmt.Errorf("pawl: %q: the tick %s was run by another node: %w", s.name,
			tick.UTC().Format(time.RFC3339), ErrHeld)
	}
	if err != nil {
		return nil, err
	}
	defer t.abortWithoutMutex()
	t.job, err = s.jobMutex().acquire(t.tick.Context(ctx), modeTry)
	if err == nil {
		return t, nil
	}
	lost := t.tick.Err()
	if lost != nil && ctx.Err() == nil && !errors.Is(lost, ErrClosed) {
		// The caller never had the tick, so the error must not match ErrLost.
		return nil, fmt.Errorf("pawl: %q: the tick was lost before its run began (%w): %v", s.name, ErrUnavailable, lost)
	}
	return nil, err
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
	return context.WithValue(t.job.Context(t.tick.Context(parent)), tickKey{}, t.at)
}

// End ends the run. If ran is true, the tick is recorded as by [Schedule.Run]; otherwise another node may run it. End
// returns [ErrLost] if a lock was lost, so that another run may have overlapped.
func (t *Turn) End(ran bool) error {
	if !ran {
		return t.end(byAbort, nil)
	}
	return t.end(byUnlock, t.record)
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
// [ErrUnavailable].
func (t *Turn) Run(ctx context.Context, fn func(context.Context) error) (err error) {
	history := t.s.newRecorder()
	run := endedRun{storedRun: history.start(ctx, t, math.MaxInt)}
	if !t.mayStart(ctx) {
		run.Outcome = runNotStarted
		t.finish(ctx, history, run)
		return wrap("schedule", t.s.name, cmp.Or(context.Cause(ctx), errNotStarted))
	}
	defer func() {
		value := recover()
		if value != nil {
			run.judge(ctx, t, &panicError{value: value})
		}
		run.final = true
		if run.Outcome == runInterrupted { // No other node takes the tick over.
			run.Outcome = runFailed
		}
		end := t.finish(ctx, history, run)
		if value != nil {
			panic(value)
		}
		if errors.Is(end, ErrLost) && !errors.Is(err, ErrLost) {
			err = errors.Join(err, end)
		}
	}()
	run.Started = time.Now()
	run.setOutcome(runDied, errGoexit) // unless fn returns or panics
	err = fn(t.Context(ctx))
	run.judge(ctx, t, err)
	return err
}

// finish is End for a run with a history. A tick that counts as run is recorded first, so that a history which is slow
// to store cannot make it run again. Any other tick is released last, so that the next node finds its attempts counted.
func (t *Turn) finish(ctx context.Context, history *recorder, run endedRun) error {
	if !run.final {
		history.end(ctx, t, run)
		return t.end(byAbort, nil)
	}
	defer t.job.abort() // if a hook ends the goroutine
	recorded := t.tick.end(byAbort, t.record)
	if recorded != nil {
		run.final = false // Another node may take the tick over, so its attempts must stay counted.
	}
	history.end(ctx, t, run)
	if run.exhausted { // nothing has run, so MinHold does not apply
		return join(t.job.abort(), recorded)
	}
	return join(t.job.Unlock(), recorded)
}

type tickKey struct{}

// Tick returns the tick for which a scheduled function was called with ctx, or the zero time for another context. A
// tick may be run late, so a job that covers a period of time, such as an hourly report, must use it and not the clock.
func Tick(ctx context.Context) time.Time {
	tick, _ := ctx.Value(tickKey{}).(time.Time)
	return tick
}

// defaultAttempts is the default of ScheduleOptions.Attempts.
const defaultAttempts = 2

// errNotStarted says that a tick was acquired and given up again before its function was called.
var errNotStarted = fmt.Errorf("the tick was lost before its run began (%w)", ErrUnavailable)

// errGoexit is the error of a function that neither returned nor panicked.
var errGoexit = errors.New("the function ended its goroutine")

// runTurn calls fn, unless the tick has no attempts left, and ends turn. It returns errNotStarted if the tick is still
// to be run by this node, and the cause of ctx or ErrClosed if a shutdown has interrupted fn.
func (s *Schedule) runTurn(ctx context.Context, turn *Turn, history *recorder, fn func(context.Context) error) error {
	run := endedRun{storedRun: history.start(ctx, turn, s.opts.Attempts)}
	defer func() {
		err := turn.finish(ctx, history, run)
		if errors.Is(err, ErrUnknown) {
			s.c.failures.report(err)
		}
	}()
	if run.Outcome != runRunning {
		run.final = true
		run.exhausted = true
		if run.Outcome == runFailed {
			s.c.Mutex(s.name).notice(JobFailed, errors.New(run.Error))
		}
		return nil
	}
	if !turn.mayStart(ctx) {
		run.Outcome = runNotStarted
		return errNotStarted
	}

	jobCtx, cancel := withGrace(ctx, s.opts.Grace)
	defer cancel()
	run.Started = time.Now()
	run.setOutcome(runDied, errGoexit) // unless fn returns or panics
	err := callJob(turn.Context(jobCtx), fn)
	failure := run.judge(jobCtx, turn, err)
	if failure == nil {
		return nil
	}
	if run.Outcome != runPanicked && jobCtx.Err() != nil {
		return context.Cause(ctx)
	}
	if run.Outcome == runInterrupted {
		return wrap("schedule", s.name, ErrClosed)
	}
	s.c.Mutex(s.name).notice(JobFailed, failure)
	return nil
}

// mayStart reports whether ctx and both leases have outlasted the storing of the run's start.
func (t *Turn) mayStart(ctx context.Context) bool {
	return ctx.Err() == nil && t.tick.Err() == nil && t.job.Err() == nil
}

// judge sets the outcome of a run whose function, called with a child of ctx, has returned err. Unless the run has
// succeeded, it returns err together with the loss of a lock, if any.
func (r *endedRun) judge(ctx context.Context, turn *Turn, err error) error {
	r.Duration = time.Since(r.Started)
	lost, _ := errors.AsType[*LostError](turn.job.Err())
	failure := err
	if lost != nil {
		failure = withLoss(err, lost)
	}
	_, panicked := err.(*panicError) // Unwrap of the function's own error might panic.
	closing := lost != nil && lost.Reason == Closing
	tooLong := lost != nil && lost.Reason == TooLong

	// A function that returns nil has done its work, whatever became of its locks.
	r.final = err == nil
	switch {
	case panicked:
		r.setOutcome(runPanicked, err)
		r.final = true
	case err == nil && (lost == nil || closing):
		r.setOutcome(runSucceeded, nil)
		return nil
	case err != nil && (closing || ctx.Err() != nil):
		r.setOutcome(runInterrupted, failure)
	case turn.tick.Err() != nil || lost != nil && !tooLong:
		if lost == nil {
			failure = withLoss(err, turn.tick.Err())
		}
		r.setOutcome(runLost, failure)
	default:
		r.setOutcome(runFailed, failure)
		r.final = true
	}
	return failure
}

// withLoss joins loss to err, unless the function has returned that as the cause of its context.
func withLoss(err, loss error) error {
	if err == loss {
		return err
	}
	return join(err, loss)
}

// panicError is a panic of a scheduled function.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v\n\n%s", e.value, e.stack) }

// callJob calls fn, and returns its panic as an error.
func callJob(ctx context.Context, fn func(context.Context) error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, debug.Stack()}
		}
	}()
	return fn(ctx)
}

// withGrace returns a context that ends grace after ctx, with its cause. During that time it also ends with any lease
// that ctx carries, such as the term of a leader.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	if grace == 0 {
		return ctx, func() {}
	}
	extended, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		leased := extended
		for s := leasesOf(ctx); s != nil; s = s.outer {
			leased = s.l.Context(leased)
		}
		if task.Sleep(leased, grace) {
			cancel(context.Cause(ctx))
		} else {
			cancel(context.Cause(leased))
		}
	})
	return extended, func() {
		stop()
		cancel(nil)
	}
}
