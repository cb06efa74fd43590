package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/memlock"
)

// printedJob is an hourly job that cron starts, in fake time.
type printedJob struct {
	t     *testing.T
	locks *pawl.Client
	start time.Time
}

func withPrintedJob(t *testing.T, f func(printedJob)) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
		defer locks.Close()
		f(printedJob{t, locks, time.Now()})
	})
}

func (p printedJob) tick(hour time.Duration) time.Time { return p.start.Add(hour * time.Hour) }

// call waits for a tick, and runs it.
func (p printedJob) call(hour time.Duration, fn func() error) {
	time.Sleep(time.Until(p.tick(hour)))
	p.locks.Schedule("report", time.Hour).RunTick(p.t.Context(), p.tick(hour), 0, func(context.Context) error { return fn() })
}

func (p printedJob) check(_ []pawl.JobRun, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p printedJob) read() watch.Job {
	history, err := p.locks.Job(p.t.Context(), "report")
	p.check(nil, err)
	return watch.JudgeJob(history, time.Now())
}

// prints checks the output of pawl job. In a pattern, TICK0 to TICK2 stand for those ticks.
func (p printedJob) prints(patterns ...string) {
	p.t.Helper()
	var out strings.Builder
	p.check(nil, printJob(&out, p.read(), "memory"))
	text := strings.NewReplacer(plan.Local(p.tick(0)), "TICK0", plan.Local(p.tick(1)), "TICK1", plan.Local(p.tick(2)), "TICK2").
		Replace(out.String())
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(text) {
			p.t.Errorf("no match for %s in:\n%s", pattern, text)
		}
	}
}

func noPaper() error { return errors.New("no paper") }

func TestJobPrintsOutstandingTicksAndTheirReruns(t *testing.T) {
	withPrintedJob(t, func(p printedJob) {
		p.call(0, noPaper)
		p.call(1, noPaper)
		p.prints(`^state: +failing\noutstanding: +2 ticks, the oldest TICK0\nrunning: +none$`)

		p.check(p.locks.RerunTicks(p.t.Context(), "report", pawl.TickSelection{All: true}))
		p.call(2, func() error { return nil })
		p.prints(`^state: +ok$`, `^TICK1 +failed +1 +outstanding, rerun requested 1h ago +no paper$`,
			`^rerun: +requested 1h ago for the tick TICK0 and 1 more: .* another call of its command between two ticks$`)

		p.check(p.locks.DismissTicks(p.t.Context(), "report", pawl.TickSelection{Tick: p.tick(1)}))
		p.call(0, func() error {
			p.prints(`^outstanding: +1 tick, TICK0\nrunning: +tick TICK0, attempt 2, a requested rerun$`)
			return nil
		})
		p.prints(`^state: +ok\nrunning: +none$`, `^TICK1 +failed +1 +dismissed +no paper$`)

		p.check(p.locks.RerunTicks(p.t.Context(), "report", pawl.TickSelection{Tick: p.tick(2), Succeeded: true}))
		p.prints(`^rerun: +requested 0s ago for the tick TICK2: `, `^TICK2 +succeeded +1 +repeat requested 0s ago *$`)
	})
}

func TestJobJSONHasOutstandingTicksAndTheirReruns(t *testing.T) {
	withPrintedJob(t, func(p printedJob) {
		p.call(0, noPaper)
		p.call(2, noPaper)
		p.check(p.locks.DismissTicks(p.t.Context(), "report", pawl.TickSelection{Tick: p.tick(0)}))
		p.check(p.locks.RerunTicks(p.t.Context(), "report", pawl.TickSelection{Tick: p.tick(1)}))
		job := p.read()
		text, err := json.Marshal(job.JSON())
		p.check(nil, err)
		for _, pattern := range []string{
			`"outstanding_ticks":\[\{"tick":"2000-01-01T02:00:00Z"[^}]*"outcome":"failed"[^}]*"outstanding":true\},` +
				`\{"tick":"2000-01-01T01:00:00Z"[^}]*"skip_reason":"missed"[^}]*` +
				`"rerun_requested":true,"requested_at":"2000-01-01T02:00:00Z","outstanding":true\}\]`,
			`"rerunnable_ticks":\[.*\{"tick":"2000-01-01T00:00:00Z"[^}]*"error":"no paper","dismissed":true\}\]`,
		} {
			if !regexp.MustCompile(pattern).Match(text) {
				t.Errorf("no match for %s in:\n%s", pattern, text)
			}
		}
	})
}
