package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// jobAction changes a job that has just been read.
type jobAction struct {
	g     *globals
	locks *pawl.Client
	r     *reader
	job   watch.Job
}

func (a jobAction) pause(ctx context.Context, reason string) error {
	if err := a.locks.PauseJob(ctx, a.job.Name, operatorName(), reason); err != nil {
		return a.r.target.jobFailure(err)
	}
	a.g.log.note("%q is paused: its ticks are skipped until 'pawl job --resume'", a.job.Name)
	if r := a.job.Running; r != nil {
		a.g.log.note("the run on %s continues", r.Node)
	}
	return nil
}

// operatorName returns USER@HOST for the person who runs the command.
func operatorName() string {
	host, _ := os.Hostname()
	return cmp.Or(os.Getenv("SUDO_USER"), login()) + "@" + host
}

func (a jobAction) resume(ctx context.Context) error {
	err := a.locks.ResumeJob(ctx, a.job.Name)
	if errors.Is(err, pawl.ErrNotHeld) {
		return &failure{code: exitConflict, text: fmt.Sprintf("the job %q is not paused in %s", a.job.Name, a.r)}
	}
	if err != nil {
		return a.r.target.jobFailure(err)
	}
	a.g.log.note("%q continues at its next tick; the ticks of the pause stay skipped", a.job.Name)
	return nil
}

// rerun requests a rerun. attempt counts only if its flag was given.
func (a jobAction) rerun(c *cobra.Command, attempt int) error {
	var run pawl.JobRun // If there is nothing to rerun, RerunJob says why.
	if a.job.Rerunnable != nil {
		run = *a.job.Rerunnable
	}
	warning := a.job.RerunWarning()
	if warning != "" {
		a.g.log.alert(warning)
	}
	if c.Flags().Changed("attempt") {
		run.Attempt = attempt
	} else if warning != "" && !a.job.RerunRequested {
		if err := a.confirmRerun(c); err != nil {
			return err
		}
	}
	ctx, stop := context.WithTimeout(c.Context(), a.g.timeout)
	defer stop()
	err := a.locks.RerunJob(ctx, a.job.Name, run.Tick, run.Attempt)
	if errors.Is(err, pawl.ErrInvalid) || errors.Is(err, pawl.ErrNotHeld) {
		why := strings.TrimSuffix(err.Error(), " ("+pawl.ErrInvalid.Error()+")")
		return &failure{code: exitConflict, text: strings.TrimPrefix(why, "pawl: ")}
	}
	if err != nil {
		return a.r.target.jobFailure(err)
	}
	a.g.log.note("%q: requested a rerun of the tick %s: %s", a.job.Name, run.Tick.Local().Format(time.RFC3339Nano),
		a.job.RerunTiming())
	return nil
}

func (a jobAction) confirmRerun(c *cobra.Command) error {
	t := a.r.target
	if !isTerminal(c.InOrStdin()) {
		return &failure{code: exitUsage, text: fmt.Sprintf("%q: to rerun it anyway, run%s:", a.job.Name, passwordNote(t)),
			hint: fmt.Sprintf("  pawl job %s --rerun --attempt %d %s", t.flags(), a.job.Rerunnable.Attempt,
				nameOperand(a.job.Name))}
	}
	if !confirm(c.InOrStdin(), c.OutOrStdout(), "Rerun anyway?") {
		return &failure{code: exitConflict, text: fmt.Sprintf("%q: no rerun was requested", a.job.Name)}
	}
	return nil
}

// deleteJob deletes a history. It refuses that of a run in progress, which holds the count of its attempts.
func deleteJob(ctx context.Context, locks *pawl.Client, r *reader, name string) error {
	inUse := &failure{code: exitConflict, text: fmt.Sprintf("the job %q is running: stop its nodes first", name)}
	history, err := locks.Job(ctx, name)
	if err != nil && !errors.Is(err, pawl.ErrInvalid) { // a damaged history can still be deleted
		return r.target.jobFailure(err)
	}
	if history.Running != nil {
		return inUse
	}
	err = locks.DeleteJob(ctx, name)
	switch {
	case errors.Is(err, pawl.ErrNotHeld):
		return noHistory(name, r)
	case errors.Is(err, pawl.ErrHeld):
		return inUse
	case err != nil:
		return r.target.jobFailure(err)
	}
	return nil
}
