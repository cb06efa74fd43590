package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// severity classifies findings. A guarantee admits some severities.
type severity int

const (
	unavailable severity = iota // a client waits or fails without a reason, or loses a lease that it should keep
	lockBroken                  // the lock did not protect the resource; the fencing token does
	tokenBroken                 // the fencing token does not protect it either
	never                       // no guarantee admits it
)

// A finding is a violation of a check.
type finding struct {
	check    string
	severity severity
	program  string
	text     string
}

func (f finding) String() string { return fmt.Sprintf("%s: %s: %s", f.check, f.program, f.text) }

// checks are those of package workload that hold in real time. Each sees the effects of the faults that may excuse what
// it finds. The checks of exclusion see no loss of data: the table of guarantees decides whether that is an excuse.
var checks = []struct {
	names    []string
	severity severity
	effects  func(*history) []*workload.Disturbance
}{
	{[]string{"exclusion", "permits", "silent-overlap", "once", "tick-twice", "min-hold"}, lockBroken, (*history).outages},
	{[]string{"token-order"}, tokenBroken, (*history).allEffects},
	{[]string{"false-loss"}, unavailable, (*history).causesOfLoss},
	{[]string{"idle", "idle-shared", "re-entry", "false-busy", "own-release"}, unavailable, (*history).allEffects},
	{[]string{"lease-state", "error-class", "max-hold", "force-release", "striped", "inspect", "time-limit", "fairness",
		"close", "leftover"}, never, (*history).allEffects},
}

// The checks that only the torture run has. All but checkServed are made during a trial.
const (
	checkLostUpdate  = "lost-update"
	checkLateRenewal = "late-renewal"
	checkRecovery    = "recovery"
	checkServed      = "served"
)

// check returns the first violation of each check in each program, and all that were detected during the trial.
func (h *history) check() []finding {
	for _, p := range h.programs {
		h.discountStalls(p.history.Leases)
	}
	var all []finding
	for _, c := range checks {
		effects := c.effects(h)
		for _, p := range h.programs {
			for _, v := range workload.Check(h.judged(p, effects), c.names...) {
				f := finding{check: v.Check, severity: c.severity, program: p.name, text: v.Text}
				if p.history.Aborted != nil || f.severity == lockBroken && !h.losesHolds() {
					f.severity = never
				}
				all = append(all, f)
			}
		}
	}
	if s := h.service(); s != nil {
		all = append(all, s.findings()...)
	}
	for _, r := range h.records {
		who := fmt.Sprintf("client %d (%s)", r.Client, h.libraries[r.Client])
		switch {
		case r.Op == opLostUpdate && r.Result == fencedCounter:
			all = append(all, lostUpdate(r, who, tokenBroken))
		case r.Op == opLostUpdate && !h.pausedByMachine(r):
			all = append(all, lostUpdate(r, who, lockBroken))
		case r.Op == opLateRenewal:
			text := fmt.Sprintf("%s renewed %s, token %d, after its release", who, r.Name, r.Token)
			all = append(all, finding{check: checkLateRenewal, severity: never, text: text})
		case r.Op == opStuck:
			text := fmt.Sprintf("%s cannot acquire a free name after the faults: %s", who, r.Result)
			all = append(all, finding{check: checkRecovery, severity: unavailable, text: text})
		}
	}
	return all
}

func lostUpdate(r record, who string, s severity) finding {
	return finding{check: checkLostUpdate, severity: s, program: steadyProgram,
		text: fmt.Sprintf("%s, with the older token %d, wrote the %s counter of %s %v after it last checked its lease",
			who, r.Token, r.Result, r.Name, time.Duration(r.N).Round(time.Millisecond))}
}

// pausedByMachine reports whether a slow machine has delayed a write for so long that only fencing could stop it, in a
// trial that pauses no client on purpose.
func (h *history) pausedByMachine(write record) bool {
	return time.Duration(write.N) > h.outageLimit() && !slices.Contains(h.Faults, clientPaused)
}

// judged returns the history of p with the traits of the backend, the speed of the machine, and the given effects.
func (h *history) judged(p programHistory, effects []*workload.Disturbance) *workload.History {
	settings := *p.history.Program
	settings.Latency = workload.Duration(h.roundTrip / 3) // A round trip takes at most three times the latency.

	judged := *p.history
	judged.Program = &settings
	judged.Traits = h.backend().traits
	judged.Traits.RealTime = true
	judged.Traits.Slack = slack + h.stalled
	judged.Disturbances = slices.Concat(judged.Disturbances, effects)
	return &judged
}
