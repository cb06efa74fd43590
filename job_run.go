package pawl

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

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
