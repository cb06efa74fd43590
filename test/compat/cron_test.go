package compat

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// These scenarios of TestCommand have exit codes of pawl run --schedule.

// lineUnderCronTZRuns starts lines as cron does under CRON_TZ, on two machines that are in UTC.
func lineUnderCronTZRuns(t *testing.T, old, now shell) {
	env, kolkata := []string{"TZ=UTC", "CRON_TZ=Asia/Kolkata"}, time.FixedZone("", 5*3600+1800)
	for _, s := range []shell{old, now} {
		for _, layout := range []string{"4 15 * * *", "4 15 * * Mon", "4 * * * *"} { // daily, on this weekday, hourly
			for time.Now().Second() >= 50 { // The call must start within this minute.
				time.Sleep(time.Second)
			}
			expression := time.Now().In(kolkata).Format(layout)
			line := []string{"run", "--schedule", expression, newName(), "echo", "ran"}
			first := s.runWith(env, line...)
			if first.code != 0 || first.stdout != "ran\n" {
				t.Errorf("%s pawl, %q: got %+v, want a run", s.label, expression, first)
			}
			if second := now.runWith(env, line...); second.code != 0 || first.stdout+second.stdout != "ran\n" {
				t.Errorf("%s%q did not run once: %s pawl: %+v; then new pawl: %+v",
					testkit.ViolationIf(first.stdout+second.stdout == "ran\nran\n"), expression, s.label, first, second)
			}
		}
	}
}

// blockedTickKeepsItsExitCode makes calls that an earlier run blocks until after their next tick.
func blockedTickKeepsItsExitCode(t *testing.T, old, now shell) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, s := range []shell{old, now} {
		name := newName()
		s.hold("--schedule", "@yearly", name)
		for flags, code := range map[string]int{"": 65, "-E 99": 99, "-E 1": 1} {
			calls.Go(func() {
				line := []string{"run", "--schedule", "@every 3s", "-w", "10s", "--status-fd", "1"}
				r := s.run(slices.Concat(line, strings.Fields(flags), []string{name, "true"})...)
				if r.code != code || !strings.Contains(r.stdout, `"skipped"`) {
					t.Errorf("%s pawl %s: got %+v, want the exit code %d and the state skipped", s.label, flags, r, code)
				}
			})
		}
	}
}
