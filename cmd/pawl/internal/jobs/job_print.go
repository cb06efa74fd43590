package jobs

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file has the output of pawl job.

// printJob prints a job of the backend called where.
func printJob(w io.Writer, j watch.Job, where string) error {
	var b strings.Builder
	line := func(key, value string) { fmt.Fprintf(&b, "%-13s %s\n", key+":", console.Escape(value)) }
	when := func(t time.Time) string { return t.Local().Format(time.RFC3339) + " (" + relativeTime(t) + ")" }
	run := func(title string, r *pawl.JobRun) {
		if r == nil {
			line(title, "none")
			return
		}
		which := "tick " + plan.Local(r.Tick) + fmt.Sprint(", attempt ", r.Attempt)
		if r == j.Running && r.RerunRequested {
			which += ", a requested rerun"
		}
		line(title, which)
		if r != j.Running {
			line("  outcome", r.Outcome)
		}
		line("  node", r.Node)
		line("  started", when(r.Started))
		if r.Duration > 0 {
			line("  took", console.Short(r.Duration))
		}
		if r.Error != "" {
			line("  error", r.Error)
		}
	}
	line("name", console.Field(j.Name))
	line("backend", where)
	if j.Expression != "" {
		line("schedule", j.Expression)
	}
	if j.Zone != "" {
		line("time zone", j.Zone)
	}
	if why := j.Explanation(); why != "" {
		line("state", j.State()+": "+why)
	} else {
		line("state", j.State())
	}
	if p := j.Pause; p != nil {
		line("  by", p.By)
		line("  since", when(p.Since))
		line("  reason", p.Reason)
	}
	if j.Outstanding > 0 {
		line("outstanding", j.DescribeOutstanding(plan.Local))
	}
	if j.Ticks.Dropped > 0 {
		line("dropped", droppedText(&j))
	}
	if len(j.Requested) > 0 {
		first := j.Requested[0]
		line("rerun", fmt.Sprintf("requested %s for %s: %s", relativeTime(first.RequestedAt), j.DescribeRequested(plan.Local),
			j.RerunTiming(first)))
	}
	run("running", j.Running)
	run("last run", j.Last)
	run("last success", j.LastSuccess)
	if r := j.LastFailure; r != nil && j.Last != nil && r.Started.Equal(j.Last.Started) {
		line("last failure", "the last run")
	} else {
		run("last failure", r)
	}
	if j.Next.IsZero() && j.Last == nil && j.Running == nil { // It has only a pause.
		line("next tick", "not known")
	} else if j.Next.IsZero() {
		line("next tick", "none: the plan has ended")
	} else {
		line("next tick", when(j.Next))
	}
	if recent := j.Recent(); len(recent) > 0 {
		b.WriteString("\n")
		console.Table(&b, recentRows(recent)) // a Builder never fails
	}
	if ticks := j.RerunnableTicks(); len(ticks) > 0 {
		b.WriteString("\nThese ticks can be run again with --rerun --tick:\n")
		console.Table(&b, rerunnableRows(&j, ticks))
	}
	if !listsAll(&j) {
		fmt.Fprintf(&b, "%d more outstanding ticks are not listed.\n", j.Outstanding-len(j.OutstandingTicks()))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func rerunnableRows(j *watch.Job, ticks []pawl.JobRun) [][]string {
	rows := [][]string{{"TICK", "OUTCOME", "ATTEMPT", "STATUS", "DETAILS"}}
	for _, r := range ticks {
		status := cmp.Or(watch.TickStatus(&r), "-")
		if r.RerunRequested {
			status += " " + relativeTime(r.RequestedAt)
		}
		rows = append(rows, []string{plan.Local(r.Tick), console.Field(r.Outcome), fmt.Sprint(r.Attempt), status,
			console.Escape(j.TickDetails(&r))})
	}
	return rows
}

// recentRows returns the table of a job's recent runs and skipped ticks.
func recentRows(recent []pawl.JobRun) [][]string {
	rows := [][]string{{"TICK", "OUTCOME", "ATTEMPT", "TOOK", "NODE", "DETAILS"}}
	for _, r := range recent {
		attempt, took, node := "-", "-", "-"
		if r.Attempt > 0 {
			attempt, node = fmt.Sprint(r.Attempt), console.Escape(r.Node)
		}
		if r.Duration > 0 {
			took = console.Short(r.Duration)
		}
		rows = append(rows, []string{plan.Local(r.Tick), console.Field(r.Outcome), attempt, took, node,
			console.Escape(watch.RunDetails(&r))})
	}
	return rows
}
