package pawl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/internal/client/due"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/drivers/forwrite"
)

// This file has an operator's actions on ticks: requests for reruns, and dismissals. job_select.go says which ticks they
// apply to. The nodes serve a request in job_idle.go, and RunTick in job_runtick.go.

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
// being run, or its repeat has happened. To repair all jobs with a prefix, call it for each of [Client.Jobs].
//
// One node in [Schedule.Run] starts a rerun with the same [Tick] within about 10 s, or else when no tick is due and the
// job's mutex is free. A call of [Schedule.RunTick] for that tick starts it too. A request lapses if no node serves it for
// 30 ticks. If the failed run is [JobRun.Abandoned] or has died, it may still be executing, and the rerun may overlap it.
//
// RerunTicks returns [ErrNotHeld] if the job has no history, [ErrInvalid] with the reason if the job is paused or Tick
// cannot be rerun, and [errors.ErrUnsupported] on a backend without a history. ctx bounds the call, which can be repeated
// after any error.
func (c *Client) RerunTicks(ctx context.Context, name string, s TickSelection) ([]JobRun, error) {
	return c.changeTicks(ctx, "rerun job", name, s, (*tickChange).rerun)
}

// DismissTicks withdraws the requests for the selected ticks whose reruns have not started, and accepts the loss of those
// that are outstanding. No node retries a dismissed tick. It stays in [Job.RerunnableTicks], and can be rerun by its time.
// If its last run was interrupted, a call of [Schedule.RunTick] for that tick takes it over even so.
//
// DismissTicks also works during a pause, and stops no run. It returns what [Client.RerunTicks] does, and fails likewise.
func (c *Client) DismissTicks(ctx context.Context, name string, s TickSelection) ([]JobRun, error) {
	if s.Succeeded {
		return nil, invalid("dismiss ticks of job %q: Succeeded applies only to a rerun", name)
	}
	return c.changeTicks(ctx, "dismiss ticks of job", name, s, (*tickChange).dismiss)
}

// tickChange is one call of RerunTicks or DismissTicks.
type tickChange struct {
	TickSelection
	store   jobStore
	entries *history.Entries // with the changes so far
	now     time.Time
	denied  error // of the operators' mutex

	ticks    []history.Status              // those that are selected, before the change
	requests map[time.Time]history.Request // to write to the entries of single ticks
	isNews   bool                          // for the nodes
}

// changeTicks reads a job's entries, lets apply change them, and writes them back. It holds a mutex meanwhile, or two
// operators could undo each other's changes.
func (c *Client) changeTicks(ctx context.Context, op, name string, s TickSelection,
	apply func(*tickChange, context.Context) error) ([]JobRun, error) {
	ctx, name = forwrite.Context(ctx), strings.Clone(name)
	o := c.begin(ctx, op, name)
	store, err := c.openJob(name)
	if err := cmp.Or(err, checkJobName(name), s.check(op, name)); err != nil {
		return nil, err
	}

	change := &tickChange{TickSelection: s, store: store, requests: map[time.Time]history.Request{}}
	if !s.DryRun {
		unlock, err := c.lockAsOperator(ctx, jobname.ChangesMutex+":"+name)
		defer unlock()
		switch {
		case err == nil, driverkit.IsAny(err, ErrDenied, errors.ErrUnsupported):
			change.denied = err
		case driverkit.Permanent(err):
			return nil, o.wrap(err)
		default: // The outcome of that request is not the action's.
			return nil, o.wrap(withCause(ctx, errors.New(err.Error())))
		}
	}

	if err := change.read(ctx); err != nil {
		return nil, o.wrap(err)
	}
	if change.entries.History.Version == 0 {
		return nil, errNoJob(name)
	}
	if err := apply(change, ctx); err != nil {
		if refusal, ok := errors.AsType[*history.Refusal](err); ok {
			return nil, invalid("job %q %w", name, refusal)
		}
		return nil, o.wrap(err)
	}

	if len(change.ticks) > 0 && !s.DryRun {
		err = change.write(ctx)
	}
	if err == nil && change.isNews && !s.DryRun {
		err = c.notifyNodes(ctx, name)
	}
	if err != nil {
		return nil, o.wrap(err)
	}
	return change.result(), nil
}

func (s TickSelection) check(op, name string) error {
	switch {
	case s.All == !s.Tick.IsZero():
		return invalid("%s %q: select either one tick or all", op, name)
	case s.All && s.Succeeded:
		return invalid("%s %q: a tick that has succeeded must be named by its time", op, name)
	}
	return nil
}

func (c *tickChange) read(ctx context.Context) (err error) {
	var only []time.Time
	if !c.All {
		c.Tick = c.Tick.UTC()
		only = append(only, c.Tick)
	}
	c.entries, err = c.store.entries(ctx, only...)
	c.now = time.Now()
	if err == nil {
		c.entries.Actions.Prune(&c.entries.History, c.now)
	}
	return err
}

