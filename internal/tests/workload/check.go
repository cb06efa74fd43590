package workload

import (
	"fmt"
	"slices"
)

// Violation is a guarantee that a run has broken.
type Violation struct {
	Check string
	Text  string
}

func (v Violation) String() string { return v.Check + ": " + v.Text }

// checks lists all of them, the most serious first. Each is a function of the history alone.
var checks = []struct {
	name string
	run  func(*analysis)
}{
	{"exclusion", checkExclusion},
	{"permits", checkPermits},
	{"silent-overlap", checkSilentOverlap},
	{"token-order", checkTokenOrder},
	{"once", checkOnce},
	{"deletion", checkDeletions},
	{"tick-twice", checkTickTwice},
	{"attempts", checkAttempts},
	{"rerun", checkReruns},
	{"pause", checkPauses},
	{"superseded", checkSuperseded},
	{"min-hold", checkMinHold},
	{"max-hold", checkMaxHold},
	{"force-release", checkForceRelease},
	{"close", checkClose},
	{"lease-state", checkLeaseState},
	{"false-loss", checkLosses},
	{"error-class", checkErrors},
	{"false-busy", checkBusy},
	{"own-release", checkOwnRelease},
	{"striped", checkStriped},
	{"inspect", checkInspect},
	{"time-limit", checkTimeLimits},
	{"idle", checkIdle},
	{"idle-shared", checkSharedWaiters},
	{"re-entry", checkReentry},
	{"fairness", checkFairness},
	{"starvation", checkStarvation},
	{"tick-missed", checkTickMissed},
	{"rerun-missed", checkRerunMissed},
	{"false-skip", checkFalseSkips},
	{"grace", checkGrace},
	{"job-history", checkJobHistory},
	{"events", checkEvents},
	{"leftover", checkLeftovers},
}

// Check returns the first violation that each check finds in h. With names, it runs only those checks.
func Check(h *History, names ...string) []Violation {
	if h.Aborted != nil {
		return []Violation{*h.Aborted}
	}
	a := analyze(h)
	for _, c := range checks {
		if len(names) > 0 && !slices.Contains(names, c.name) {
			continue
		}
		a.check = c.name
		c.run(a)
	}
	return a.failures
}

// IsCheck reports whether there is a check of that name.
func IsCheck(name string) bool {
	for _, c := range checks {
		if c.name == name {
			return true
		}
	}
	return false
}

// failf reports a violation of the running check.
func (a *analysis) failf(format string, args ...any) {
	if n := len(a.failures); n == 0 || a.failures[n-1].Check != a.check {
		a.failures = append(a.failures, Violation{a.check, fmt.Sprintf(format, args...)})
	}
}

// checkEvents: each event Acquired is followed by Released or Lost.
func checkEvents(a *analysis) {
	for _, p := range a.Processes {
		if p.Exit == "" && p.OpenEvents != 0 {
			a.failf("%v has %d more events Acquired than Released and Lost", p, p.OpenEvents)
		}
	}
}

// checkLeftovers: every name becomes free.
func checkLeftovers(a *analysis) {
	for _, text := range a.Leftovers {
		a.failf("at the end, %s", text)
	}
}
