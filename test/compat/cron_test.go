package compat

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// These scenarios of TestCommand have the exit codes of pawl run --schedule on which two releases disagree.

// withSchedule returns those of the shells whose pawl run has --schedule.
func withSchedule(shells ...shell) []shell {
	return slices.DeleteFunc(shells, func(s shell) bool { return !slices.Contains(s.complete("run", "-"), "--schedule") })
}

// lineUnderCronTZRuns starts lines as cron does under CRON_TZ, on two machines that are in UTC.
func lineUnderCronTZRuns(t *testing.T, old, now shell) {
	env, kolkata := []string{"TZ=UTC", "CRON_TZ=Asia/Kolkata"}, time.FixedZone("", 5*3600+1800)
	for _, s := range withSchedule(old, now) {
		for _, layout := range []string{"4 15 * * *", "4 15 * * Mon", "4 * * * *"} { // daily, on this weekday, hourly
			for time.Now().Second() >= 50 { // The call must start within this minute.
				time.Sleep(time.Second)
			}
			expression := time.Now().In(kolkata).Format(layout)
			line := []string{"run", "--schedule", expression, newName(), "echo", "ran"}
			code, output := 0, "ran\n"
			if s.commit == "44f2e5f7" {
				code, output = 64, ""
			}
			first := s.runWith(env, line...)
			if first.code != code || first.stdout != output {
				t.Errorf("%s pawl, %q: got %+v, want the exit code %d and %q", s.label, expression, first, code, output)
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
	for _, s := range withSchedule(old, now) {
		name := newName()
		s.hold("--schedule", "@yearly", name)
		for flags, codes := range map[string]struct{ of924b26fb, of44f2e5f7, since int }{
			"":      {1, 65, 65},
			"-E 99": {99, 65, 99},
			"-E 1":  {1, 65, 1},
		} {
			calls.Go(func() {
				code, state := codes.since, "skipped"
				switch s.commit {
				case "924b26fb":
					code, state = codes.of924b26fb, "blocked"
				case "44f2e5f7":
					code = codes.of44f2e5f7
				}
				line := []string{"run", "--schedule", "@every 3s", "-w", "10s", "--status-fd", "1"}
				r := s.run(slices.Concat(line, strings.Fields(flags), []string{name, "true"})...)
				if r.code != code || !strings.Contains(r.stdout, fmt.Sprintf("%q", state)) {
					t.Errorf("%s pawl %s: got %+v, want the exit code %d and the state %s", s.label, flags, r, code, state)
				}
			})
		}
	}
}