func (c *tickChange) rerun(ctx context.Context) error {
	if err := c.selectToRerun(ctx); err != nil {
		return err
	}
	c.isNews = len(c.ticks) > 0

	for _, s := range c.ticks {
		var err error
		hasState := c.entries.History.Status(s.Tick, c.now).Rerunnable // An operator of 2392d8fb gives the tick before a job one.
		switch {
		case c.Succeeded && c.isRepeated(), s.Outcome == history.Succeeded && s.IsRequested():
		case c.Succeeded, s.Skip == history.BeforeJob && !hasState:
			err = c.addExtra(ctx, s)
		case s.Outcome == history.Running, c.All && s.AwaitsTakeover: // Its rerun has begun.
		default:
			c.entries.Actions.AddRequest(s)
			c.setRequest(s.Tick, history.Request{Tick: s.Tick, Attempt: s.Attempt})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addExtra requests a tick that the history does not show as rerunnable. Only the state and the record of its run show that
// it was served, so the request must not outlast them. They last at least as long as those of the tick's first run.
func (c *tickChange) addExtra(ctx context.Context, s history.Status) error {
	var until time.Time
	if keep := c.entries.History.LeastKeep(s.Tick); keep > 0 {
		until = s.Tick.Add(keep)
	}
	record, err := c.store.result(ctx, jobname.OfClaim(c.store.name, s.Tick, 0))
	if err == nil && record.Remaining >= 0 {
		until = due.Earliest(until, c.now.Add(record.Remaining))
	}

	actions := &c.entries.Actions
	earlier := actions.ExtraFor(s.Tick, c.now)
	switch {
	case err != nil && !errors.Is(err, ErrNotHeld):
		return err
	case !until.After(c.now):
		return c.refuse("cannot be rerun: " + tooOld(s.Tick))
	case earlier == nil && len(actions.Extra) >= history.MaxExtra:
		return c.refuse(fmt.Sprintf("cannot be rerun: it has had %d such requests within its last %d ticks", history.MaxExtra,
			history.RememberedTicks))
	case c.denied != nil: // No node looks for such a request unless it is notified.
		return fmt.Errorf("this request needs the names that begin with %s: %w", jobname.Changes, c.denied)
	}

	extra := history.ExtraRequest{Tick: s.Tick, Attempt: s.Attempt, Succeeded: c.Succeeded, At: c.now.UTC(), Until: until.UTC()}
	if earlier != nil {
		extra.Previous = earlier.Attempt
	}
	actions.AddExtra(extra)
	return nil
}

func (c *tickChange) dismiss(ctx context.Context) error {
	if err := c.selectToDismiss(ctx); err != nil {
		return err
	}
	for _, s := range c.ticks {
		if s.IsRequested() {
			c.entries.Actions.Withdraw(s)
			c.setRequest(s.Tick, history.Request{})
		}
		if s.Outstanding {
			c.entries.Actions.Dismiss(s)
		}
	}
	return nil
}

// setRequest replaces the request for tick.
func (c *tickChange) setRequest(tick time.Time, r history.Request) {
	r.Version = c.now.UnixMicro()
	c.requests[tick] = r
	c.entries.Requests = append(slices.DeleteFunc(c.entries.Requests, func(o history.Request) bool { return o.Tick.Equal(tick) }), r)
}

// write stores the changes. The actions come last, since they make the nodes read the requests.
func (c *tickChange) write(ctx context.Context) error {
	keep := c.entries.History.Retention(c.now)
	errs := make([]error, len(c.ticks))
	c.store.slot.Each(ctx, len(c.ticks), func(i int) {
		if request, ok := c.requests[c.ticks[i].Tick]; ok {
			errs[i] = c.store.put(ctx, c.store.requestName(c.ticks[i].Tick), request, keep)
		}
	})
	if err := cmp.Or(errs...); err != nil {
		return err
	}

	actions := c.entries.Actions
	for _, r := range actions.Extra {
		keep = max(keep, r.Until.Sub(c.now))
	}
	if len(actions.Dismissed) > 0 { // The history does not forget their ticks.
		keep = pauseRetention
	}
	return c.store.put(ctx, jobname.Actions.Of(c.store.name), actions, keep)
}

// result returns the selected ticks as they are after the change.
func (c *tickChange) result() []JobRun {
	job := &storedJob{c.entries, c.now}
	var runs []JobRun
	for _, before := range c.ticks {
		s := c.entries.Status(before.Tick, c.now)
		if s.Outcome == history.Unknown { // Only its record or a request has shown it.
			s.Run = before.Run
		}
		runs = append(runs, job.tick(s))
	}
	return runs
}
