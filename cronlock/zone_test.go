package cronlock_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cronlock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// machines call the job "report" as cron lines do, in fake time.
type machines struct {
	t       *testing.T
	backend *memlock.Driver
	locks   *pawl.Client
	plan    pawl.Plan
}

func withMachines(t *testing.T, spec string, test func(*testing.T, *machines)) {
	synctest.Test(t, func(t *testing.T) {
		p, err := cronlock.Parse(spec)
		if err != nil {
			t.Fatal(err)
		}
		m := &machines{t: t, backend: memlock.New(), plan: p}
		m.locks = pawl.New(m.backend)
		defer m.locks.Close()
		test(t, m)
	})
}

// next returns the next tick of a machine in zone.
func (m *machines) next(zone string) time.Time {
	loc, err := time.LoadLocation(zone)
	if err != nil {
		m.t.Fatal(err)
	}
	return m.plan.Next(time.Now().In(loc))
}

// call waits for the next tick of a machine in zone, and runs it there.
func (m *machines) call(zone string) error {
	tick := m.next(zone)
	time.Sleep(time.Until(tick))
	return m.locks.ScheduleOn("report", m.plan).RunTick(m.t.Context(), tick, 0, func(context.Context) error { return nil })
}

func (m *machines) runs(zone string) {
	m.t.Helper()
	if err := m.call(zone); err != nil {
		m.t.Fatalf("%v in %s: %v", time.Now().UTC(), zone, err)
	}
}

func (m *machines) isRefused(zone string, message ...string) {
	m.t.Helper()
	err := m.call(zone)
	if !errors.Is(err, pawl.ErrInvalid) {
		m.t.Fatalf("VIOLATION: %v in %s: got %v, want ErrInvalid", time.Now().UTC(), zone, err)
	}
	for _, part := range message {
		if !strings.Contains(err.Error(), part) {
			m.t.Errorf("%q is missing in: %v", part, err)
		}
	}
}

func TestMachineInAnotherZoneStaysRefused(t *testing.T) {
	const other = "Asia/Tokyo"
	for spec, days := range map[string]int{"0 3 * * *": 30, "*/20 9-11 * * mon-fri": 30, "0 3 1 * *": 200, "@yearly": 2000} {
		t.Run(spec, func(t *testing.T) {
			withMachines(t, "CRON_TZ=Local "+spec, func(t *testing.T, m *machines) {
				m.runs("UTC")
				for end := time.Now().AddDate(0, 0, days); time.Now().Before(end); {
					if m.next(other).Before(m.next("UTC")) {
						m.isRefused(other, "this node is in Asia/Tokyo, and the job in UTC")
					} else {
						m.runs("UTC")
					}
				}
			})
		})
	}
}

func TestZoneEndsWithTheJob(t *testing.T) {
	withMachines(t, "CRON_TZ=Local 0 3 * * *", func(t *testing.T, m *machines) {
		m.runs("Asia/Tokyo")
		m.isRefused("Europe/Berlin", "Asia/Tokyo", "Europe/Berlin", "pawl job --delete", "history and any pause")
		if err := m.locks.DeleteJob(t.Context(), "report"); err != nil {
			t.Fatal(err)
		}
		m.runs("Europe/Berlin")
		for range 8 { // Refused calls do not renew the zone.
			m.isRefused("Asia/Tokyo")
		}
		m.runs("Asia/Tokyo")
	})
}

func TestZoneIsSharedWithEarlierReleases(t *testing.T) {
	withMachines(t, "CRON_TZ=Local 0 3 * * *", func(t *testing.T, m *machines) {
		if err := m.backend.PutResult(t.Context(), "report@zone", []byte("[3600,7200]"), 72*time.Hour); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			m.runs("Europe/Berlin")
			m.isRefused("UTC", "the job in UTC+01:00 (UTC+02:00 in July)")
		}
	})
}

func TestHistoryShowsExpressionAndZone(t *testing.T) {
	for spec, want := range map[string][2]string{
		"0  3 * * 7":                   {"0 3 * * 7", "UTC"},
		"CRON_TZ=Europe/Berlin @daily": {"@daily", "Europe/Berlin"},
		"CRON_TZ=Local 0 3 * * *":      {"0 3 * * *", "Asia/Tokyo"},
		"@every 90m":                   {"@every 1h30m", ""},
		"@every 10h":                   {"@every 10h", ""},
		"@every 10s":                   {"@every 10s", ""},
	} {
		withMachines(t, spec, func(t *testing.T, m *machines) {
			m.runs("Asia/Tokyo")
			job, err := m.locks.Job(t.Context(), "report")
			if got := [2]string{job.Expression, job.Zone}; err != nil || got != want {
				t.Errorf("%q: got %q, %v, want %q", spec, got, err, want)
			}
		})
	}
}

// At 14:00 in the local zone, UTC has the next day.
func TestRerunWorksOnTheDayOfTheFirstRun(t *testing.T) {
	withMachines(t, "CRON_TZ="+testkit.FarZone+" 0 14 * * *", func(t *testing.T, m *machines) {
		ctx, stop := context.WithTimeout(t.Context(), 4*time.Hour)
		defer stop()
		time.AfterFunc(3*time.Hour, func() { m.locks.RerunTicks(ctx, "report", pawl.TickSelection{All: true}) })

		var days []string
		quiet := m.locks.With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
		quiet.ScheduleOn("report", m.plan).Run(ctx, func(ctx context.Context) error {
			days = append(days, pawl.Tick(ctx).Format(time.DateOnly))
			return errors.New("no paper")
		})
		if got := strings.Join(days, " "); got != "1999-12-31 1999-12-31" {
			t.Errorf("the run and the rerun work on %s", got)
		}
	})
}
