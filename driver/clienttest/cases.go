package clienttest

import (
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// Case is one guarantee and its test.
type Case struct {
	Area, Name, Sentence string

	variants []variant     // runs once for each of these that the backend supports; nil: once
	with     []driver.Kind // runs only if all of these are supported
	needs    suite.Capabilities
	lacks    bool // tests the capabilities that the backend lacks
	last     bool // it runs alone, after those that need Freeze or Kill
	check    func(c *run)
}

// String returns the case's name as a subtest: "area/name".
func (cs Case) String() string { return cs.Area + "/" + cs.Name }

// Cases lists every case, area by area.
func Cases() []Case {
	var all []Case
	for _, area := range []struct {
		name  string
		cases []Case
	}{
		{"renewal", renewalCases}, // the longest first
		{"expiry", expiryCases},
		{"job", jobCases},
		{"schedule", scheduleCases},
		{"overload", overloadCases},
		{"loss", lossCases},
		{"close", closeCases},
		{"election", electionCases},
		{"once", onceCases},
		{"exclusion", exclusionCases},
		{"winner", winnerCases},
		{"waiting", waitingCases},
		{"fault", faultCases},
		{"told", eventCases},
		{"option", optionCases},
		{"limit", limitCases},
		{"all", allCases},
		{"all", allTieCases},
		{"striped", stripedCases},
		{"detach", detachCases},
		{"fence", fenceCases},
		{"inspect", inspectCases},
		{"unsupported", unsupportedCases},
		{"server", serverCases},
		{"outage", outageCases}, // last, since it leaves the server a backlog of requests
	} {
		for _, cs := range area.cases {
			cs.Area = area.name
			all = append(all, cs)
		}
	}
	return all
}

// variant is one type of lock that a case can run with.
type variant struct {
	name string
	with []driver.Kind
	lock func(c *pawl.Client, name string) pawl.Locker
}

// shared reports whether the lock can have several holders at once.
func (f variant) shared() bool { return f.name == "reader" || f.name == "permit" }

var (
	mutex = variant{"mutex", []driver.Kind{driver.Exclusive}, func(c *pawl.Client, name string) pawl.Locker {
		return c.Mutex(name)
	}}
	fair = variant{"fair mutex", []driver.Kind{driver.Fair}, func(c *pawl.Client, name string) pawl.Locker {
		return c.FairMutex(name)
	}}
	write = variant{"write lock", []driver.Kind{driver.Read, driver.Write},
		func(c *pawl.Client, name string) pawl.Locker { return c.RWMutex(name) }}
	one = variant{"semaphore of one", []driver.Kind{driver.Permits}, func(c *pawl.Client, name string) pawl.Locker {
		return c.Semaphore(name, 1)
	}}

	reader = variant{"reader", write.with, func(c *pawl.Client, name string) pawl.Locker {
		return c.RWMutex(name).RLocker()
	}}
	permit = variant{"permit", one.with, func(c *pawl.Client, name string) pawl.Locker {
		return c.Semaphore(name, permits)
	}}

	// exclusive are the variants with one holder at a time.
	exclusive = []variant{mutex, fair, write, one}
)

// permits is the limit of the semaphore of the variant permit.
const permits = 10

// Applies reports whether the case applies to the backend of h, of which d is a driver.
func (cs Case) Applies(h Harness, d driver.Driver) bool {
	return len(cs.subtests(h, suite.CapabilitiesOf(d))) > 0
}

// Check runs this case in the caller's goroutine. It ignores h.Bubble, so set a Slack that suits the caller's clock. It
// fails t if the guarantee is violated or the case does not apply to the backend.
func (cs Case) Check(t testing.TB, h Harness) {
	h = h.withDefaults()
	d := h.Open(t)
	can := suite.CapabilitiesOf(d)
	d.Close()
	subtests := cs.subtests(h, can)
	if len(subtests) == 0 {
		t.Fatalf("%s does not apply to this backend", cs)
	}
	for _, l := range subtests {
		l.check(t, h)
	}
}

// subtest is one case for one variant.
type subtest struct {
	Case
	variant
}

func (cs Case) subtests(h Harness, can suite.Capabilities) []subtest {
	if cs.lacks {
		if can&(suite.Inspects|suite.Attaches) == suite.Inspects|suite.Attaches && h.supports(allKinds...) {
			return nil
		}
		return []subtest{{cs, mutex}}
	}
	if can |= h.capabilities(); cs.needs&^can != 0 || !h.supports(cs.with...) {
		return nil
	}
	if cs.variants == nil {
		return []subtest{{cs, mutex}}
	}
	var out []subtest
	for _, f := range cs.variants {
		if h.supports(f.with...) {
			out = append(out, subtest{cs, f})
		}
	}
	return out
}

func (l subtest) String() string {
	if l.variants == nil {
		return l.Case.String()
	}
	return l.Case.String() + "/" + l.variant.name
}

func (l subtest) run(t *testing.T, h Harness) {
	t.Run(l.String(), func(t *testing.T) {
		suite.Bubble(h.Bubble).Run(t, func(t *testing.T) { l.check(t, h) })
	})
}

func (l subtest) check(t testing.TB, h Harness) {
	t.Helper()
	c := newRun(t, h, l)
	defer c.cleanUp()
	l.Case.check(c)
}
