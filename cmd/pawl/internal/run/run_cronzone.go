package run

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file recognizes a cron that follows the variable CRON_TZ, while --schedule is in the machine's zone. pawl cannot
// follow the variable, because some crons ignore it.

// cronZone describes such a cron.
type cronZone struct {
	calls  pawl.Plan // when it calls pawl
	advice string
}

// cronZone returns nil unless a call at the given time is on time only in the zone of CRON_TZ.
func (o *runOptions) cronZone(now time.Time) *cronZone {
	zone := strings.TrimSpace(textfile.Unquote(os.Getenv("CRON_TZ")))
	p, isCron := o.plan.(plan.Cron)
	if zone == "" || !isCron || namesZone(o.schedule) || o.isOnTime(p, now) {
		return nil
	}
	expression := "CRON_TZ=" + zone + " " + p.Expression
	calls, err := parseCron(expression)
	if err != nil || !o.isOnTime(calls, now) {
		return nil
	}
	return &cronZone{calls, fmt.Sprintf("cron follows the variable CRON_TZ, %s, but --schedule is in this machine's zone, %s, "+
		"so the job looks overdue and may miss runs. Write --schedule %s", zone, plan.ZoneName(now.Location()),
		watch.Quote(expression))}
}

// maxCallDelay is how long after a tick a call is on time, in addition to --start-within.
const maxCallDelay = time.Minute

func (o *runOptions) isOnTime(p pawl.Plan, now time.Time) bool {
	return now.Sub(plan.OfCall(p, now)) < o.startWithin+maxCallDelay
}

// isOfEarlierCall reports whether run, which may be nil, had started before cron made the calls of the given time.
func (z *cronZone) isOfEarlierCall(run *pawl.JobRun, called time.Time) bool {
	return run != nil && plan.OfCall(z.calls, run.Started).Before(plan.OfCall(z.calls, called))
}
