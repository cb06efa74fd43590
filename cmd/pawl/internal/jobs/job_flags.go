package jobs

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
)

// actionFlags select what pawl job does to one job, and pawl jobs to many.
type actionFlags struct {
	rerun, dismiss, pause, resume bool

	all, succeeded bool
	dryRun, wait   bool
	reason         string

	tickText    string
	attemptFlag int

	// Set by parse.
	tick    time.Time // zero without --tick
	attempt *int      // nil without --attempt
}

// add adds the flags to c. Each action excludes the flags that others names.
func (o *actionFlags) add(c *cobra.Command, others ...string) {
	f := c.Flags()
	f.BoolVar(&o.rerun, "rerun", false, "run the latest tick again, if it has failed or was skipped")
	f.BoolVar(&o.dismiss, "dismiss", false, "withdraw the requests for reruns, and accept the loss of the ticks")
	f.StringVar(&o.tickText, "tick", "", "rerun or dismiss the tick at `TIME`, such as 2030-01-31T03:00:00Z")
	f.BoolVar(&o.all, "all", false, "rerun or dismiss every outstanding tick")
	f.BoolVar(&o.succeeded, "succeeded", false, "rerun the tick at TIME once, although it has succeeded")
	f.IntVar(&o.attemptFlag, "attempt", 0, "only the ticks whose last attempt is `N`; rerun them without asking")
	f.BoolVar(&o.wait, "wait", false, "wait for the reruns, and exit with 2 unless all succeed")
	f.BoolVar(&o.pause, "pause", false, "skip all ticks until --resume")
	f.StringVar(&o.reason, "reason", "", "the reason for the pause, a `TEXT` that is shown with your name;\n--resume then ends only a pause with that reason")
	f.BoolVar(&o.resume, "resume", false, "end a pause")
	f.BoolVar(&o.dryRun, "dry-run", false, "print what would be done, and change nothing")

	for _, other := range others {
		c.MarkFlagsMutuallyExclusive(other, "rerun", "dismiss", "pause", "resume")
	}
	c.MarkFlagsMutuallyExclusive("tick", "all")
}

func (o *actionFlags) changesTicks() bool { return o.rerun || o.dismiss }
func (o *actionFlags) hasAction() bool    { return o.changesTicks() || o.pause || o.resume }

func (o *actionFlags) parse(f *pflag.FlagSet) error {
	o.reason = strings.TrimSpace(o.reason)
	if f.Changed("attempt") {
		o.attempt = &o.attemptFlag
	}
	hasTick := f.Changed("tick")
	switch {
	case o.pause && o.reason == "":
		return exit.Usagef("--pause needs --reason TEXT, which tells others why the job does not run")
	case f.Changed("reason") && !o.pause && !o.resume:
		return exit.Usagef("--reason applies only to --pause and --resume")
	case f.Changed("reason") && o.reason == "":
		return exit.Usagef("--reason is empty (is a variable unset?)")
	case len(o.reason) > history.MaxText:
		return exit.Usagef("--reason has %d bytes: at most %d", len(o.reason), history.MaxText)
	case !o.changesTicks() && (hasTick || o.all || o.attempt != nil):
		return exit.Usagef("--tick, --all and --attempt apply only to --rerun and --dismiss")
	case !o.rerun && (o.succeeded || o.wait):
		return exit.Usagef("--succeeded and --wait apply only to --rerun")
	case !o.hasAction() && o.dryRun:
		return exit.Usagef("--dry-run applies only to --rerun, --dismiss, --pause and --resume")
	case o.dismiss && !hasTick && !o.all:
		return exit.Usagef("--dismiss needs --tick TIME or --all")
	case o.succeeded && !hasTick:
		return exit.Usagef("--succeeded needs --tick TIME, which names the tick to run again")
	case o.attemptFlag < 0:
		return exit.Usagef("--attempt must be the number of the tick's last attempt, or 0 for a skipped tick")
	case !hasTick:
		return nil
	}

	var err error
	o.tick, err = time.Parse(time.RFC3339Nano, strings.TrimSpace(o.tickText))
	if err != nil || o.tick.IsZero() {
		return exit.Usagef("--tick needs a time with its zone as 'pawl job NAME' shows it, such as 2030-01-31T03:00:00Z")
	}
	return nil
}

// did returns done, or would in a dry run.
func (o *actionFlags) did(done, would string) string {
	if o.dryRun {
		return would
	}
	return done
}
