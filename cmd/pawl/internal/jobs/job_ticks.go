package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has what --rerun and --dismiss do to the ticks of one job, for both pawl job and pawl jobs.

// jobChange is the action on one job.
type jobChange struct {
	job       *watch.Job // as it was before
	selection pawl.TickSelection
	ticks     []pawl.JobRun // the selected ones, as they are after the action

	applied bool
	err     error
}

// selectTicks returns what the flags select in j. It is false if they select nothing.
func (o *actionFlags) selectTicks(j *watch.Job) (pawl.TickSelection, bool) {
	s := pawl.TickSelection{Tick: o.tick, All: o.all, Attempt: o.attempt, Succeeded: o.succeeded}
	switch {
	case o.all:
		return s, j.Outstanding > 0 || j.Ticks.Dropped > 0 || o.dismiss && len(j.Requested) > 0
	case !o.tick.IsZero():
	case j.Rerunnable != nil && j.Rerunnable.SkipReason != pawl.SkippedPaused:
		s.Tick = j.Rerunnable.Tick
	case o.wait && j.Running != nil && j.Running.RerunRequested: // The same command was interrupted.
		s.Tick = j.Running.Tick
	}
	return s, !s.Tick.IsZero()
}

// preview sets c.ticks and changes nothing. A later apply then fails if a single tick has had a further attempt, since
// the user has not confirmed the rerun of that one.
func (o *actionFlags) preview(ctx context.Context, locks *pawl.Client, c *jobChange) (err error) {
	s := c.selection
	s.DryRun = true
	c.ticks, err = o.changeTicks(ctx, locks, c.job.Name, s)
	switch tick := refusedTick(err); {
	case err == nil && !s.All && !s.Succeeded:
		c.selection.Attempt = new(c.ticks[0].Attempt)
	case o.wait && o.isNeedless(err) && tick.Outcome == history.Running:
		c.ticks, err = []pawl.JobRun{{Tick: tick.Tick, Attempt: tick.Attempt, Outcome: pawl.OutcomeRunning}}, nil
	}
	return err
}

func (o *actionFlags) apply(ctx context.Context, locks *pawl.Client, c *jobChange) (err error) {
	switch {
	case o.dryRun:
	case o.pause:
		err = locks.PauseJob(ctx, c.job.Name, operatorName(), o.reason)
	case o.resume:
		err = locks.ResumeJob(ctx, c.job.Name)
	case o.dismiss || slices.ContainsFunc(c.ticks, needsNode):
		var ticks []pawl.JobRun
		if ticks, err = o.changeTicks(ctx, locks, c.job.Name, c.selection); err == nil {
			c.ticks = ticks
		} else if o.rerun && o.isNeedless(err) { // A node has served an earlier request since the preview.
			err = nil
		}
	}
	c.applied = err == nil
	return err
}

// needsNode reports whether a tick in the result of a rerun waits for a node.
func needsNode(r pawl.JobRun) bool { return r.RerunRequested && r.Outcome != pawl.OutcomeRunning }

func (o *actionFlags) changeTicks(ctx context.Context, locks *pawl.Client, name string, s pawl.TickSelection) ([]pawl.JobRun, error) {
	if o.dismiss {
		return locks.DismissTicks(ctx, name, s)
	}
	return locks.RerunTicks(ctx, name, s)
}

// furtherTicks yields the ticks that were outstanding, and that --all has covered although c.ticks lacks them. They are
// marked as requested. Most are only not listed, but some may have been left alone because a node has run them.
func (o *actionFlags) furtherTicks(c *jobChange) iter.Seq[pawl.JobRun] {
	listed := map[time.Time]bool{}
	for _, r := range c.ticks {
		listed[r.Tick] = true
	}
	return func(yield func(pawl.JobRun) bool) {
		if !o.all {
			return
		}
		for r := range c.job.AllOutstandingTicks() {
			r.RerunRequested = true
			if !listed[r.Tick] && o.hasAttempt(r.Attempt) && !yield(r) {
				return
			}
		}
	}
}

func (o *actionFlags) hasAttempt(attempt int) bool { return o.attempt == nil || *o.attempt == attempt }

func count(ticks iter.Seq[pawl.JobRun]) (n int) {
	for range ticks {
		n++
	}
	return n
}

// listsAll reports whether the results of actions on j are complete.
func listsAll(j *watch.Job) bool { return j.Outstanding <= len(j.OutstandingTicks()) }

// isRefusal reports whether err concerns only one job, whose state does not allow the action.
func isRefusal(err error) bool {
	return errors.Is(err, pawl.ErrInvalid) || errors.Is(err, pawl.ErrNotHeld)
}

// refusedTick returns the tick for which an action was refused, or the zero status.
func refusedTick(err error) history.Status {
	if refusal, ok := errors.AsType[*history.Refusal](err); ok {
		return refusal.Tick
	}
	return history.Status{}
}

// isNeedless reports whether the action was refused for a tick that is already as it would leave it.
func (o *actionFlags) isNeedless(err error) bool {
	tick := refusedTick(err)
	if o.dismiss {
		return tick.Outcome == history.Succeeded || tick.Rerunnable && !tick.Outstanding
	}
	return !o.succeeded && !o.all && (tick.Outcome == history.Succeeded || tick.Outcome == history.Running)
}

