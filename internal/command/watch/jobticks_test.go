package watch

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// A dismissal accepts the loss of one tick. It does not show that the job works again.
func TestDismissalLeavesAJobFailing(t *testing.T) {
	for name, run := range map[string]func(context.Context, *pawl.Schedule){
		"failed": func(ctx context.Context, s *pawl.Schedule) {
			s.Run(ctx, func(context.Context) error { return errors.New("no paper") })
		},
		"interrupted, and not taken over": func(ctx context.Context, s *pawl.Schedule) {
			first, shutDown := context.WithCancel(ctx)
			s.Run(first, func(ctx context.Context) error {
				shutDown()
				<-ctx.Done()
				return ctx.Err()
			})
			time.Sleep(5 * time.Minute)
			s.Run(ctx, func(context.Context) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
				defer locks.Close()
				time.Sleep(time.Minute)
				ctx, stop := context.WithTimeout(t.Context(), 80*time.Minute)
				defer stop()
				run(ctx, locks.Schedule("report", time.Hour).With(pawl.ScheduleOptions{SkipMissed: true}))
				wantFailing := func(outstanding int) Job {
					t.Helper()
					history, err := locks.Job(t.Context(), "report")
					j := JudgeJob(history, time.Now())
					if n := len(j.OutstandingTicks()); err != nil || j.State() != "failing" || n != outstanding {
						t.Errorf("it is %s with %d outstanding ticks (%v), want failing with %d", j.State(), n, err, outstanding)
					}
					return j
				}
				wantFailing(1)

				if _, err := locks.DismissTicks(t.Context(), "report", pawl.TickSelection{All: true}); err != nil {
					t.Fatal(err)
				}
				if j := wantFailing(0); !strings.Contains(j.Explanation(), "dismissed") {
					t.Errorf("the explanation is %q", j.Explanation())
				}
			})
		})
	}
}

func TestRerunTiming(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	next := now.Add(time.Hour)
	fresh, old := pawl.JobRun{RequestedAt: now.Add(-10 * time.Second)}, pawl.JobRun{RequestedAt: now.Add(-time.Minute)}
	justEnded := &pawl.JobRun{Started: now.Add(-time.Hour), Duration: time.Hour - time.Second}
	hung, running := pawl.JobRun{Abandoned: true}, &pawl.JobRun{Tick: now.Add(-time.Minute), Started: now.Add(-time.Minute)}
	interrupted := &pawl.JobRun{Started: now.Add(-time.Hour), Outcome: pawl.OutcomeInterrupted}
	for name, c := range map[string]struct {
		job  pawl.Job
		run  pawl.JobRun
		want string
	}{
		"not requested yet":    {pawl.Job{Next: next}, pawl.JobRun{}, "within seconds"},
		"just requested":       {pawl.Job{Next: next}, fresh, "within seconds"},
		"no node":              {pawl.Job{Next: next}, old, "no node has started it"},
		"behind a run":         {pawl.Job{Next: next, Running: &pawl.JobRun{}}, old, "after the run in progress"},
		"that run has ended":   {pawl.Job{Next: next, Last: justEnded}, old, "within seconds"},
		"paused":               {pawl.Job{Next: next, Pause: &pawl.JobPause{}, External: true}, old, "the end of the pause"},
		"cron":                 {pawl.Job{Next: next, External: true}, old, "another call of its command between two ticks"},
		"plan has ended":       {pawl.Job{}, old, "the start of a node"},
		"its node still hangs": {pawl.Job{Next: next, Last: &hung}, hung, "the one that hangs"},
		"another node is up":   {pawl.Job{Next: next, Last: justEnded}, hung, "within seconds"},

		"the next tick is due":     {pawl.Job{Next: now.Add(-time.Second), Running: running}, old, "until no tick is due"},
		"the last run took longer": {pawl.Job{Next: now.Add(time.Minute), Running: running, Last: justEnded}, old, "until no tick is due"},
		"the last run was shorter": {pawl.Job{Next: next, Running: running, Last: justEnded}, old, "after the run in progress"},

		"overdue":           {pawl.Job{Next: now.Add(-time.Hour)}, pawl.JobRun{}, "no node is running the job"},
		"not yet overdue":   {pawl.Job{Next: now.Add(-time.Minute)}, pawl.JobRun{}, "no node is running the job"},
		"within its jitter": {pawl.Job{Next: now.Add(-time.Minute), Jitter: time.Minute}, pawl.JobRun{}, "within seconds"},
		"not taken over":    {pawl.Job{Next: next, Last: interrupted}, pawl.JobRun{}, "no node is running the job"},
	} {
		j := JudgeJob(c.job, now)
		if got := j.RerunTiming(c.run); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
