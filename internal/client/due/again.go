package due

import (
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file decides whether a tick that has had its turn is run again: on an operator's request, or as a retry.

// maxRetryDelay ends the doubling of Rules.RetryDelay.
const maxRetryDelay = time.Hour

// Again decides about a tick that was run or skipped. A Wait is for the delay of a retry.
func (r Rules) Again(now, tick time.Time, e *history.Entries) Decision {
	h := &e.History
	last := h.LastKnown(tick)
	state := stateOf(last)
	if last == nil || state == Running || e.Pause.Active {
		return skipAgain(tick, state, &e.Pause)
	}

	lapse := r.lapse(tick)
	isLatest := now.Before(lapse)
	retryAt := r.retryAt(last)
	mayOverlap := func(o history.Run) bool { return o.Abandoned && o.Tick.Equal(tick) }
	switch {
	case h.IsOpen(tick, now) && e.Requested(last), isLatest && state != Succeeded && e.Request.Names(last):
		return Decision{Action: Run, Tick: tick, Rerun: last.Attempt + 1, Requested: true}
	case last.Rerun > 0 && h.IsUnfinished(last, now) && (isLatest || last.Requested):
		return Decision{Action: Run, Tick: tick, Rerun: last.Rerun, Requested: last.Requested}
	case !isLatest, !r.HasRetry(last), slices.ContainsFunc(h.Ended(), mayOverlap), h.IsSuperseded(tick, now):
	case r.RetryDelay == 0 || !now.Before(retryAt):
		return Decision{Action: Run, Tick: tick, Rerun: last.Attempt + 1}
	case retryAt.Before(lapse):
		return wait(tick, retryAt)
	}
	return skipAgain(tick, state, &e.Pause)
}

// skipAgain gives a pause as the reason, unless the tick has a run that says more.
func skipAgain(tick time.Time, state Reason, pause *history.Pause) Decision {
	if pause.Covers(tick) && (state == Skipped || state == Unknown) {
		return skip(tick, Paused)
	}
	return skip(tick, state)
}

// stateOf sums up the last attempt of a tick, which may be nil.
func stateOf(last *history.Run) Reason {
	if last == nil {
		return Unknown
	}
	switch last.Outcome {
	case history.Running:
		return Running
	case history.Succeeded:
		return Succeeded
	case history.Died:
		return Unknown
	case history.Skipped:
		if last.Error == history.Paused.String() {
			return Paused
		}
		return Skipped
	}
	return Failed
}

// HasRetry reports whether the options allow a retry of last.
func (r Rules) HasRetry(last *history.Run) bool { return last.Retryable && last.Attempt <= r.Retries }

func (r Rules) retryAt(last *history.Run) time.Time {
	delay := task.Backoff(r.RetryDelay, max(r.RetryDelay, maxRetryDelay), last.Attempt-1)
	return last.Started.Add(last.Duration).Add(delay)
}

// PlannedRetry returns when a node of Run retries last, or the zero time if none does.
func (r Rules) PlannedRetry(last *history.Run) time.Time {
	at := r.retryAt(last)
	if r.Caller != history.ByRun || !r.HasRetry(last) || !at.Before(r.lapse(last.Tick)) {
		return time.Time{}
	}
	return at.UTC()
}
