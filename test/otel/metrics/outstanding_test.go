package metrics_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// The manual's rule for the jobs that need every tick is evaluated over the real metrics of the web UI. Another environment
// has the same backend and an outstanding tick of another job.
func TestAlertOfTheManualForOutstandingTicks(t *testing.T) {
	const alert, lasts, repair = "InvoicesOutstanding", 70 * minute, 50 * minute
	rules := rulesOfTheManual(t, alert)
	type tickAction = func(*pawl.Client, context.Context, string, pawl.TickSelection) ([]pawl.JobRun, error)
	repairAt := func(at time.Duration, action tickAction) func(*fleet) {
		return func(f *fleet) {
			f.failOnce("invoice:acme")
			f.after(at, func() {
				_, err := action(f.connect(), f.ctx, "invoice:acme", pawl.TickSelection{All: true})
				f.check(err)
			})
		}
	}
	untilRepaired := []firing{{alert: alert, begins: 30 * minute, ends: repair + 5*minute}}
	other := record(t, alertCase{lasts: lasts, start: func(f *fleet) { f.failOnce("report") }})

	for _, c := range []alertCase{
		{name: "until it is rerun", start: repairAt(repair, (*pawl.Client).RerunTicks), fires: untilRepaired},
		{name: "until it is dismissed", start: repairAt(repair, (*pawl.Client).DismissTicks), fires: untilRepaired},
		{name: "not if it is soon rerun", start: repairAt(20*minute, (*pawl.Client).RerunTicks)},
		{name: "despite short outages", fires: []firing{{alert: alert, begins: 30 * minute}},
			gaps: []span{{40 * minute, 42 * minute}}, start: func(f *fleet) {
				f.failOnce("invoice:acme")
				f.after(21*minute, func() { f.outage(2 * minute) })
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.lasts = lasts
			r := share(map[environment]recording{production: record(t, c), staging: other})
			var input []object
			for s := range r.values {
				input = append(input, object{"series": s.String(), "values": r.scrapedEvery(minute, s)})
			}

			checks := &queries{end: lasts, interval: minute}
			checks.wantOnly(c.fires)
			for _, want := range c.fires {
				checks.wantTimes(want)
				checks.want("the alert has other labels", `group without (alertname, alertstate) (count_over_time(ALERTS[1d]))`,
					object{"labels": `{` + production.labels() + `store="main"}`, "value": 1})
			}
			runPromtool(t, rules, minute, object{"interval": "7500ms", "input_series": input, "promql_expr_test": checks.tests})
		})
	}
}

// failOnce starts a job whose first run fails. Its next tick succeeds after ten minutes.
func (f *fleet) failOnce(name string) {
	var hasRun atomic.Bool
	schedule := f.connect().Schedule(name, 10*minute)
	f.Go(func() {
		schedule.Run(f.ctx, func(ctx context.Context) error {
			if !hasRun.Swap(true) {
				return fail(ctx)
			}
			return nil
		})
	})
}
