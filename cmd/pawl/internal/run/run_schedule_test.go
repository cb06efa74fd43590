package run

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/cmdkit"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/exit"
	"github.com/pawl-lock/pawl/internal/scheduler/plan"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestOnlyACallThatFollowsCronTZGetsAWarning(t *testing.T) {
	const tokyo = "Asia/Tokyo" // 03:00 there is 18:00 on the machine
	for _, c := range []struct {
		variable, schedule, at string
		warned                 bool
	}{
		{tokyo, "0 3 * * *", "18:00:01", true},
		{tokyo, "0 3 * * *", "17:59:55", true},
		{tokyo, "0 3 * * *", "18:00:59", true},
		{`"Asia/Tokyo"`, "'@daily'", "15:00:00", true},
		{"Asia/Kolkata", "@hourly", "18:30:00", true},
		{tokyo, "0 3 * * *", "03:00:01", false}, // This cron ignores the variable.
		{tokyo, "0 3 * * *", "18:02:00", false}, // It is called by hand.
		{tokyo, "0 3,18 * * *", "18:00:01", false},
		{tokyo, "@hourly", "18:00:01", false},
		{tokyo, "@every 1h", "18:00:01", false},
		{tokyo, "CRON_TZ=UTC 0 3 * * *", "18:00:01", false},
		{tokyo, "TZ=Asia/Tokyo 0 3 * * *", "18:00:01", false},
		{"", "0 3 * * *", "18:00:01", false},
		{"Nowhere/At", "0 3 * * *", "18:00:01", false},
	} {
		t.Setenv("CRON_TZ", c.variable)
		p, err := parseSchedule(c.schedule)
		if err != nil {
			t.Fatal(err)
		}
		now, _ := time.Parse(time.DateTime, "2030-01-31 "+c.at)
		o := &runOptions{schedule: c.schedule, plan: p}
		if got := o.cronZone(now); (got != nil) != c.warned {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestDelayedCallIsOnTime(t *testing.T) {
	t.Setenv("CRON_TZ", "America/Sao_Paulo") // 03:00 there is 06:00 on the machine
	p, err := parseSchedule("0 3 * * *")
	if err != nil {
		t.Fatal(err)
	}
	o := &runOptions{schedule: "0 3 * * *", plan: p, startWithin: 4 * time.Hour}
	for hour, warned := range map[int]bool{6: false, 9: true, 11: false} {
		if got := o.cronZone(time.Date(2030, 1, 31, hour, 0, 30, 0, time.UTC)); (got != nil) != warned {
			t.Errorf("at %d:00: got %v", hour, got)
		}
	}
}

// The machine is in UTC, so each call belongs to a tick that is hours or days old.
func TestEachStartByCronInAnotherZoneRunsOnce(t *testing.T) {
	for _, zone := range []string{"America/New_York", "Asia/Tokyo", "Asia/Kolkata"} {
		for _, expression := range []string{"0 3 * * *", "0 3 * * 1-5", "0 22 * * 1-5", "0 * * * *"} {
			synctest.Test(t, func(t *testing.T) {
				cron, _ := parseSchedule("CRON_TZ=" + zone + " " + expression)
				line, _ := parseSchedule(expression)
				locks := pawl.New(memlock.New())
				defer locks.Close()
				for range 100 { // The first records expire, and for the daily lines the clocks change.
					time.Sleep(time.Until(cron.Next(time.Now())))
					tick, runs := plan.OfCall(line, time.Now().UTC()), 0
					var err error
					for range 2 {
						err = locks.ScheduleOn("job", line).RunTick(t.Context(), tick, 0, func(context.Context) error {
							runs++
							return nil
						})
					}
					if runs != 1 {
						t.Fatalf("%s%q under %s ran %d times at %v: %v",
							testkit.ViolationIf(runs > 1), expression, zone, runs, time.Now(), err)
					}
				}
			})
		}
	}
}

// The machine is in UTC, where the ticks of the second expression are 18:00 and 19:00. cron calls at 09:00 and 10:00.
func TestNoStartByCronInAnotherZoneIsSilentlyDropped(t *testing.T) {
	t.Setenv("CRON_TZ", "Asia/Tokyo")
	for expression, wantRuns := range map[string]int{"0 3 * * *": 10, "0 18,19 * * *": 5} {
		synctest.Test(t, func(t *testing.T) {
			cron, _ := parseSchedule("CRON_TZ=Asia/Tokyo " + expression)
			line, _ := parseSchedule(expression)
			locks := pawl.New(memlock.New())
			defer locks.Close()
			runs := 0
			call := func() error {
				inv := &invocation{runOptions: &runOptions{request: request{g: &cmdkit.Globals{}}, schedule: expression, plan: line},
					called: time.Now().UTC()}
				err := locks.ScheduleOn("job", line).RunTick(t.Context(), plan.OfCall(line, inv.called), 0,
					func(context.Context) error {
						runs++
						return nil
					})
				if notRun, ok := errors.AsType[*pawl.TickError](err); ok {
					return inv.tickNotRun(notRun, 0)
				}
				return err
			}

			for range 10 {
				time.Sleep(time.Until(cron.Next(time.Now())))
				before := runs
				first := call()
				time.Sleep(20 * time.Second)
				for _, err := range []error{first, call()} { // The second call is another machine's.
					f, _ := errors.AsType[*exit.Failure](err)
					reported := f != nil && f.Code == exit.TickFailed && strings.HasSuffix(f.Hint, "'CRON_TZ=Asia/Tokyo "+expression+"'")
					if ran := runs > before; ran && err != nil || !ran && !reported {
						t.Errorf("%q at %v: %d runs, and the error %v", expression, time.Now(), runs-before, err)
					}
				}
			}
			if runs != wantRuns {
				t.Errorf("%q ran %d times, want %d", expression, runs, wantRuns)
			}
		})
	}
}
