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
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/jobname"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// actionFlags select what pawl job does to one job, and pawl jobs to many.
type actionFlags struct {
	rerun, pause, resume bool

	reason   string
	tickText string
	attempt  int

	// Set by parse.
	tick       time.Time // zero: the latest
	hasAttempt bool
}

func (o *actionFlags) add(f *pflag.FlagSet) {
	f.BoolVar(&o.rerun, "rerun", false, "run the latest tick again, if it has failed or was skipped")
	f.StringVar(&o.tickText, "tick", "", "rerun the tick at `TIME` instead, such as 2030-01-31T03:00:00Z")
	f.IntVar(&o.attempt, "attempt", 0, "rerun only if attempt `N` is the last one, without asking")
	f.BoolVar(&o.pause, "pause", false, "skip all ticks until --resume")
	f.StringVar(&o.reason, "reason", "", "the reason for the pause; this `TEXT` is shown with your name")
	f.BoolVar(&o.resume, "resume", false, "end a pause")
}

func (o *actionFlags) parse(f *pflag.FlagSet) error {
	o.reason, o.hasAttempt = strings.TrimSpace(o.reason), f.Changed("attempt")
	switch {
	case o.pause && o.reason == "":
		return usage("--pause needs --reason TEXT, which tells others why the job does not run")
	case len(o.reason) > history.MaxText:
		return usage("--reason has %d bytes: at most %d", len(o.reason), history.MaxText)
	case !o.rerun && o.hasAttempt:
		return usage("--attempt applies only to --rerun")
	case !o.rerun && f.Changed("tick"):
		return usage("--tick applies only to --rerun")
	case o.attempt < 0:
		return usage("--attempt must be the number of the failed attempt, or 0 for a skipped tick")
	case !f.Changed("tick"):
		return nil
	}
	var err error
	o.tick, err = time.Parse(time.RFC3339Nano, strings.TrimSpace(o.tickText))
	if err != nil || o.tick.IsZero() {
		return usage("--tick needs a time with its zone as 'pawl job NAME' shows it, such as 2030-01-31T03:00:00Z")
	}
	return nil
}

// toRerun returns the tick of j that the flags select, if that is rerunnable.
func (o *actionFlags) toRerun(j *watch.Job) (_ pawl.JobRun, ok bool) {
	switch {
	case !o.tick.IsZero():
		return j.RerunnableTick(o.tick)
	case j.Rerunnable == nil:
		return pawl.JobRun{}, false
	}
	return *j.Rerunnable, true
}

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
	if last := a.job.Last; last != nil && !last.NextAttempt.IsZero() {
		by := "a node"
		if a.job.External {
			by = "a call of its command before the next tick"
		}
		a.g.log.note("%q: %s continues the tick %s", a.job.Name, by, localTick(last.Tick))
	}
	a.g.log.note("%q continues at its next tick; the ticks of the pause stay skipped, and can be rerun", a.job.Name)
	return nil
}

func (a jobAction) rerun(c *cobra.Command, o *actionFlags) error {
	run, ok := o.toRerun(&a.job)
	if !ok && o.tick.IsZero() && a.job.Pause == nil {
		return a.latestNotRerunnable()
	}
	warning := ""
	if ok {
		warning = a.job.RerunWarning(run)
	} else { // RerunJob says why not, unless it finds that the tick has no record.
		run = a.lastAttempt(o.tick)
	}

	if warning != "" {
		a.g.log.alert(warning)
	}
	if o.hasAttempt {
		run.Attempt = o.attempt
	} else if warning != "" && !run.RerunRequested {
		if err := a.confirmRerun(c, run); err != nil {
			return err
		}
	}

	ctx, stop := context.WithTimeout(c.Context(), a.g.timeout)
	defer stop()
	err := a.locks.RerunJob(ctx, a.job.Name, run.Tick, run.Attempt)
	if errors.Is(err, pawl.ErrInvalid) || errors.Is(err, pawl.ErrNotHeld) {
		return &failure{code: exitConflict, text: refusalText(err)}
	}
	if err != nil {
		return a.r.target.jobFailure(err)
	}
	a.g.log.note("%q: requested a rerun of the tick %s: %s", a.job.Name, localTick(run.Tick), a.job.RerunTiming(run))
	return nil
}

// refusalText returns the reason in an error of RerunJob.
func refusalText(err error) string {
	why := strings.TrimSuffix(err.Error(), " ("+pawl.ErrInvalid.Error()+")")
	return console.Reword(strings.TrimPrefix(why, "pawl: "))
}

// lastAttempt returns the last recent run of tick, or else a run that has only the tick.
func (a jobAction) lastAttempt(tick time.Time) pawl.JobRun {
	for _, r := range a.job.Recent() {
		if r.Tick.Equal(tick) && r.Attempt > 0 {
			return r
		}
	}
	return pawl.JobRun{Tick: tick}
}

// latestNotRerunnable is the error of --rerun without --tick. It proposes the latest tick that can be rerun.
func (a jobAction) latestNotRerunnable() error {
	j, why := &a.job, "its latest tick has neither failed nor been skipped"
	switch {
	case j.Running != nil:
		why = fmt.Sprintf("attempt %d of the tick %s is running", j.Running.Attempt, localTick(j.Running.Tick))
	case !j.Next.IsZero() && j.Next.Before(time.Now()):
		why = fmt.Sprintf("the tick %s is due, and no node has started it", localTick(j.Next))
	case j.Latest != nil && j.Latest.Outcome == pawl.OutcomeSucceeded:
		why = fmt.Sprintf("its latest tick, %s, has succeeded. To run it again, first delete its record: "+
			"pawl delete-result %s --tick %s", localTick(j.Latest.Tick), a.r.target.flags(),
			nameOperand(jobname.OfClaim(j.Name, j.Latest.Tick, 0)))
	}

	f := &failure{code: exitConflict, text: fmt.Sprintf("job %q cannot be rerun: %s", j.Name, why)}
	if ticks := j.RerunnableTicks(); len(ticks) > 0 {
		f.hint = fmt.Sprintf("To rerun one of the ticks that 'pawl job' lists, name it:\n  pawl job %s --rerun --tick %s %s",
			a.r.target.flags(), plan.Format(ticks[0].Tick), nameOperand(j.Name))
	}
	return f
}

func (a jobAction) confirmRerun(c *cobra.Command, run pawl.JobRun) error {
	t := a.r.target
	if !isTerminal(c.InOrStdin()) {
		return &failure{code: exitUsage, text: fmt.Sprintf("%q: to rerun it anyway, run%s:", a.job.Name, passwordNote(t)),
			hint: fmt.Sprintf("  pawl job %s --rerun --tick %s --attempt %d %s", t.flags(), plan.Format(run.Tick),
				run.Attempt, nameOperand(a.job.Name))}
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
