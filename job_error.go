package pawl

import (
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file has the TickError, which says why a call has not run a tick.

// TickError says why a call has not run a tick. It matches [ErrHeld].
type TickError struct {
	Name string
	Tick time.Time

	// Reason is [TickSucceeded] or another constant of that group.
	Reason string

	Run   *JobRun   // the run that Reason refers to, or nil
	Pause *JobPause // nil unless the job is paused

	decision due.Decision // of admit, or zero
	stored   *history.Run // Run, if the tick has had it
	held     error        // the response of the job's mutex, or nil
	changing bool         // another node is between a lock and the history, so a call in a moment may know more

	// The caller waits until then, whatever its own limit: behind a rerun that an operator has requested, or for a node that
	// may have finished the tick during an outage. Otherwise it is zero.
	waitUntil time.Time
}

// These are the values of [TickError.Reason]. Each is the word after its prefix in lower case, such as "succeeded". Only
// the first three are no cause for concern.
const (
	TickSucceeded = string(due.Succeeded)
	TickRunning   = string(due.Running) // on another node
	TickPaused    = string(due.Paused)  // the job is paused, or was paused at the tick
	TickFailed    = string(due.Failed)  // and neither a retry nor a rerun is due
	TickUnknown   = string(due.Unknown) // the tick is recorded, but no outcome was reported
	TickBlocked   = "blocked"           // the job's mutex is held, usually by an earlier run
	TickSkipped   = string(due.Skipped) // for the next tick, by an earlier call, or because its record may have expired
)

func (e *TickError) Error() string {
	text := fmt.Sprintf("pawl: job %q: the tick %s ", e.Name, plan.Format(e.Tick))
	switch e.Reason {
	case TickPaused:
		if e.Pause == nil {
			return text + "was skipped: the job was paused"
		}
		return text + "is skipped: the job is paused by " + printable(e.Pause.By) + detail(e.Pause.Reason)
	case TickBlocked:
		return text + "is blocked" + e.blocker()
	case TickSkipped:
		switch {
		case e.decision.Reason == due.Missed && e.held != nil:
			return text + "was skipped: until the next tick it was blocked" + e.blocker()
		case e.decision.Reason == due.Missed:
			return text + "was skipped: the next tick became due while this call waited"
		case e.Run == nil:
			return text + "is too old to be run: it may have been run already, and its record may have expired"
		}
		return text + "was skipped" + detail(e.Run.Error)
	case TickUnknown:
		text += "has an unknown outcome"
	case TickRunning:
		text += "is running"
	default:
		text += "has " + e.Reason
	}

	if e.Run == nil {
		return text
	}
	return text + fmt.Sprintf(" in attempt %d on %s", e.Run.Attempt, printable(e.Run.Node)) + detail(e.Run.Error)
}

// blocker returns the end of a message about a blocked tick.
func (e *TickError) blocker() string {
	if e.Run != nil {
		return fmt.Sprintf(" by the run of %s on %s", plan.Format(e.Run.Tick), printable(e.Run.Node))
	}
	if held, ok := errors.AsType[*HeldError](e.held); ok {
		return fmt.Sprint(": the job's lock is held by ", held.Holder)
	}
	return ": the job's lock is held"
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
func (e *TickError) Unwrap() error { return e.held }

// isByOtherLine reports whether the tick has succeeded or is running, but with the command of another crontab line.
func (e *TickError) isByOtherLine(c plan.Call) bool {
	run := e.stored
	return run != nil && (run.Outcome == history.Succeeded || run.Outcome == history.Running) && run.Rerun == 0 &&
		c.IsOtherLine(run.Origin, run.Started)
}

func (s *Schedule) tickError(tick time.Time, reason due.Reason, run *history.Run, pause history.Pause) *TickError {
	if run != nil && run.Outcome == history.Unknown {
		run = nil
	}
	return &TickError{Name: s.name, Tick: tick, Reason: string(reason), Run: jobRunOf(run), Pause: jobPauseOf(pause), stored: run}
}

// refusal returns the error for the decision d about c. held is the response of the job's mutex, or nil.
func (s *Schedule) refusal(c due.Claim, d due.Decision, held error) *TickError {
	e := s.tickError(c.Tick, TickBlocked, nil, c.Pause)
	e.decision = d
	e.held = held
	switch d.Reason {
	case due.Paused:
		e.Reason = TickPaused
	case due.TooOld, due.Missed:
		e.Reason = TickSkipped
	case due.Running:
		e.Reason, e.waitUntil = TickRunning, d.Until
	}
	if held != nil && c.History != nil {
		e.Run = jobRunOf(c.History.Running)
		if e.Run != nil && e.Run.RerunRequested { // A rerun displaces no tick.
			e.waitUntil = d.Until
		}
	}
	return e
}
