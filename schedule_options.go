package pawl

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/pawl-lock/pawl/internal/client/retry"
	"github.com/pawl-lock/pawl/internal/scheduler"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// This file has the options of a job, with their checks and defaults. An option that a decision depends on becomes a field
// of due.Rules, as Jitter does. One that affects only the run becomes a field of scheduler.Schedule, as Grace does.

// ScheduleOptions change how ticks are treated. The zero value is the default.
type ScheduleOptions struct {
	// Jitter makes each node wait after a tick for a random time, up to this duration. The job then counts as overdue
	// that much later. RunTick does not wait for Jitter. If its scheduler adds a random delay, set Jitter to the
	// longest such delay. Default: none.
	Jitter time.Duration
	// SkipMissed skips a tick instead of running it late. That applies if no node is up between the tick and the end of
	// its Jitter, or if an earlier run is still in progress. Default: the latest such tick is run late.
	SkipMissed bool
	// Attempts is how often a tick is started if its nodes die or lose the lock during the run. After the last attempt,
	// the tick has failed. A run that an orderly shutdown interrupts does not count as an attempt. Default: 2.
	Attempts int
	// Grace is how long a running job may continue after the context of Run has ended. The job's lock is renewed
	// meanwhile. The job's context is still cancelled at once if that lock is lost, or if a lease ends that the context
	// of Run carries. Default: none.
	Grace time.Duration
	// Retries is how often a tick is run again after the function has returned an error. If another node takes the tick
	// over, that uses one of the retries. There is no retry after a panic, after Options.MaxHold has passed, during a
	// pause, or once the next tick is due. Try ignores Retries. On a backend that keeps no history, Retries causes
	// errors.ErrUnsupported. Default: none.
	Retries int
	// RetryDelay is the time between a failure and the first retry. It doubles with each attempt, until it reaches an
	// hour. Default: 10 s in Run, and none in RunTick.
	RetryDelay time.Duration
}

const (
	defaultAttempts   = 2
	defaultRetryDelay = 10 * time.Second
)

// check returns what is wrong with o, or nil.
func (o ScheduleOptions) check() error {
	switch {
	case o.Jitter < 0:
		return fmt.Errorf("the jitter is negative: %v", o.Jitter)
	case o.Attempts < 0:
		return fmt.Errorf("%d attempts: at least 1, or 0 for the default", o.Attempts)
	case o.Grace < 0:
		return fmt.Errorf("the grace period is negative: %v", o.Grace)
	case o.Retries < 0:
		return fmt.Errorf("the number of retries is negative: %d", o.Retries)
	case o.RetryDelay < 0:
		return fmt.Errorf("the retry delay is negative: %v", o.RetryDelay)
	}
	return nil
}

// forCall describes s to the scheduler, with the defaults of a call of Run, RunTick or Try.
func (s *Schedule) forCall(caller history.Caller) scheduler.Schedule {
	o := s.opts
	rules := due.Rules{
		Caller:     caller,
		Plan:       s.plan,
		Periodic:   s.periodic,
		SkipMissed: o.SkipMissed,
		Jitter:     min(max(o.Jitter, 0), retry.Forever), // Try uses it without the check.
		Attempts:   cmp.Or(o.Attempts, defaultAttempts),
		Retries:    o.Retries,
		RetryDelay: o.RetryDelay,
	}
	switch caller {
	case history.ByRun:
		rules.RetryDelay = cmp.Or(o.RetryDelay, defaultRetryDelay)
	case history.ByTry:
		rules.Attempts, rules.Retries = math.MaxInt, 0
	}
	return scheduler.Schedule{Name: s.name, Rules: rules, Grace: o.Grace, OptionsErr: o.check()}
}
