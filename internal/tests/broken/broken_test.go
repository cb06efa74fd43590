package broken

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// What the mutants are made from is in order.
func TestSound(t *testing.T) { drivertest.Run(t, Sound()) }

// Every rule can fail.
func TestEveryRuleHasAMutant(t *testing.T) {
	mutants := map[string]int{}
	for _, m := range Mutants() {
		mutants[m.Rule]++
	}
	for _, r := range drivertest.Rules() {
		if mutants[r.String()] == 0 {
			t.Errorf("no broken driver for %s: %s", r, r.Sentence)
		}
		delete(mutants, r.String())
	}
	for rule := range mutants {
		t.Errorf("a broken driver for %q, but there is no such rule", rule)
	}
}

// Every mutant fails its rule, and says which.
func TestMutants(t *testing.T) {
	rules := map[string]drivertest.Rule{}
	for _, r := range drivertest.Rules() {
		rules[r.String()] = r
	}
	for _, m := range Mutants() {
		t.Run(m.Rule+"/"+m.Fault, func(t *testing.T) {
			rule, ok := rules[m.Rule]
			if !ok {
				t.Fatalf("there is no rule %q", m.Rule)
			}
			rec := check(t, rule, m.Harness())
			if !rec.Failed() {
				t.Fatalf("a driver that %s passes: %s", m.Fault, rule.Sentence)
			}
			if said := rec.Text(); !strings.Contains(said, rule.Sentence) {
				t.Errorf("the failure does not print the rule:\n%s", said)
			} else {
				t.Log(said)
			}
		})
	}
}

// check runs one rule in a bubble of its own and records what it says instead of failing t.
func check(t *testing.T, rule drivertest.Rule, h drivertest.Harness) (rec *suite.Recorder) {
	synctest.Test(t, func(t *testing.T) {
		rec = suite.Record(t, func(t testing.TB) { rule.Check(t, h) })
	})
	return rec
}
