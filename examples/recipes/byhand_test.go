package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestRunByHandOverlapsNoTick(t *testing.T) {
	for name, c := range map[string]struct {
		options pawl.ScheduleOptions
		starts  []string
		history []string
	}{
		"the tick waits": {
			starts:  []string{"00:00", "00:55 by hand", "01:05", "02:00"},
			history: []string{"02:00 succeeded", "01:00 succeeded", "00:00 succeeded"},
		},
		"the tick is skipped": {
			options: pawl.ScheduleOptions{SkipMissed: true},
			starts:  []string{"00:00", "00:55 by hand", "02:00"},
			history: []string{"02:00 succeeded", "01:00 skipped", "00:00 succeeded"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var running atomic.Int32
				started := make(chan string, 10)
				backup := func(ctx context.Context) error {
					defer running.Add(-1)
					if running.Add(1) > 1 {
						t.Error("VIOLATION: two runs overlap")
					}
					start := time.Now().UTC().Format("15:04")
					if pawl.Tick(ctx).IsZero() {
						start += " by hand"
					}
					started <- start
					time.Sleep(10 * time.Minute)
					return nil
				}
				backend := memlock.New()
				service, operator := client(t, backend), client(t, backend)
				time.Sleep(24*time.Hour - time.Minute)
				ctx, stop := context.WithTimeout(t.Context(), 150*time.Minute)
				defer stop()
				var node sync.WaitGroup
				node.Go(func() { service.ScheduleOn("backup", hourly{}).With(c.options).Run(ctx, backup) })

				time.Sleep(6 * time.Minute)
				if err := BackUpNow(ctx, operator, backup); !errors.Is(err, pawl.ErrHeld) {
					t.Errorf("VIOLATION: during a tick: %v, want ErrHeld", err)
				}
				time.Sleep(50 * time.Minute)
				if err := BackUpNow(ctx, operator, backup); err != nil {
					t.Errorf("between ticks: %v", err)
				}
				node.Wait()

				close(started)
				var starts, history []string
				for start := range started {
					starts = append(starts, start)
				}
				job, err := operator.Job(t.Context(), "backup")
				for _, run := range job.Recent() {
					history = append(history, run.Tick.Format("15:04 ")+run.Outcome)
				}
				if err != nil || !slices.Equal(starts, c.starts) || !slices.Equal(history, c.history) {
					t.Errorf("runs %q and history %q, %v; want %q and %q", starts, history, err, c.starts, c.history)
				}
			})
		})
	}
}

// hourly is the plan of "0 * * * *".
type hourly struct{}

func (hourly) Next(t time.Time) time.Time { return t.Truncate(time.Hour).Add(time.Hour) }
