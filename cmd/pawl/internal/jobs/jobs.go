package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/kubeconfig"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// Command returns pawl jobs.
func Command(g *cmdkit.Globals) *cobra.Command {
	var asJSON, attentionOnly bool
	var actions actionFlags
	c := &cobra.Command{
		Use:   "jobs [PREFIX]",
		Short: "List the scheduled jobs, or repair, pause or resume many",
		Long: `List the jobs whose name begins with PREFIX, sorted by name. A job is a Schedule
of a Go program, or a 'pawl run --schedule'. 'pawl job NAME' shows the details.

--rerun, --dismiss, --pause and --resume apply to all those jobs, as in 'pawl
job', and print a line for each change. --rerun leaves out the paused jobs. It
also leaves out the runs that a node is going to take over or retry, except with
--all, or with --tick and --wait. --pause keeps the reason of an earlier pause.

They can be repeated after an error or an interruption. Exit code 1: no job
begins with PREFIX, or all that --tick or --all selects have refused. --wait also
exits with 2 if a job has refused a tick that needs its rerun, and with --all if
the history of a job has dropped outstanding ticks.`,
		Example: `  pawl jobs --needs-attention
  pawl jobs --rerun --all --wait invoice:
  pawl jobs --rerun --tick 2030-01-31T03:00:00Z --succeeded --dry-run invoice:
  pawl jobs --dismiss --all invoice:
  pawl jobs --pause --reason 'database upgrade' invoice:
  pawl jobs --resume --reason 'database upgrade' invoice:`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeJob(g),
		RunE: func(c *cobra.Command, args []string) error {
			prefix := strings.Join(args, "")
			if err := cmp.Or(g.CheckKey("PREFIX", prefix), actions.parseForMany(c.Flags(), args)); err != nil {
				return err
			}
			locks, r, err := g.Read(c.Context())
			if err != nil {
				return err
			}
			defer locks.Close()
			ctx := c.Context()
			if actions.hasAction() {
				ctx = callctx.ForWrite(ctx)
			}
			jobs, unread := readJobs(ctx, g, locks, r, prefix)
			if unread != nil && len(jobs) == 0 {
				return unread
			}
			if attentionOnly {
				jobs = slices.DeleteFunc(jobs, func(j watch.Job) bool { return !j.NeedsAttention() })
			}
			switch {
			case actions.hasAction() && len(jobs) == 0:
				return &exit.Failure{Code: exit.Conflict} // readJobs has said that
			case actions.hasAction():
				if !actions.dryRun { // The reader's two pools would compete for the connections that a server allows.
					locks.Close()
					locks, _, err = g.Client(c.Context())
					if err != nil {
						return err
					}
					defer locks.Close()
				}
				return cmp.Or(bulkAction{&actions, g, locks, r.Target, prefix, jobs}.run(c), unread)
			case asJSON:
				return cmp.Or(printJobsJSON(c.OutOrStdout(), jobs), unread)
			}
			return cmp.Or(printJobs(c.OutOrStdout(), jobs), unread)
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	c.Flags().BoolVar(&attentionOnly, "needs-attention", false,
		"list only the jobs that are failing, overdue or paused, or have\noutstanding ticks")
	actions.add(c, "json", "needs-attention")
	return c
}

// readJobs returns the jobs that could be read, also together with an error.
func readJobs(ctx context.Context, g *cmdkit.Globals, locks *pawl.Client, r *cmdkit.Reader,
	prefix string) (jobs []watch.Job, failure error) {
	ctx, stop := g.Listing(ctx)
	defer stop()
	for history, err := range locks.Jobs(ctx, prefix) {
		if err != nil {
			failure = jobFailure(r.Target, err)
			break
		}
		jobs = append(jobs, watch.JudgeJob(history, time.Now()))
	}
	slices.SortFunc(jobs, func(a, b watch.Job) int { return strings.Compare(a.Name, b.Name) })
	switch {
	case len(jobs) > 0 || failure != nil:
	case prefix != "":
		g.Log.Note("no jobs that begin with %q in %s", prefix, r)
	default:
		g.Log.Note("no jobs in %s", r)
	}
	return jobs, failure
}

// jobFailure classifies an error of a request about jobs.
func jobFailure(t cmdkit.Target, err error) *exit.Failure {
	f := t.Failure(err)
	if errors.Is(err, errors.ErrUnsupported) {
		f.Hint = "This backend or layout has no Once, so it keeps no history of jobs."
	}
	return f
}

func printJobsJSON(w io.Writer, jobs []watch.Job) error {
	entries := []watch.JobJSON{}
	for _, j := range jobs {
		entries = append(entries, j.JSON())
	}
	return json.NewEncoder(console.JSONWriter{Writer: w}).Encode(entries)
}

func printJobs(w io.Writer, jobs []watch.Job) error {
	if len(jobs) == 0 {
		return nil
	}
	rows := [][]string{{"NAME", "STATE", "LAST SUCCESS", "LAST RUN", "TOOK", "RUNNING", "NEXT TICK", "OUTSTANDING", "RERUNS"}}
	for _, j := range jobs {
		success, last, took, running, next := "never", "-", "-", "-", "-"
		if r := j.LastSuccess; r != nil {
			success = relativeTime(r.Started.Add(r.Duration))
		}
		if j.Last != nil {
			last = console.Field(j.Last.Outcome)
		}
		if j.Last != nil && j.Last.Duration > 0 {
			took = console.Short(j.Last.Duration)
		}
		if j.Running != nil {
			running = console.Short(max(time.Since(j.Running.Started), 0).Round(time.Second))
		}
		if !j.Next.IsZero() {
			next = relativeTime(j.Next)
		}
		outstanding := "-"
		if j.Outstanding > 0 {
			outstanding = fmt.Sprint(j.Outstanding)
		}
		if j.Ticks.Dropped > 0 {
			outstanding = fmt.Sprintf("%d, and %d dropped", j.Outstanding, j.Ticks.Dropped)
		}
		rows = append(rows, []string{console.Field(j.Name), j.State(), success, last, took, running, next, outstanding, reruns(&j)})
	}
	return console.Table(w, rows)
}

// reruns says how many reruns of j are running and requested.
func reruns(j *watch.Job) string {
	var parts []string
	if j.Running != nil && j.Running.RerunRequested {
		parts = append(parts, "1 running")
	}
	if j.Ticks.Requested > 0 {
		parts = append(parts, fmt.Sprint(j.Ticks.Requested, " requested"))
	}
	return cmp.Or(strings.Join(parts, ", "), "-")
}

// relativeTime formats t as "5m ago" or "in 5m".
func relativeTime(t time.Time) string {
	d := time.Until(t)
	unit := time.Second
	if d.Abs() >= time.Hour {
		unit = time.Minute
	}
	if d > 0 {
		return "in " + console.Short(d.Round(unit))
	}
	return console.Short(d.Abs().Round(unit)) + " ago"
}

// completeJob returns the function that completes the first operand with the names of jobs.
func completeJob(g *cmdkit.Globals) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, begun string) (found []cobra.Completion, _ cobra.ShellCompDirective) {
		const noFiles = cobra.ShellCompDirectiveNoFileComp
		t, err := g.Target()
		if err != nil || len(args) > 0 {
			return nil, noFiles
		}
		kubeconfig.ForbidRefresh()
		ctx, stop := context.WithTimeout(context.Background(), time.Second) // the user is waiting at the prompt
		defer stop()
		locks := pawl.New(g.NewReader(t))
		defer cmdkit.CloseSoon(locks)
		for j, err := range locks.Jobs(ctx, begun) {
			if err == nil && console.Escape(j.Name) == j.Name {
				found = append(found, j.Name)
			}
		}
		return found, noFiles
	}
}