// isUnrepaired reports whether a rerun was refused for a tick that needs it.
func (o *actionFlags) isUnrepaired(err error) bool {
	tick := refusedTick(err)
	return o.hasAttempt(tick.Attempt) && (tick.Outstanding || o.succeeded && tick.Outcome == history.Succeeded)
}

// overlaps returns the ticks whose new requests may make a rerun overlap an earlier run, and the first reason.
func (o *actionFlags) overlaps(c *jobChange) (ticks []pawl.JobRun, warning string) {
	for _, r := range c.ticks {
		if before, _ := c.job.RerunnableTick(r.Tick); !o.rerun || !needsNode(r) || before.RerunRequested {
			continue
		}
		if why := c.job.RerunWarning(r); why != "" {
			ticks, warning = append(ticks, r), cmp.Or(warning, why)
		}
	}
	return ticks, warning
}

// describeTicks says what the action has done to the ticks of a job.
func (o *actionFlags) describeTicks(c *jobChange) (results []string) {
	for _, r := range c.ticks {
		results = append(results, o.describeTick(c, r))
	}
	if !listsAll(c.job) {
		if n := count(o.furtherTicks(c)); n > 0 {
			results = append(results, fmt.Sprintf("the action also covers up to %d outstanding ticks that are not listed", n))
		}
	}

	switch {
	case !o.all, c.job.Ticks.Dropped == 0:
	case o.rerun:
		results = append(results, droppedText(c.job))
	case o.attempt == nil:
		results = append(results, o.did("dismissed", "would dismiss")+" what the history has dropped: "+c.job.DescribeDropped(plan.Local))
	}
	return results
}

func droppedText(j *watch.Job) string {
	return "the history has had no room for " + j.DescribeDropped(plan.Local) + ", which cannot be rerun"
}

// describeTick says what the action has done to r, which is one of c.ticks.
func (o *actionFlags) describeTick(c *jobChange, r pawl.JobRun) string {
	tick := "the tick " + plan.Local(r.Tick)
	before, wasKnown := c.job.RerunnableTick(r.Tick)
	hasRunSince := r.Outcome == pawl.OutcomeRunning ||
		wasKnown && (r.Attempt > before.Attempt || r.Outcome == pawl.OutcomeSucceeded && before.Outcome != r.Outcome)
	switch {
	case o.dismiss && hasRunSince && !r.Dismissed:
		return fmt.Sprintf("too late for %s: attempt %d had begun (%s)", tick, r.Attempt, r.Outcome)
	case o.dismiss && r.Dismissed && before.RerunRequested && !hasRunSince:
		return o.did("withdrew the request for ", "would withdraw the request for ") + tick + o.did(", and dismissed it", ", and dismiss it")
	case o.dismiss && r.Dismissed:
		return o.did("dismissed ", "would dismiss ") + tick
	case o.dismiss:
		return o.did("withdrew the request for ", "would withdraw the request for ") + tick
	case needsNode(r):
		return o.did("requested a rerun of ", "would request a rerun of ") + tick + ": " + c.job.RerunTiming(r)
	case r.Outcome == pawl.OutcomeRunning || o.all:
		return "a run of " + tick + " has begun"
	case r.Outcome == pawl.OutcomeSucceeded:
		return fmt.Sprintf("%s was repeated already. To run it once more, add --attempt %d", tick, r.Attempt)
	}
	return fmt.Sprintf("%s was repeated already, and attempt %d has not succeeded. Rerun that without --succeeded", tick, r.Attempt)
}

// noteRemaining tells the user what an action has not covered. command is "job" or "jobs", and operand is the one that it
// got.
func (o *actionFlags) noteRemaining(g *cmdkit.Globals, t cmdkit.Target, jobs []watch.Job, changes []jobChange,
	command, operand string) {
	selected := map[*watch.Job][]pawl.JobRun{}
	for _, c := range changes {
		selected[c.job] = c.ticks
	}

	var alone, paused, running int
	for i := range jobs {
		j := &jobs[i]
		if j.Running != nil && j.Running.RerunRequested {
			running++
		}
		if j.Pause != nil {
			paused += j.Outstanding
			continue
		}
		coversUnlisted := o.all && !listsAll(j)
		for r := range j.AllOutstandingTicks() {
			isSelected := coversUnlisted && o.hasAttempt(r.Attempt) ||
				slices.ContainsFunc(selected[j], func(s pawl.JobRun) bool { return s.Tick.Equal(r.Tick) })
			if !isSelected && !r.RerunRequested && r.Outcome != pawl.OutcomeRunning {
				alone++
			}
		}
	}

	if o.dismiss && running > 0 {
		g.Log.Note("reruns that have started, and continue: %d", running)
	}
	if !o.rerun || !o.tick.IsZero() {
		return
	}
	if paused > 0 && !o.all { // Otherwise their jobs have refused.
		g.Log.Note("outstanding ticks that cannot be rerun, because their jobs are paused: %d", paused)
	}
	switch {
	case alone == 0, g.Log.Quiet:
	case o.all && o.attempt == nil:
		g.Log.Note("outstanding ticks that this leaves alone, because a node may have run them: %d. Name them with --tick", alone)
	default:
		g.Log.Print(slog.LevelWarn, fmt.Sprintf("outstanding ticks that this leaves alone: %d. To rerun them, run%s:", alone,
			cmdkit.PasswordNote(t)),
			strings.TrimRight(fmt.Sprintf("  pawl %s %s --rerun --all %s", command, t.Flags(), operand), " "))
	}
}
