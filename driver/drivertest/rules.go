package drivertest

import (
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// Rule is one sentence of the contract and the test of it. Area and Name are stable, so a test can select rules by them.
type Rule struct {
	Area, Name, Sentence string

	each []driver.Kind // runs once for each of these that is supported; nil: once
	// The rule runs only if all of these are supported, for the first. nil: for the first supported of exclusiveKinds.
	with  []driver.Kind
	needs suite.Capabilities
	slow  bool // sleeps or may poll, so in real time it runs concurrently with others
	check func(c *run)
}

// String returns the rule's name as a subtest: "area/name".
func (r Rule) String() string { return r.Area + "/" + r.Name }

// Rules lists every rule, area by area.
func Rules() []Rule {
	var all []Rule
	for _, area := range []struct {
		name  string
		rules []Rule
	}{
		{"exclusion", exclusionRules},
		{"tokens", tokenRules},
		{"renewal", renewalRules},
		{"release", releaseRules},
		{"waiting", waitingRules},
		{"cancellation", cancellationRules},
		{"unknown outcome", unknownRules},
		{"read-write", readWriteRules},
		{"fair", fairRules},
		{"semaphore", semaphoreRules},
		{"names", nameRules},
		{"inspect", inspectRules},
		{"once", onceRules},
		{"results", resultRules},
		{"leader", leaderRules},
		{"attach", attachRules},
		{"raise", raiseRules},
		{"death", deathRules},
		{"close", closeRules},
		{"secrets", secretRules},
		{"differential", differentialRules},
	} {
		for _, r := range area.rules {
			r.Area = area.name
			all = append(all, r)
		}
	}
	return all
}

var (
	// exclusiveKinds are the kinds whose hold excludes all others of its name.
	exclusiveKinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Leader, driver.Once}

	// singleHolderKinds adds the semaphore of one permit.
	singleHolderKinds = append(slices.Clone(exclusiveKinds), driver.Permits)

	allKinds = append(slices.Clone(singleHolderKinds), driver.Read)
)

// Applies reports whether the rule applies to a driver that h.Open made.
func (r Rule) Applies(h Harness, d driver.Driver) bool {
	return len(r.subtests(h, suite.CapabilitiesOf(d))) > 0
}

// Check runs this rule for each kind that it covers, in the caller's goroutine. It ignores h.Bubble, so set a Slack
// that suits the caller's clock. It fails t if the rule is violated or does not apply to the driver.
func (r Rule) Check(t testing.TB, h Harness) {
	h = h.withDefaults()
	d := h.Open(t)
	can := suite.CapabilitiesOf(d)
	d.Close()
	subtests := r.subtests(h, can)
	if len(subtests) == 0 {
		t.Fatalf("%s does not apply to this driver", r)
	}
	for _, l := range subtests {
		l.check(t, h)
	}
}

// subtest is one rule for one kind.
type subtest struct {
	Rule
	kind driver.Kind
}

func (r Rule) subtests(h Harness, can suite.Capabilities) []subtest {
	if can |= h.capabilities(); r.needs&^can != 0 || !h.supports(r.with...) {
		return nil
	}
	var out []subtest
	for _, k := range r.each {
		if h.supports(k) {
			out = append(out, subtest{r, k})
		}
	}
	switch {
	case r.each != nil:
	case len(r.with) > 0:
		out = append(out, subtest{r, r.with[0]})
	default:
		if i := slices.IndexFunc(exclusiveKinds, func(k driver.Kind) bool { return h.supports(k) }); i >= 0 {
			out = append(out, subtest{r, exclusiveKinds[i]})
		}
	}
	return out
}

func (l subtest) run(t *testing.T, h Harness) {
	name := l.String()
	if l.each != nil {
		name += "/" + l.kind.String()
	}
	t.Run(name, func(t *testing.T) {
		suite.Bubble(h.Bubble).Run(t, func(t *testing.T) { l.check(t, h) })
	})
}

func (l subtest) check(t testing.TB, h Harness) {
	t.Helper()
	c := newRun(t, h, l)
	defer c.cleanUp()
	l.Rule.check(c)
}
