package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/task"
)

// This file has the Schedule and the loop of Run. The loop chooses a tick (missed.go), sleeps until it is due, acquires
// it (tick.go), runs the function (turn.go) and stores the outcome (job.go).

// Plan says when a job is due. cronlock.Parse returns the Plan of a cron expression.
//
// The schedules of robfig/cron are Plans too. One that adds a constant delay to t, like "@every 1h", is treated as a
// fixed period. One that uses the zone of t runs in local time: the first node records its zone in the backend, and a
// node whose zone has other ticks gets [ErrInvalid].
type Plan interface {
	// Next returns the first tick after t, or the zero time if there is none. All nodes must compute the same ticks.
	Next(t time.Time) time.Time
}

// Schedule is a job that runs once per tick, on one of the nodes that call Run. It is created by [Client.Schedule] or
// [Client.ScheduleOn], and is safe for concurrent use.
type Schedule struct {
	c        *Client
	name     string
	plan     Plan
	periodic bool // created by Client.Schedule
	opts     ScheduleOptions
}

// ScheduleOptions change how ticks are treated. The zero value is the default.
type ScheduleOptions struct {
	// Jitter makes each node wait for a random part of this duration after a tick. Default: none.
	Jitter time.Duration
	// SkipMissed skips a tick that passes while no node is running, or while an earlier run is under way. Default: the
	// latest such tick is run late.
	SkipMissed bool
	// Attempts is how often a tick is started if its nodes die or lose the lock during the run. After that it counts as
	// failed. A run that an orderly shutdown interrupts uses no attempt. Default: 2.
	Attempts int
	// Grace is how long the context of a running job outlives that of Run. The job's lock is renewed meanwhile. Its
	// loss, or the end of a lease that the context of Run carries, still cancels the job at once. Default: none.
	Grace time.Duration
}

// check returns what is wrong with o, or nil.
func (o ScheduleOptions) check() error {
	switch {
	case o.Jitter < 0:
		return fmt.Errorf("the jitter is negative: %v", o.Jitter)
	case o.Attempts < 0:
		return fmt.Errorf("%d attempts: at least 1, or 0 for the default", o.Attempts)
	case o.Grace < 0:
		return fmt.Errorf("the grace period is negative: %v", o.Grace)
	}
	return nil
}

// Schedule returns a job that runs once per period, of at least 1 ms. Periods begin at multiples of it since the year
// 1, in UTC. Unless SkipMissed is set, Run starts with the current period, even on a first deployment.
func (c *Client) Schedule(name string, period time.Duration) *Schedule {
	return &Schedule{c: c, name: name, plan: plan.Every(period), periodic: true}
}

// ScheduleOn returns a job that runs once per tick of plan. Unless SkipMissed is set, Run starts with the latest tick
// that has passed if the backend shows that the job ran at one of the 30 ticks before it. A first deployment and an
// edited plan therefore wait for their next tick. A node that starts during a run of the latest tick always waits for
// that tick, so that it can take it over.
func (c *Client) ScheduleOn(name string, plan Plan) *Schedule {
	return &Schedule{c: c, name: name, plan: plan}
}

// With returns the same schedule with other options.
func (s *Schedule) With(o ScheduleOptions) *Schedule {
	n := *s
	n.opts = o
	return &n
}

// Run calls fn at each tick that no node has run. It blocks until ctx ends, and returns ctx's cause, or until the plan
// ends, and returns nil. It also returns errors that a retry cannot fix, such as [ErrInvalid] and [ErrDenied].
//
// A run is recorded under the name "NAME@tick", as by [Once], for the next 30 ticks and one more hour. No tick is run
// to its end twice if the nodes' clocks differ by less than that; for periods below a second the hour shrinks to 3,600
// periods. Runs never overlap, because they hold the [Mutex] with the schedule's name.
//
// If fn returns an error, panics or exceeds [Options.MaxHold], the notice [JobFailed] reports it, a panic with its
// stack, and the tick counts as run. If a node dies or loses its lease during fn, another node takes the tick over
// after the TTL, unless the tick has used its [ScheduleOptions.Attempts] or is then older than a record lasts. While
// the backend fails, Run retries until the next tick is due, and logs a warning once a minute. ErrDenied ends Run as it
// ends [Election.Run].
//
// If fn stops early because its context has ended, it must return an error: nil records the tick as run.
// [Client.Job] returns the outcomes of the latest runs.
func (s *Schedule) Run(ctx context.Context, fn func(context.Context) error) error {
	if err := s.c.Mutex(s.name).check(); err != nil {
		return err
	}
	p, err := plan.Resolve(s.plan, time.Now())
	if err != nil {
		return invalid("schedule %q: %v", s.name, err)
	}
	if err := s.opts.check(); err != nil {
		return invalid("schedule %q: %v", s.name, err)
	}
	if fn == nil {
		return invalid("schedule %q: the function is nil", s.name)
	}
	resolved := *s
	resolved.plan = p
	resolved.opts.Jitter = min(s.opts.Jitter, forever)
	resolved.opts.Attempts = cmp.Or(s.opts.Attempts, defaultAttempts)
	resolved.c = s.c.withFailureLog("pawl: cannot run a scheduled job: the backend keeps failing", s.name)
	resolved.c.scheduled = true
	return resolved.loop(ctx, fn)
}

func (s *Schedule) loop(ctx context.Context, fn func(context.Context) error) error {
	history := s.newRecorder()
	tick, err := s.firstTick(ctx)
	for err == nil && !tick.IsZero() {
		history.catchUp(ctx, tick)
		history.correctNext(ctx, tick)
		if !sleepUntil(ctx, tick.Add(rand.N(s.opts.Jitter+1))) {
			return context.Cause(ctx)
		}
		err = s.runTick(ctx, tick, history, fn)
		if err == nil {
			tick, err = s.nextTick(tick)
		}
	}
	return err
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

// runTick returns when some node has run or skipped tick, or when it is superseded.
func (s *Schedule) runTick(ctx context.Context, tick time.Time, history *recorder, fn func(context.Context) error) error {
	retried := false
	return s.retry(ctx, tick, func() error {
		turn, err := s.await(ctx, tick, retried)
		retried = true
		if errors.Is(err, driver.ErrDone) {
			return nil
		}
		if err != nil {
			return err
		}
		return s.runTurn(ctx, turn, history, fn)
	})
}

// retry calls f until it succeeds or tick is superseded. It returns an error only if that must end Run.
func (s *Schedule) retry(ctx context.Context, tick time.Time, f func() error) error {
	for retries := 0; !s.superseded(tick); retries++ {
		switch err := f(); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case s.c.failures.final(err):
			return err
		case !errors.Is(err, ErrHeld):
			s.c.failures.report(err)
			backoff := task.Backoff(minBackoff, maxBackoff, retries)
			if !task.Sleep(ctx, task.Jitter(backoff)) {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}
