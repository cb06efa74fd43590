package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// This file has the actions of pawl jobs, which apply to all jobs with a prefix.

// concurrentChanges is how many jobs are changed at a time.
const concurrentChanges = 16

// parseForMany is parse for pawl jobs, whose operands are args.
func (o *actionFlags) parseForMany(f *pflag.FlagSet, args []string) error {
	if err := o.parse(f); err != nil {
		return err
	}
	if o.hasAction() && slices.Contains(args, "") {
		return exit.Usagef("PREFIX is empty (is a variable unset?). For all jobs, leave it out")
	}
	return nil
}

// bulkAction changes the jobs that pawl jobs has just listed.
type bulkAction struct {
	*actionFlags
	g      *cmdkit.Globals
	locks  *pawl.Client
	target cmdkit.Target
	prefix string
	jobs   []watch.Job
}

// run changes the jobs that the action applies to, and prints what it has done.
func (a bulkAction) run(c *cobra.Command) error {
	ctx, changes := c.Context(), a.changes()
	if a.changesTicks() {
		if err := a.each(ctx, "reading", changes, a.preview); err != nil {
			return jobFailure(a.target, err)
		}
		if err := a.confirmOverlaps(c, changes); err != nil {
			return err
		}
	}

	failed := a.each(ctx, "changing", changes, a.apply)
	if err := a.print(c.OutOrStdout(), changes, failed == nil); err != nil {
		return err
	}
	a.noteRefusals(changes)
	if failed != nil {
		return jobFailure(a.target, failed)
	}
	operand := ""
	if a.prefix != "" {
		operand = cmdkit.NameOperand(a.prefix)
	}
	a.noteRemaining(a.g, a.target, a.jobs, changes, "jobs", operand)

	// Jobs differ, so a tick need not apply to each. If it applies to none, the user has named a wrong one.
	isDone := func(c jobChange) bool { return c.applied || a.isNeedless(c.err) }
	switch {
	case len(changes) > 0 && !slices.ContainsFunc(changes, isDone):
		return &exit.Failure{Code: exit.Conflict}
	case a.wait && !a.dryRun:
		return a.awaitReruns(ctx, c.OutOrStdout(), a.g, a.locks, a.target, changes)
	}
	return nil
}

// changes returns a change for each job that the action may apply to.
func (a bulkAction) changes() []jobChange {
	var changes []jobChange
	for i := range a.jobs {
		change, applies := jobChange{job: &a.jobs[i]}, false
		switch j := change.job; {
		case a.pause:
			applies = j.Pause == nil
		case a.resume:
			applies = j.Pause != nil && (a.reason == "" || a.reason == j.Pause.Reason)
		default:
			change.selection, applies = a.selectTicks(j)
			run, _ := j.RerunnableTick(change.selection.Tick)
			continues := a.rerun && !run.NextAttempt.IsZero() && !run.RerunRequested && !j.External && !j.Troubled()
			if a.tick.IsZero() && !a.all {
				applies = applies && !continues && a.hasAttempt(run.Attempt)
			} else if continues && !a.wait {
				applies = false
			}
		}
		if applies {
			changes = append(changes, change)
		}
	}
	return changes
}

// each calls step for the changes that were not refused. It stops when the backend fails, and returns that error.
func (a bulkAction) each(ctx context.Context, doing string, changes []jobChange,
	step func(context.Context, *pawl.Client, *jobChange) error) error {
	var begun atomic.Int64
	defer a.g.ShowStatus(func() string { return fmt.Sprintf("%s job %d of %d", doing, begun.Load(), len(changes)) })()

	return forEachJob(ctx, a.g, len(changes), func(ctx context.Context, i int) error {
		begun.Add(1)
		change := &changes[i]
		if change.err == nil {
			change.err = step(ctx, a.locks, change)
		}
		if isRefusal(change.err) {
			return nil
		}
		return change.err
	})
}

// forEachJob calls f concurrently for the indexes below n, each within --store-timeout. It stops at the first error.
func forEachJob(ctx context.Context, g *cmdkit.Globals, n int, f func(ctx context.Context, i int) error) error {
	going, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var workers sync.WaitGroup
	for first := range concurrentChanges {
		workers.Go(func() {
			for i := first; i < n && going.Err() == nil; i += concurrentChanges {
				request, cancel := context.WithTimeout(ctx, g.Timeout)
				if err := f(request, i); err != nil {
					stop(err)
				}
				cancel()
			}
		})
	}
	workers.Wait()
	return context.Cause(going)
}

