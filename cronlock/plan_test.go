package cronlock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/robfig/cron/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/memlock"
)

func TestBadExpressions(t *testing.T) {
	for spec, problem := range map[string]string{
		"":                             "empty",
		"CRON_TZ=UTC":                  "must follow the time zone",
		"TZ=":                          "must follow the time zone",
		"TZ=UTC TZ=UTC":                "must follow the time zone",
		"CRON_TZ=Nowhere/At 0 3 * * *": "Nowhere/At",
		"* * * * * *":                  "5 fields",
		"61 * * * *":                   "61",
		", * * * *":                    "no values",
		"0 0 30 2 *":                   "never due",
		"0 0 31 4,6 *":                 "never due",
		"@sometimes":                   "@sometimes",
		"@every":                       "needs a period",
		"@every 0s":                    "positive",
		"@every -1h":                   "positive",
		"@every 500ms":                 "whole seconds",
		"@every 1.5s":                  "whole seconds",
	} {
		if _, err := cronlock.Parse(spec); !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), problem) {
			t.Errorf("%q: got %v, want ErrInvalid with %q", spec, err, problem)
		}
	}
	locks := pawl.New(memlock.New())
	defer locks.Close()
	if err := locks.ScheduleOn("job", cronlock.Every(0)).Run(t.Context(), func(context.Context) error { return nil }); !errors.Is(err, pawl.ErrInvalid) {
		t.Errorf("Every(0): got %v, want ErrInvalid", err)
	}
}

// Whatever Parse accepts has a next tick.
func FuzzParse(f *testing.F) {
	for _, spec := range []string{"30 2 * * *", "CRON_TZ=Europe/Berlin 0 0 29 2 *", "TZ=UTC @every 1h",
		"*/5 1-3 ? * MON", "0 0 * * 1-7/2,fri-sun", "0 0 1,L 2 friL,mon#5"} {
		f.Add(spec)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		if p, err := cronlock.Parse(spec); err == nil && !p.Next(now).After(now) {
			t.Errorf("%q: the tick after %v is %v", spec, now, p.Next(now))
		}
	})
}

func TestClockChanges(t *testing.T) {
	for _, c := range []struct{ zone, spec, from, want string }{
		{"Europe/Berlin", "30 2 * * *", "2026-03-28T12:00:00Z", "29 03:00+02 30 02:30+02"},
		{"Europe/Berlin", "30 2 * * *", "2026-10-24T12:00:00Z", "25 02:30+02 26 02:30+01"},
		{"Europe/Berlin", "30 2 * * *", "2026-10-25T01:10:00Z", "26 02:30+01"}, // from within the repeated hour
		{"Europe/Berlin", "0,30 2,3 * * *", "2026-03-28T12:00:00Z", "29 03:00+02 29 03:30+02 30 02:00+02"},
		{"Europe/Berlin", "30 * * * *", "2026-10-25T00:00:00Z", "25 02:30+02 25 02:30+01 25 03:30+01"},
		{"America/New_York", "0 2 * * *", "2026-03-07T12:00:00Z", "08 03:00-04 09 02:00-04"},
		{"America/New_York", "0 1 * * *", "2026-10-31T12:00:00Z", "01 01:00-04 02 01:00-05"},
		{"America/Santiago", "@daily", "2026-09-05T12:00:00Z", "06 01:00-03 07 00:00-03"}, // midnight is skipped
		{"Australia/Lord_Howe", "15 2 * * *", "2026-10-03T00:00:00Z", "04 02:30+11 05 02:15+11"},
		{"Europe/Berlin", "30 0 1 1 *", "2040-06-01T00:00:00Z", "01 00:30+01 01 00:30+01"}, // beyond the zone's table
	} {
		p, err := cronlock.Parse("CRON_TZ=" + c.zone + " " + c.spec)
		if err != nil {
			t.Fatal(err)
		}
		loc, _ := time.LoadLocation(c.zone)
		tick, _ := time.Parse(time.RFC3339, c.from)
		var got []string
		for range strings.Count(c.want, ":") {
			tick = p.Next(tick)
			got = append(got, tick.In(loc).Format("02 15:04-07"))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%q in %s after %s: got %s, want %s", c.spec, c.zone, c.from, got, c.want)
		}
	}
}

// Nodes of robfig/cron that started at different times run "@every 1h" once an hour.
func TestEveryCountsFromEachStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := pawl.New(memlock.New())
		defer locks.Close()
		hourly := cron.Every(time.Hour)
		job := cronlock.Job{Locks: locks, Name: "report", Plan: hourly, OnError: func(err error) { t.Error(err) }}
		var runs atomic.Int32
		for range 3 {
			time.Sleep(5 * time.Minute)
			c := cron.New()
			c.Schedule(hourly, job.Wrap()(cron.FuncJob(func() { runs.Add(1) })))
			c.Start()
			defer c.Stop()
		}
		time.Sleep(10*time.Hour + time.Minute)
		if n := runs.Load(); n != 10 {
			t.Errorf("%d runs in ten hours", n)
		}
	})
}

// lockedLog is a log destination that is safe for concurrent use.
type lockedLog struct {
	mu sync.Mutex
	strings.Builder
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Builder.Write(b)
}

// The plan is in UTC and the scheduler in Shanghai: each run either happens or is logged as refused.
func TestSchedulerInAnotherZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log lockedLog
		locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer locks.Close()
		plan, _ := cronlock.Parse("0 9-17 * * *")
		runs, refused := 0, 0
		for range 9 { // 09:00 to 17:00 in Shanghai
			time.Sleep(time.Hour)
			err := cronlock.Job{Locks: locks, Name: "report", Plan: plan}.Do(t.Context(), func(context.Context) error {
				runs++
				return nil
			})
			if errors.Is(err, pawl.ErrInvalid) {
				refused++
			}
		}
		if logged := strings.Count(log.String(), "CRON_TZ"); runs+refused != 9 || logged != refused {
			t.Errorf("%d runs, %d refused, %d log records", runs, refused, logged)
		}
	})
}
