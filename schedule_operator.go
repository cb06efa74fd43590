package pawl

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/scheduler"
)

// This file has what an operator can do to a job. Package internal/scheduler implements it.

// PauseJob makes all nodes skip the ticks of the named schedule until [Client.ResumeJob]. It interrupts no run, and a
// tick that a node has just acquired may still start. The pause is kept in the backend for ten years, so it survives
// deployments. The job need not have a history. A second call replaces by and reason.
//
// by names the operator in at most 128 bytes, and is [Options.Holder] if empty. reason has at most 512 bytes. A backend
// without a history returns [errors.ErrUnsupported]. ctx bounds the call, which can be repeated after any error.
func (c *Client) PauseJob(ctx context.Context, name, by, reason string) error {
	return c.scheduler().PauseJob(ctx, name, by, reason)
}

// ResumeJob ends the pause of the named schedule. If a run has stopped during the pause without finishing its tick, a
// node then takes that tick over. The ticks that the pause has skipped stay skipped, but [Client.RerunJob] can run
// them.
//
// ResumeJob returns [ErrNotHeld] if the job is not paused. Its other errors are those of [Client.PauseJob]. ctx bounds
// the call.
func (c *Client) ResumeJob(ctx context.Context, name string) error {
	return c.scheduler().ResumeJob(ctx, name)
}

// DeleteJob removes a schedule that is no longer in use. It deletes the job's history, its pause, its recorded time
// zone and any request for a rerun. Without DeleteJob, the history and the zone expire about a week after the job's
// next tick. The history lasts longer if it still remembers a tick that can be rerun.
//
// The records of finished ticks stay, so no tick runs again under the same plan. If a node still runs the job, that
// node starts a new history, and records its own zone.
//
// DeleteJob returns [ErrNotHeld] if there is nothing to delete. ctx bounds the call.
func (c *Client) DeleteJob(ctx context.Context, name string) error {
	return c.scheduler().DeleteJob(ctx, name)
}

// TickSelection says which ticks of a job an action applies to. It needs either Tick or All.
type TickSelection struct {
	Tick time.Time
	All  bool // every outstanding tick. For DismissTicks, also every other tick whose rerun was requested

	// Attempt limits the action to the ticks whose last attempt has this number. The number of a skipped tick is 0.
	// Default: any attempt.
	Attempt *int

	// Succeeded lets RerunTicks repeat Tick although it has succeeded, for example after a bug. The tick is repeated
	// only once, however often RerunTicks is called. To repeat it again, set Attempt to the attempt number of the last
	// repeat.
	Succeeded bool

	// DryRun makes the call return its usual result without changing anything.
	DryRun bool
}

// RerunJob is [Client.RerunTicks] for one tick of [Job.RerunnableTicks]. Pass the Tick and the Attempt of the entry in
// that list. Because the request names the attempt, any number of requests for one failure give one run.
func (c *Client) RerunJob(ctx context.Context, name string, tick time.Time, attempt int) error {
	_, err := c.RerunTicks(ctx, name, TickSelection{Tick: tick, Attempt: &attempt})
	return err
}

// RerunTicks requests one more run of the selected ticks of a job, and does not wait for those runs. To repair all jobs
// with a prefix, call it for each result of [Client.Jobs].
//
// It returns the last attempt of each selected tick, the oldest tick first. [JobRun.RerunRequested] is set in each,
// unless the tick needs no request because it is running or has already been repeated. [TickSelection.All] selects any
// number of ticks, but the result lists only the latest 100 and at least 100 earlier ones. All does not select the
// ticks that [TickCounts.Dropped] counts.
//
// One node in [Schedule.Run] starts a rerun within about 10 s. If a tick is due or the job's mutex is held, the rerun
// waits for that. A call of [Schedule.RunTick] for the tick starts the rerun too. In the rerun, [Tick] returns the
// original tick. If the failed run is [JobRun.Abandoned] or has died, it may still be executing, and the rerun may
// overlap it.
//
// A request expires if no node has started the rerun when 30 ticks have passed. It lasts up to a day longer while the
// nodes are busy with reruns of earlier ticks.
//
// RerunTicks returns these errors:
//
//   - [ErrNotHeld] if the job has no history.
//   - [ErrInvalid], with the reason, if the job is paused or the selected tick cannot be rerun.
//   - [errors.ErrUnsupported] on a backend that keeps no history.
//
// ctx bounds the call, which can be repeated after any error.
func (c *Client) RerunTicks(ctx context.Context, name string, s TickSelection) ([]JobRun, error) {
	if s.Succeeded {
		return c.changeTicks(ctx, name, scheduler.Repeat, s)
	}
	return c.changeTicks(ctx, name, scheduler.Rerun, s)
}

// DismissTicks accepts the loss of the selected ticks that are outstanding. It also withdraws the request for the rerun
// of each selected tick, outstanding or not, unless that rerun has started. With All and without an Attempt, it also
// dismisses the ticks that [TickCounts.Dropped] counts. It works during a pause too, and stops no run.
//
// No node retries a dismissed tick. The tick stays in [Job.RerunnableTicks], and can still be rerun by its time. If its
// last run was interrupted, a call of [Schedule.RunTick] for that tick takes it over despite the dismissal.
//
// The result and the errors are like those of [Client.RerunTicks]. If a node has started a tick during the call, the
// result shows that run instead of a dismissal. The call may take 4 s to learn about such a run.
func (c *Client) DismissTicks(ctx context.Context, name string, s TickSelection) ([]JobRun, error) {
	return c.changeTicks(ctx, name, scheduler.Dismiss, s)
}

func (c *Client) changeTicks(ctx context.Context, name string, kind scheduler.ActionKind, s TickSelection) ([]JobRun, error) {
	switch {
	case s.Succeeded && kind == scheduler.Dismiss:
		return nil, lockerr.Invalid("%s %q: Succeeded applies only to a rerun", kind.Op(), name)
	case s.All == !s.Tick.IsZero():
		return nil, lockerr.Invalid("%s %q: select either one tick or all", kind.Op(), name)
	case s.All && s.Succeeded:
		return nil, lockerr.Invalid("%s %q: a tick that has succeeded must be named by its time", kind.Op(), name)
	}

	action := scheduler.TickAction{Kind: kind, Tick: s.Tick, Attempt: s.Attempt, DryRun: s.DryRun}
	changed, err := c.scheduler().ChangeTicks(ctx, name, action)
	job := &storedJob{changed.Entries, changed.At}
	var runs []JobRun
	for _, status := range changed.Ticks {
		runs = append(runs, job.tick(status))
	}
	return runs, err
}
