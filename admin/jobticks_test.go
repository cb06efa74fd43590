package admin

// This file tests how the page shows outstanding ticks and reruns.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// failingAt returns a function whose first run of each of the given hours fails. Its other runs take d.
func failingAt(d time.Duration, hours ...int) func(context.Context) error {
	var fails [24]atomic.Bool
	for _, hour := range hours {
		fails[hour].Store(true)
	}
	return func(ctx context.Context) error {
		if fails[pawl.Tick(ctx).UTC().Hour()].Swap(false) {
			return failing(ctx)
		}
		return working(d)(ctx)
	}
}

// tickAt returns the tick of an hourly job on the first day of fake time.
func tickAt(hour int) time.Time { return time.Date(2000, 1, 1, hour, 0, 0, 0, time.UTC) }

// change lets another operator rerun or dismiss a tick of the job "report", and waits until the page can know that.
func (s *shop) change(action func(context.Context, string, pawl.TickSelection) ([]pawl.JobRun, error), ticks pawl.TickSelection) {
	s.t.Helper()
	if _, err := action(s.t.Context(), "report", ticks); err != nil {
		s.t.Fatal(err)
	}
	s.view(3*time.Second, reportPage)
}

func TestHealthyJobWithOutstandingTicksIsFound(t *testing.T) {
	inShop(t, func(s *shop) {
		for i := range 6 {
			defer s.hourly(fmt.Sprint("backup:", i), working(0))()
		}
		defer s.hourly("report", failingAt(0, 0, 1))()
		time.Sleep(150 * time.Minute)
		s.wants("/", "1 job needs attention", "Backendreportok2last failure", "5 of 7 jobs, 1 with outstanding ticks. Show all")
		s.wants(reportPage, "report is ok", "Outstanding2 ticks, the oldest 12:00:00", "13:00:00failedoutstandingno paper")
		s.wantsMetrics(`pawl_job_outstanding_ticks{store="main",name="report"} 2`, `pawl_job_failing{store="main",name="report"} 0`,
			`pawl_job_outstanding_ticks{store="main",name="backup:0"} 0`)

		s.change(s.locks.DismissTicks, pawl.TickSelection{Tick: tickAt(0)})
		s.wants(reportPage, "Outstanding1 tick, 13:00:00", "12:00:00faileddismissedno paper")
		s.wantsMetrics(`pawl_job_outstanding_ticks{store="main",name="report"} 1`)

		s.backend.Break(errors.New("connection refused"))
		time.Sleep(time.Minute)
		s.lacks("/metrics", "pawl_job_outstanding_ticks{")
	})
}

func TestTopOfThePageFollowsTheRerunOfAnOlderTick(t *testing.T) {
	inShop(t, func(s *shop) {
		fn := failingAt(5*time.Minute, 0, 1)
		stop := s.hourly("report", fn)
		time.Sleep(90 * time.Minute)
		stop()
		s.change(s.locks.RerunTicks, pawl.TickSelection{Tick: tickAt(0)})
		s.wants(reportPage, "Rerunof the tick 12:00:00, requested 3 s ago: a node starts it within seconds",
			"12:00:00failedoutstanding, rerun requested 3 s agono paper")
		s.lacks(reportPage, "possible")

		time.Sleep(95 * time.Second)
		s.wants(reportPage, "requested 98 s ago: no node has started it")
		s.lacks(reportPage, "within seconds")
		s.wants("/", "reportfailing2rerun requested 98 s ago; failed: no paper")

		s.change(s.locks.RerunTicks, pawl.TickSelection{All: true})
		s.wants(reportPage, "of the tick 12:00:00 and 1 more, requested 3 s ago")
		defer s.hourly("report", fn)()
		time.Sleep(3 * time.Minute)
		s.wants(reportPage, "Runninga rerun for 3 min", "tick 12:00:00, attempt 2", "Outstanding2 ticks",
			"Rerunof the tick 13:00:00, requested 3 min ago: a node starts it after the run in progress")
		s.wants("/", "rerun requested 3 min ago; a rerun started 3 min ago")

		time.Sleep(8 * time.Minute)
		s.wants(reportPage, "report is ok")
		s.lacks(reportPage, "Outstanding", "requested")
	})
}

func TestRequestForACronJobNeedsACallUntilItGetsOne(t *testing.T) {
	inShop(t, func(s *shop) {
		fn := failingAt(0, 0)
		call := func(hour int) { s.locks.Schedule("report", time.Hour).RunTick(s.t.Context(), tickAt(hour), 0, fn) }
		call(0)
		s.change(s.locks.RerunTicks, pawl.TickSelection{Tick: tickAt(0)})
		for hour := 1; hour <= 3; hour++ {
			time.Sleep(time.Hour)
			call(hour)
			time.Sleep(3 * time.Second)
			s.wants(reportPage, "Rerunof the tick 12:00:00", "needs another call of its command between two ticks")
			s.wants("/", "ago, needs a call")
		}
		call(0)
		time.Sleep(3 * time.Second)
		s.lacks(reportPage, "needs another call")
	})
}

func TestRequestedRepeatIsShown(t *testing.T) {
	inShop(t, func(s *shop) {
		stop := s.hourly("report", working(0))
		time.Sleep(time.Minute)
		stop()
		s.change(s.locks.RerunTicks, pawl.TickSelection{Tick: tickAt(0), Succeeded: true})
		s.wants(reportPage, "Rerunof the tick 12:00:00", "12:00:00succeededrepeat requested 3 s ago")
		s.lacks(reportPage, "Outstanding", "deleted")
		if body := s.get("/jobs.json"); !strings.Contains(body, `"outstanding_ticks":[]`) {
			t.Errorf("jobs.json: %s", body)
		}
	})
}

func TestEachTickHasItsOwnName(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	s := &pageData{View: &watch.View{At: time.Date(2026, 10, 25, 12, 0, 0, 0, berlin)}}
	for tick, want := range map[string]string{
		"2026-10-25T01:30:00Z":   "02:30:00",
		"2026-10-25T01:30:00.5Z": "02:30:00.5",
		"2026-10-25T00:30:00Z":   "02:30:00 CEST", // The clock repeats this hour.
		"2026-10-24T22:30:00Z":   "00:30:00 CEST",
		"2026-01-09T22:38:02Z":   "9 Jan 23:38:02",
		"2025-01-09T22:38:02Z":   "9 Jan 2025 23:38:02",
	} {
		at, err := time.Parse(time.RFC3339Nano, tick)
		if got := s.tickTime(at); got != want {
			t.Errorf("%s is called %q (%v), want %q", tick, got, err, want)
		}
	}
}
