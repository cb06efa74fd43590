package spec

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
)

// The local zone of these tests is twelve hours behind UTC.
func TestEveryRunOfATickGetsItInOneZone(t *testing.T) {
	tokyo := time.FixedZone("JST", 9*3600)
	hourly := planFunc(func(t time.Time) time.Time { return t.Truncate(time.Hour).Add(time.Hour) }) // It keeps the zone, as cron does.
	for name, c := range map[string]struct {
		plan pawl.Plan
		want string
	}{
		"a fixed period":         {plan.Every(time.Hour), "2000-01-01T01:00:00Z"},
		"a cron expression":      {hourly, "1999-12-31T13:00:00-12:00"},
		"a plan with a location": {planFunc(func(t time.Time) time.Time { return hourly(t).In(tokyo) }), "2000-01-01T10:00:00+09:00"},
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				var got []string
				note := func(ctx context.Context) error {
					if tick := pawl.Tick(ctx); tick.Equal(f.at(1)) {
						got = append(got, tick.Format(time.RFC3339))
					}
					return errNoPaper
				}
				n := f.add(pawl.Options{})
				n.plan = c.plan
				n.run(pawl.ScheduleOptions{Retries: 1}, func(ctx context.Context, _ *jobNode) error { return note(ctx) })
				f.until("2h5m")
				wantIs(t, f.rerun(1, 2), nil)
				f.until("2h6m")
				n.shutDown()

				for i, zone := range []*time.Location{time.UTC, time.FixedZone("", 3600)} {
					wantIs(t, f.rerun(1, 3+i), nil)
					wantIs(t, byRunTick(f.observer.ScheduleOn("job", c.plan), f.at(1).In(zone), note), errNoPaper)
				}
				want(t, "the first run, a retry and three reruns", strings.Join(got, " "), strings.TrimSpace(strings.Repeat(c.want+" ", 5)))
			})
		})
	}
}

func TestRerunAfterThePlanHasEndedGetsItsTickInTheLocalZone(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		wantIs(t, byRunTick(f.observer.ScheduleOn("job", everyMinute), f.epoch, failWith(errNoPaper)), errNoPaper)
		f.rerunAll()
		ended := planFunc(func(t time.Time) time.Time {
			if last := f.minute(-1); t.Before(last) {
				return last.In(t.Location())
			}
			return time.Time{}
		})
		wantIs(t, byRunTick(f.observer.ScheduleOn("job", ended), f.epoch, func(ctx context.Context) error {
			want(t, "the zone", pawl.Tick(ctx).Location(), time.Local)
			return nil
		}), nil)
	})
}

// A wrapper has no retry and no rerun, and its scheduler has a zone of its own.
func TestTryKeepsTheZoneOfItsCaller(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		tick := f.epoch.In(time.FixedZone("JST", 9*3600))
		wantIs(t, byTry(f.observer.Schedule("job", time.Hour), tick, func(ctx context.Context) error {
			want(t, "the tick", pawl.Tick(ctx), tick)
			return nil
		}), nil)
	})
}
