package scheduler

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/lockerr"
	"github.com/pawl-lock/pawl/internal/scheduler/history"
	"github.com/pawl-lock/pawl/internal/scheduler/jobname"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// This file checks that the nodes of a job agree on its time zone. Each zone would otherwise run the job.
//
// The first node records its zone. Every node that agrees renews the record, so it lasts until a week after the next tick.
// DeleteJob deletes both.

// zoneRenewalInterval is how much of its time the record loses before a node renews it.
const zoneRenewalInterval = 24 * time.Hour

const zoneRemedy = "name the zone in the plan of every node, as in CRON_TZ=Europe/Berlin"

// checkZone returns ErrInvalid if the plan depends on the node's time zone, and the zone that is recorded in the
// backend gives other ticks. The node's zone is that of tick.
func (c *call) checkZone(ctx context.Context, tick time.Time) error {
	if !plan.Has(c.plan, tick) || !plan.FollowsZone(c.plan, tick.Add(-1)) {
		return nil
	}

	next := c.plan.Next(notBefore(tick).In(tick.Location()))
	keep := history.OverdueRetention(time.Now(), next, c.rules.Jitter).Truncate(time.Second)

	l, err := c.client.Locks.Obtain(ctx, c.once(jobname.Zone.Of(c.name)), ModeTry)
	if record, ok := errors.AsType[*driver.DoneError](err); ok {
		err := c.compareZone(tick, record.Value)
		if err == nil && record.Remaining < keep-zoneRenewalInterval {
			c.renewZone(ctx, record.Value, keep)
		}
		return err
	}
	switch {
	case err == nil:
		l.Release(&Record{Keep: keep, Value: plan.EncodeZone(tick.Location())})
	case errors.Is(err, errors.ErrUnsupported):
		c.client.warnOnce(jobname.Zone.Of(c.name), "pawl: the plan of a scheduled job uses each node's time zone, and this backend cannot check "+
			"that they agree: "+zoneRemedy, "lock", c.name)
	case !errors.Is(err, driver.ErrHeld): // held: another node is recording its zone, and the next tick checks that
		return err
	}
	return nil
}

// compareZone returns ErrInvalid unless tick is also due in the zone of record.
func (c *call) compareZone(tick time.Time, record []byte) error {
	zone, name, ok := plan.DecodeZone(record)
	if ok && plan.SameIn(c.plan, tick.Add(-1), plan.ZoneOf(tick.Location()), zone) {
		return nil
	}
	return lockerr.Invalid("schedule %q: %w: this node is in %s, and the job in %s. Correct this node's zone, or %s. "+
		"If the job's zone is wrong, 'pawl job --delete' resets it, but also deletes the job's history and any pause",
		c.name, plan.ErrOtherZone, plan.ZoneName(tick.Location()), lockerr.Printable(history.Truncate(name, history.MaxWho)),
		zoneRemedy)
}

// renewZone stores the record again. A failure does no harm: the record has days left, and the next tick tries again.
func (c *call) renewZone(ctx context.Context, record []byte, keep time.Duration) {
	results, ok := c.client.Driver.(driver.ResultStore)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	results.PutResult(lockerr.WithoutCause(ctx), jobname.Zone.Of(c.name), record, keep)
}
