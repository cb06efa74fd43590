package pawl

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/plan"
)

// This file checks that the nodes of a job agree on its time zone.

// checkZone returns ErrInvalid if the plan depends on the node's time zone, and the zone that is recorded in the
// backend gives other ticks. Each zone would otherwise run the job. If no zone is recorded, it records that of tick.
func (s *Schedule) checkZone(ctx context.Context, tick time.Time) error {
	before := tick.Add(-1)
	if tick.IsZero() || !plan.FollowsZone(s.plan, before) || !s.plan.Next(before).Equal(tick) {
		return nil
	}
	const remedy = "name the zone in the plan, as in CRON_TZ=Europe/Berlin"
	own := plan.ZoneOf(tick.Location())
	t := s.entry("zone")
	l, err := t.obtain(ctx, modeTry)
	if done, ok := errors.AsType[*driver.DoneError](err); ok {
		var other plan.Zone
		if json.Unmarshal(done.Value, &other) != nil || !plan.SameIn(s.plan, before, own, other) {
			return invalid("schedule %q: the plan uses each node's time zone, and another node has a different one: %s",
				s.name, remedy)
		}
		return nil
	}
	switch {
	case err == nil:
		value, _ := json.Marshal(own)
		l.end(byAbort, &storedResult{keep: max(s.retention(tick)/10, maxClockSkew).Truncate(time.Second), value: value})
	case errors.Is(err, errors.ErrUnsupported):
		first := s.c.reported.First(t.name)
		if first {
			s.c.warn("pawl: the plan of a scheduled job uses each node's time zone, and this backend cannot check "+
				"that they agree: "+remedy, "lock", s.name)
		}
	case !errors.Is(err, ErrHeld): // held: another node is recording its zone, and the next tick checks that
		return err
	}
	return nil
}
