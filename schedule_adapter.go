package pawl

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/scheduler"
	"github.com/pawl-lock/pawl/internal/scheduler/due"
)

// This file implements the interfaces through which package scheduler sees a client.

// operatorTTL is how long an operator that is killed delays the others.
const operatorTTL = 3 * time.Second

func (c *Client) scheduler() *scheduler.Client {
	return &scheduler.Client{
		Locks: jobLocks{c}, Reporter: jobReporter{c}, Driver: c.driver,
		TTL: c.opts.TTL, MaxHold: c.opts.MaxHold, Holder: c.opts.Holder,
		Background: c.base, Tasks: &c.tasks, Slots: &c.jobSlots, Takeovers: c.takeovers, Changes: &c.jobChanges,
		Reported: &c.reported,
	}
}

// jobTarget returns l with the options that suit its kind.
func (c *Client) jobTarget(l scheduler.Lock) *target {
	if l.Kind == scheduler.OperatorMutex { // It has no hooks. The backend may allow no longer TTL than the caller uses.
		o := Options{TTL: min(operatorTTL, c.opts.TTL), Span: maxSpan, Holder: c.opts.Holder, Logger: c.opts.Logger}
		return new(c.client(o).newTarget(driver.Exclusive, l.Name))
	}

	view := *c
	view.failures, view.scheduled = l.Failures, true
	view.opts.Linger, view.opts.AsyncUnlock = 0, false // A hold that outlasts its lease would look like a run.
	if l.Kind == scheduler.Once {                      // MaxHold bounds the run and not its tick: it would take too long on another node as well.
		view.opts.MaxHold, view.opts.MinHold = 0, 0
		return new(view.newTarget(driver.Once, l.Name))
	}
	t := view.newTarget(driver.Exclusive, l.Name)
	t.awaitsLateRelease = true // The mutex must be free before the tick.
	return &t
}

// ofUnplannedJob returns t as the mutex of a job that another scheduler runs: see plan.UnplannedKey.
func (t *target) ofUnplannedJob() *target {
	job, view := *t, *t.client
	view.scheduled, view.opts.AsyncUnlock = true, false
	job.client = &view
	return &job
}

// jobLocks implements scheduler.Locks.
type jobLocks struct{ client *Client }

func (j jobLocks) Check(name string) error { return j.client.Mutex(name).check() }

func (j jobLocks) Obtain(ctx context.Context, l scheduler.Lock, mode scheduler.Mode) (scheduler.Lease, error) {
	a := jobAcquisition{target: j.client.jobTarget(l)}
	err := a.obtain(ctx, mode)
	return a.result(err)
}

func (j jobLocks) Acquire(ctx context.Context, l scheduler.Lock,
	steps func(context.Context, scheduler.ObtainFunc) error) (scheduler.Lease, error) {
	a := jobAcquisition{target: j.client.jobTarget(l)}
	_, err := a.target.withEvents(ctx, func(ctx context.Context) (*Lease, error) {
		err := steps(ctx, a.obtain)
		return a.lease, err
	})
	return a.result(err)
}

func (j jobLocks) AwaitCleanup(name string, timeout time.Duration) {
	j.client.awaitCleanup(context.Background(), name, timeout)
}

func (j jobLocks) RoundTrip() time.Duration { return j.client.latency.roundTrip() }

// jobAcquisition is one call of Obtain or Acquire.
type jobAcquisition struct {
	target *target // its own copy
	lease  *Lease  // of the last request, or nil
}

// obtain is a scheduler.ObtainFunc.
func (a *jobAcquisition) obtain(ctx context.Context, mode scheduler.Mode) (err error) {
	if mode == scheduler.ModeTryAsMutex { // The events from now on, and a late record, have this kind too.
		a.target.kind = driver.Exclusive
	}
	if mode == scheduler.ModeWait {
		a.lease, err = a.target.obtain(ctx, modeWait)
	} else {
		a.lease, err = a.target.obtain(ctx, modeTry)
	}
	if err == nil {
		a.lease.unordered = true
	}
	return err
}

func (a *jobAcquisition) result(err error) (scheduler.Lease, error) {
	if err != nil {
		return nil, err
	}
	return jobLease{a.lease, a.target}, nil
}

// jobLease implements scheduler.Lease.
type jobLease struct {
	*Lease
	target *target
}

func (l jobLease) Release(r *scheduler.Record) error {
	if r == nil {
		return l.abort()
	}
	return l.end(byAbort, &storedResult{keep: r.Keep, value: r.Value})
}

func (l jobLease) RecordIfFree(ctx context.Context, r *scheduler.Record) error {
	_, err := l.target.recordIfFree(ctx, &storedResult{keep: r.Keep, value: r.Value})
	return err
}

func (l jobLease) Loss() scheduler.Loss {
	lost, ok := errors.AsType[*LostError](l.Err())
	if !ok {
		return scheduler.Loss{}
	}
	return scheduler.Loss{Err: lost, Closing: lost.Reason == Closing, TooLong: lost.Reason == TooLong, TTL: l.TTL(),
		Deadline: l.Deadline()}
}

// jobReporter implements scheduler.Reporter.
type jobReporter struct{ client *Client }

func (j jobReporter) Warn(msg string, args ...any) { j.client.warn(msg, args...) }

func (j jobReporter) WarnOfOutage(msg, job string, err error) { j.client.warnOfOutage(msg, job, err) }

func (j jobReporter) JobFailed(job string, err error) {
	j.client.jobTarget(scheduler.Lock{Name: job, Kind: scheduler.JobMutex}).notice(JobFailed, err)
}

func (jobReporter) TickError(r *scheduler.Refusal) error {
	e := &TickError{Name: r.Name, Tick: r.Tick, Reason: string(r.Reason), Run: jobRunOf(r.Run), Pause: jobPauseOf(r.Pause),
		missed: r.Decision.Reason == due.Missed, held: r.Held}
	if read, ok := r.Held.(*driver.HeldError); ok {
		e.held = &HeldError{Name: r.Name, Holder: holderOf(read.By), Waiters: -1}
	}
	return e
}
