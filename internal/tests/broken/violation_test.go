package broken

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
)

// A hold with a long TTL may end during a stall, but no stall reorders tokens. The differential check rules out an
// expiry by itself.
func TestStallExcusesOnlyAnExpiry(t *testing.T) {
	for _, c := range []struct {
		rule               string
		marked, afterStall bool
	}{
		{"release/may keep the name taken", true, false},
		{"tokens/rise over release", true, true},
		{"differential/random operations", true, true},
		{"release/from another process", false, false},
	} {
		t.Run(c.rule, func(t *testing.T) {
			rules, mutants := drivertest.Rules(), Mutants()
			rule := rules[slices.IndexFunc(rules, func(r drivertest.Rule) bool { return r.String() == c.rule })]
			mutant := mutants[slices.IndexFunc(mutants, func(m Mutant) bool { return m.Rule == c.rule })]
			for stall, marked := range map[time.Duration]bool{0: c.marked, 20 * time.Second: c.afterStall} {
				h := mutant.Harness()
				h.Bubble = nil // The rule judges as it does in real time.
				open := h.Open
				h.Open = func(t testing.TB) driver.Driver {
					time.Sleep(stall) // Two drivers take longer than the long TTL.
					return open(t)
				}
				rec := check(t, rule, h)
				if !rec.Failed() || strings.Contains(rec.Text(), "VIOLATION:") != marked {
					t.Errorf("after stalls of %v, want a failure that is marked: %v, got:\n%s", stall, marked, rec.Text())
				}
			}
		})
	}
}
