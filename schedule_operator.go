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

// ResumeJob ends the pause of the named schedule. A node then takes over a run that has stopped meanwhile. The ticks of
// the pause stay skipped, but [Client.RerunJob] can run them. It returns [ErrNotHeld] if the job is not paused, and is otherwise like [Client.PauseJob].
func (c *Client) ResumeJob(ctx context.Context, name string) error {
	return c.scheduler().ResumeJob(ctx, name)
}

// DeleteJob deletes the history, the pause, the recorded time zone and any request for a rerun of a schedule that is no
// longer in use. The history and the zone would otherwise expire about a week after its next tick, and the history not
// before it has forgotten all ticks that can be rerun. The records of ticks stay, so no tick runs again under the same
// plan. A node that still runs the job starts a new history, and records its own zone. DeleteJob returns [ErrNotHeld] if
// there is nothing to delete. ctx bounds the call.
func (c *Client) DeleteJob(ctx context.Context, name string) error {
	return c.scheduler().DeleteJob(ctx, name)
}

// TickSelection says which ticks of a job an action applies to. It needs either Tick or All.
type TickSelection struct {
	Tick time.Time
	All  bool // every outstanding tick. DismissTicks also takes the other ticks with a request

	// Attempt limits the action to the ticks whose last attempt has this number, which is 0 for a skipped one. Default: any.
	Attempt *int

	// Succeeded lets RerunTicks run Tick again although it has succeeded, as after a bug. That happens once: a further
	// call adds no run, unless Attempt names the attempt of the repeat.
	Succeeded bool

	// DryRun returns what the action would, and changes nothing.
	DryRun bool
}

// RerunJob is [Client.RerunTicks] for one tick of [Job.RerunnableTicks]. tick and attempt are those of that list, so any
// number of requests for one failure give one run.
func (c *Client) RerunJob(ctx context.Context, name string, tick time.Time, attempt int) error {
	_, err := c.RerunTicks(ctx, name, TickSelection{Tick: tick, Attempt: &attempt})
	return err
}

// RerunTicks requests one more run of the selected ticks of a job. It returns the last attempt of each, the oldest tick
// first, and does not wait for those runs. [JobRun.RerunRequested] is set unless the tick needs no further request: it is
// being run, or its repeat has happened. All selects any number of ticks, but the result lists only the latest 100 and at
// least 100 earlier ones. It does not select the ticks that [TickCounts.Dropped] counts.
//
// To repair all jobs with a prefix, call it for each of [Client.Jobs].
//
// One node in [Schedule.Run] starts a rerun with the same [Tick] within about 10 s, or else when no tick is due and the
// job's mutex is free. A call of [Schedule.RunTick] for that tick starts it too. A request lapses if no node serves it for
// 30 ticks, or up to a day later while nodes keep rerunning earlier ticks. If the failed run is [JobRun.Abandoned] or has
// died, it may still be executing, and the rerun may overlap it.
//
// RerunTicks returns [ErrNotHeld] if the job has no history, [ErrInvalid] with the reason if the job is paused or Tick
// cannot be rerun, and [errors.ErrUnsupported] on a backend without a history. ctx bounds the call, which can be repeated
// after any error.
func (c *Client) RerunTicks(ctx context.Context, name string, s TickSelection) ([]JobRun, error) {
	if s.Succeeded {
		return c.changeTicks(ctx, name, scheduler.Repeat, s)
	}
	return c.changeTicks(ctx, name, scheduler.Rerun, s)
}

// DismissTicks withdraws the requests for the selected ticks whose reruns have not started, and accepts the loss of those
// that are outstanding. No node retries a dismissed tick. It stays in [Job.RerunnableTicks], and can be rerun by its time.
// If its last run was interrupted, a call of [Schedule.RunTick] for that tick takes it over even so. All without an Attempt
// also dismisses the ticks that [TickCounts.Dropped] counts.
//
// DismissTicks also works during a pause, and stops no run. It returns what [Client.RerunTicks] does, and fails likewise.
// If a node has started a tick during the call, the result shows that run instead of a dismissal. It may take 4 s to
// learn that.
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