// confirmOverlaps asks once if any rerun may overlap an earlier run.
func (a bulkAction) confirmOverlaps(c *cobra.Command, changes []jobChange) error {
	attempts := map[int]bool{}
	for i := range changes {
		ticks, warning := a.overlaps(&changes[i])
		if len(ticks) > 0 {
			a.g.Log.Alert(fmt.Sprintf("%q: %s", changes[i].job.Name, warning))
		}
		for _, r := range ticks {
			attempts[r.Attempt] = true
		}
	}
	switch {
	case len(attempts) == 0, a.attempt != nil, a.dryRun:
	case !console.IsTerminal(c.InOrStdin()):
		return exit.Usagef("no rerun was requested. To request them anyway, add --attempt N for each of the attempts %v, "+
			"and then repeat this command for the other jobs", slices.Sorted(maps.Keys(attempts)))
	case !console.Confirm(c.InOrStdin(), c.OutOrStdout(), "Rerun anyway?"):
		return &exit.Failure{Code: exit.Conflict, Text: "no rerun was requested"}
	}
	return nil
}

// print prints a line for each job or tick that the action has applied to, and their number.
func (a bulkAction) print(w io.Writer, changes []jobChange, isComplete bool) (err error) {
	rows := [][]string{{"NAME", "RESULT"}}
	var changed, unknown int
	for i := range changes {
		change := &changes[i]
		var results []string
		switch {
		case errors.Is(change.err, pawl.ErrUnknown):
			unknown++
			results = []string{"unknown: the backend has not confirmed the change"}
		case change.applied:
			results = a.describe(change)
			if a.rerun && slices.ContainsFunc(change.ticks, needsNode) || !a.rerun && len(results) > 0 {
				changed++
			}
		}
		for _, result := range results {
			rows = append(rows, []string{console.Field(change.job.Name), console.Escape(result)})
		}
	}
	if len(rows) > 1 {
		err = console.Table(w, rows)
	}

	summary := fmt.Sprintf("%s %d of %d jobs in %s", a.did("changed", "would change"), changed, len(a.jobs), a.target)
	if unknown > 0 {
		summary += fmt.Sprintf("; %d more may have changed", unknown)
	}
	if isComplete && len(changes) < len(a.jobs) {
		summary += fmt.Sprintf("; %d %s", len(a.jobs)-len(changes), a.whyLeftOut())
	}
	a.g.Log.Note("%s", summary)
	return err
}

// describe says what a change has done.
func (a bulkAction) describe(change *jobChange) (results []string) {
	switch j := change.job; {
	case a.pause && j.Running != nil:
		return []string{a.did("paused", "would be paused") + "; the run on " + j.Running.Node + " continues"}
	case a.pause:
		return []string{a.did("paused", "would be paused")}
	case a.resume:
		return []string{a.did("resumed", "would be resumed") + " from: " + j.Pause.Reason}
	}
	return a.describeTicks(change)
}

// whyLeftOut describes the jobs that have no change.
func (a bulkAction) whyLeftOut() string {
	switch {
	case a.pause:
		return "were paused already"
	case a.resume && a.reason != "":
		return "have no pause with that reason"
	case a.resume:
		return "were not paused"
	case a.dismiss:
		return "have no such tick to dismiss"
	case a.all:
		return "have no outstanding tick"
	case !a.tick.IsZero():
		return "are going to retry that tick, or to take it over"
	}
	return "are paused, or have no such tick to rerun"
}

// maxReasons bounds the output of noteRefusals.
const maxReasons = 10

// noteRefusals prints why jobs have refused the action: one job for each reason, the most frequent first.
func (a bulkAction) noteRefusals(changes []jobChange) {
	var groups [][]error
	index := map[string]int{}
	for _, c := range changes {
		if !isRefusal(c.err) {
			continue
		}
		reason := c.err.Error()
		if refusal, ok := errors.AsType[*history.Refusal](c.err); ok {
			reason = refusal.Text
		}
		if _, ok := index[reason]; !ok {
			index[reason], groups = len(groups), append(groups, nil)
		}
		groups[index[reason]] = append(groups[index[reason]], c.err)
	}

	slices.SortStableFunc(groups, func(a, b []error) int { return cmp.Compare(len(b), len(a)) })
	for _, errs := range groups[:min(len(groups), maxReasons)] {
		text := refusalText(errs[0])
		if len(errs) > 1 {
			text += fmt.Sprintf(" (and likewise %d more)", len(errs)-1)
		}
		if a.isNeedless(errs[0]) {
			a.g.Log.Note("%s", text)
		} else {
			a.g.Log.Alert(text)
		}
	}
	if more := len(groups) - maxReasons; more > 0 {
		a.g.Log.Alert(fmt.Sprintf("further jobs were left out, for %d other reasons", more))
	}
}
