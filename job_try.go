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
)

// This file has Schedule.Try, for callers that get each tick from a scheduler in their process.

// Try acquires a tick without waiting for another node, for callers that have their own scheduler. [ErrHeld] means that
// there is nothing to do: some node is running the tick or has run it, or an earlier run is under way. As a [*TickError]
// it means that the job is paused, that the tick is so old that its record may have expired, or that a node may have
// finished it during an outage that has just ended. [ErrUnavailable] means that the backend did not decide. ctx bounds the
// call. After a success the caller must call End.
//
// A tick that an earlier run blocks is left to a later call, unless SkipMissed is set. Unlike [Schedule.RunTick], Try
// starts no retry or rerun, does not limit the attempts, and needs no history.
//
// Try does not check that tick is a tick of the plan, as RunTick does. Any other time counts as a tick of its own, so
// pass the scheduled time on every node, and not the current time.
func (s *Schedule) Try(ctx context.Context, tick time.Time) (*Turn, error) {
	if err := s.checkName(); err != nil {
		return nil, err
	}
	if s.plan == nil {
		return nil, invalid("schedule %q: the plan is nil", s.name)
	}
	s = s.forCall(history.ByTry, s.plan, time.Local)
	s.rules.Attempts = math.MaxInt
	s.rules.Retries = 0
	o := s.client.begin(ctx, "schedule", s.name)
	defer s.slot.Release()
	if err := s.acquireForCall(ctx); err != nil {
		return nil, err
	}
	turn, err := s.admit(ctx, &recorder{schedule: s}, due.Claim{Tick: tick})
	if refusal, ok := err.(*TickError); ok && refusal.held != nil {
		return nil, refusal.held
	}
	if errors.Is(err, driver.ErrDone) {
		return nil, &tickDoneError{name: s.name, tick: tick}
	}
	return turn, o.blameDeadline(err)
}

// tickDoneError is the error of Try for a tick that was started or skipped. It wraps ErrHeld without the text of that
// error, which blames another caller. On a backend without Once, the run may still be under way.
type tickDoneError struct {
	name string
	tick time.Time
}

func (e *tickDoneError) Error() string {
	return fmt.Sprintf("pawl: %q: the tick %s was already started or skipped, by this node or another: there is nothing to do",
		e.name, e.tick.UTC().Format(time.RFC3339))
}

func (e *tickDoneError) Unwrap() error { return ErrHeld }
