package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// This file has the actions of pawl jobs, which apply to all jobs with a prefix.

// concurrentChanges is how many jobs are changed at a time.
const concurrentChanges = 16

// jobChange is the action on one of the jobs.
type jobChange struct {
	job   *watch.Job
	run   pawl.JobRun // to rerun
	tried bool
	err   error
}

// parseForMany is parse for pawl jobs, whose operands are args.
func (o *actionFlags) parseForMany(f *pflag.FlagSet, args []string) error {
	if err := o.parse(f); err != nil {
		return err
	}
	switch {
	case (o.rerun || o.pause || o.resume) && slices.Contains(args, ""):
		return usage("PREFIX is empty (is a variable unset?). For all jobs, leave it out")
	case f.Changed("reason") && !o.pause && !o.resume:
		return usage("--reason applies only to --pause and --resume")
	case f.Changed("reason") && o.reason == "":
		return usage("--reason is empty (is a variable unset?)")
	}
	return nil
}

// applyToAll changes the jobs that the action applies to, and prints what it has done.
func (o *actionFlags) applyToAll(c *cobra.Command, g *globals, jobs []watch.Job) error {
	if len(jobs) == 0 {
		return &failure{code: exitConflict} // readJobs has said that
	}
	changes := o.changesOf(jobs)
	if err := o.confirmOverlaps(c, g, changes); err != nil {
		return err
	}

	locks, t, err := g.client(c.Context())
	if err != nil {
		return err
	}
	defer locks.Close()
	failed := o.applyConcurrently(c.Context(), g, locks, changes)

	rows := [][]string{{"NAME", "RESULT"}}
	unknown := 0
	for _, change := range changes {
		switch {
		case isRefusal(change.err):
			g.log.alert(refusalText(change.err))
			failed = cmp.Or(failed, change.err)
		case errors.Is(change.err, pawl.ErrUnknown):
			unknown++
			rows = append(rows, []string{field(change.job.Name), "unknown: the backend has not confirmed the change"})
		case change.tried && change.err == nil:
			rows = append(rows, []string{field(change.job.Name), console.Escape(o.describe(change))})
		}
	}
	if len(rows) > 1 {
		err = console.Table(c.OutOrStdout(), rows)
	}
	summary := fmt.Sprintf("changed %d of %d jobs in %s", len(rows)-1-unknown, len(jobs), t)
	if unknown > 0 {
		summary += fmt.Sprintf("; %d more may have changed", unknown)
	}
	if failed == nil && len(changes) < len(jobs) {
		summary += "; the others " + o.whyLeftOut()
	}
	g.log.note("%s", summary)

	switch {
	case isRefusal(failed):
		return &failure{code: exitConflict}
	case failed != nil:
		return t.jobFailure(failed)
	}
	return err
}

// changesOf returns a change for each job that the action applies to.
func (o *actionFlags) changesOf(jobs []watch.Job) []jobChange {
	var changes []jobChange
	for i := range jobs {
		change, applies := jobChange{job: &jobs[i]}, false
		switch j := change.job; {
		case o.pause:
			applies = j.Pause == nil
		case o.resume:
			applies = j.Pause != nil && (o.reason == "" || o.reason == j.Pause.Reason)
		case j.Pause == nil:
			change.run, applies = o.toRerun(j)
			continues := !change.run.NextAttempt.IsZero() && !j.External && !j.Troubled()
			applies = applies && !continues && (!o.hasAttempt || o.attempt == change.run.Attempt)
		}
		if applies {
			changes = append(changes, change)
		}
	}
	return changes
}

// confirmOverlaps asks once if any rerun may overlap an earlier run.
func (o *actionFlags) confirmOverlaps(c *cobra.Command, g *globals, changes []jobChange) error {
	var attempts []int
	for _, change := range changes {
		if warning := change.job.RerunWarning(change.run); o.rerun && warning != "" && !change.run.RerunRequested {
			g.log.alert(fmt.Sprintf("%q: %s", change.job.Name, warning))
			attempts = append(attempts, change.run.Attempt)
		}
	}
	switch {
	case len(attempts) == 0, o.hasAttempt:
	case !isTerminal(c.InOrStdin()):
		slices.Sort(attempts)
		return usage("no rerun was requested. To request them anyway, add --attempt N for each of the attempts %v, "+
			"and then repeat this command for the other jobs", slices.Compact(attempts))
	case !confirm(c.InOrStdin(), c.OutOrStdout(), "Rerun anyway?"):
		return &failure{code: exitConflict, text: "no rerun was requested"}
	}
	return nil
}

// applyConcurrently tries the changes until the backend fails, and returns that error.
func (o *actionFlags) applyConcurrently(ctx context.Context, g *globals, locks *pawl.Client, changes []jobChange) error {
	going, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var workers sync.WaitGroup
	for first := range concurrentChanges {
		workers.Go(func() {
			for i := first; i < len(changes) && going.Err() == nil; i += concurrentChanges {
				request, cancel := context.WithTimeout(ctx, g.timeout)
				changes[i].tried, changes[i].err = true, o.apply(request, locks, changes[i])
				cancel()
				if err := changes[i].err; err != nil && !isRefusal(err) {
					stop(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(going)
}

func (o *actionFlags) apply(ctx context.Context, locks *pawl.Client, change jobChange) error {
	switch name := change.job.Name; {
	case o.pause:
		return locks.PauseJob(ctx, name, operatorName(), o.reason)
	case o.resume:
		return locks.ResumeJob(ctx, name)
	default:
		return locks.RerunJob(ctx, name, change.run.Tick, change.run.Attempt)
	}
}

// isRefusal reports whether err concerns only one job, which has changed since it was listed.
func isRefusal(err error) bool {
	return errors.Is(err, pawl.ErrInvalid) || errors.Is(err, pawl.ErrNotHeld)
}

// describe says what a change has done.
func (o *actionFlags) describe(change jobChange) string {
	switch j := change.job; {
	case o.pause && j.Running != nil:
		return "paused; the run on " + j.Running.Node + " continues"
	case o.pause:
		return "paused"
	case o.resume:
		return "resumed from: " + j.Pause.Reason
	default:
		return fmt.Sprintf("requested a rerun of the tick %s: %s", localTick(change.run.Tick), j.RerunTiming(change.run))
	}
}

// whyLeftOut describes the jobs that the action does not apply to.
func (o *actionFlags) whyLeftOut() string {
	switch {
	case o.pause:
		return "were paused already"
	case o.resume && o.reason != "":
		return "have no pause with that reason"
	case o.resume:
		return "were not paused"
	}
	return "are paused, or have no such tick to rerun"
}
