package scheduler

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// This file decides what the outcome of a run is, and whether that ends its tick.

// errGoexit is the error of a function that neither returned nor panicked.
var errGoexit = errors.New("the function ended its goroutine")

// turnRun is the run of a Turn. If it is Final, its tick is recorded. Otherwise the tick is released, for another node to
// take over.
//
//	what happened                                     Outcome      Final                decided by
//	the history shows that the tick is finished       as stored    yes                  begin
//	the tick has no attempts left                     Failed       yes                  begin
//	ctx or a lease ended before the call              NotStarted   no                   begin
//	the function returned nil                         Succeeded    yes                  judge
//	it returned an error, or exceeded MaxHold         Failed       yes                  judge
//	it panicked                                       Panicked     yes                  judge
//	it returned an error at a shutdown                Interrupted  no                   judge
//	it returned after the loss of the mutex           Lost         if it returned nil   judge
//	it returned an error after the loss of the tick   Lost         no                   judge
//	it ended its goroutine                            Died         no                   invoke
//	it has not stopped after the loss of the mutex    Failed       yes                  abandon
//
// No node takes over from [Turn.Run], so there every run whose function was called is Final.
type turnRun struct {
	history.Run
	called  bool  // the function was called
	failure error // why it has not succeeded, unless an earlier turn has reported that

	stored *history.History // with its outcome; nil if that could not be stored
}

// judge sets the outcome of a run whose function, called with a child of ctx, has returned err.
func (r *turnRun) judge(ctx context.Context, turn *Turn, err error) {
	r.Duration = time.Since(r.Started)
	loss := turn.mutexLease.Loss()
	lost := loss.Err
	r.failure = err
	if lost != nil {
		r.failure = withLoss(err, lost)
	}
	_, panicked := err.(*panicError) // Unwrap of the function's own error might panic.

	switch {
	case panicked:
		r.setOutcome(history.Panicked, err)
	case turn.abandoned:
		r.setOutcome(history.Failed, r.failure)
	case err == nil && (lost == nil || loss.Closing):
		r.setOutcome(history.Succeeded, nil)
		r.failure = nil
	case err != nil && (loss.Closing || ctx.Err() != nil):
		r.setOutcome(history.Interrupted, r.failure)
	case turn.tickLease.Err() != nil || lost != nil && !loss.TooLong:
		if lost == nil {
			r.failure = withLoss(err, turn.tickLease.Err())
		}
		r.setOutcome(history.Lost, r.failure)
	default:
		r.setOutcome(history.Failed, r.failure)
		r.Retryable = lost == nil
	}

	// A function that returns nil has done its work, whatever became of its locks.
	r.Final = err == nil || r.Outcome == history.Failed || r.Outcome == history.Panicked
}

// setOutcome sets the outcome, and the text of err, which may be nil.
func (r *turnRun) setOutcome(outcome string, err error) {
	r.Outcome = outcome
	r.Error = ""
	if p, ok := err.(*panicError); ok {
		r.Error = history.Truncate(fmt.Sprint("panic: ", p.value), history.MaxText) // the stack is in the log
	} else if err != nil {
		r.Error = history.Truncate(fmt.Sprint(err), history.MaxText)
	}
}

// withLoss joins loss to err, unless the function has returned that as the cause of its context.
func withLoss(err, loss error) error {
	if err == loss {
		return err
	}
	return lockerr.Join(err, loss)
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
