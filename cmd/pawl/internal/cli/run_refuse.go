package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/drivers/textfile"
)

// This file has the calls of pawl run --schedule that are refused before they acquire anything. Such a call leaves its
// tick to other machines, and makes sure that the job becomes overdue if none of them runs it.

// maxCallDelay is how long after a tick a call is on time.
const maxCallDelay = time.Minute

// checkCronZone refuses a call that cron has evidently started in the zone of the variable CRON_TZ, while the plan is in
// the machine's. pawl cannot simply follow the variable, because some crons ignore it.
func (o *runOptions) checkCronZone(now time.Time) error {
	zone := strings.TrimSpace(textfile.Unquote(os.Getenv("CRON_TZ")))
	p, isCron := o.plan.(plan.Cron)
	if zone == "" || !isCron || namesZone(o.schedule) || isOnTime(p, now) {
		return nil
	}
	expression := "CRON_TZ=" + zone + " " + p.Expression
	inVariable, err := cronlock.Parse(expression)
	if err != nil || !isOnTime(inVariable, now) {
		return nil
	}
	return &failure{code: exitUsage,
		text: fmt.Sprintf("run: this call is on time in %s, the zone of the variable CRON_TZ, but --schedule is in "+
			"this machine's zone, %s. Nothing was run. Name the zone in the expression:", zone,
			plan.ZoneName(now.Location())),
		hint: "  --schedule " + watch.Quote(expression)}
}

func isOnTime(p pawl.Plan, now time.Time) bool { return now.Sub(plan.OfCall(p, now)) < maxCallDelay }

// refuse returns err, which says why the command cannot be run here. With --schedule it first announces the tick.
func (inv *invocation) refuse(err error) error {
	if inv.plan == nil {
		return err
	}
	if failed := inv.announceTick(); failed != nil {
		inv.g.log.warn("%q: the job's history cannot be stored, so this failure may raise no alert: %v", inv.name, failed)
	}
	return err
}

// announceTick makes sure that the job has a history. It does not wait for a backend that fails.
func (inv *invocation) announceTick() error {
	t, err := inv.g.target()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), inv.g.timeout)
	defer cancel()
	d, err := inv.g.open(ctx, t, backend.Open)
	if err != nil {
		return err
	}
	defer closeSoon(pawl.New(d))
	results, ok := d.(driver.ResultStore)
	if !ok {
		return errors.ErrUnsupported
	}
	name := plan.HistoryPrefix + inv.name
	stored, err := results.Result(ctx, name)
	if err != nil && !errors.Is(err, pawl.ErrNotHeld) {
		return err
	}
	value, keep, err := history.Announce(stored.Value, plan.In(inv.plan, time.Local), inv.tick, time.Now())
	if err != nil {
		return err
	}
	return results.PutResult(ctx, name, value, keep)
}
