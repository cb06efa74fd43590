// Package loadtest checks that pawl does not add load to a backend in trouble. A few clients lock new names at a steady
// rate, and hold a lease each. The whole backend then has a [Fault], and recovers. [Measure] counts what the clients do
// meanwhile, and [Run] judges that.
//
// The capacity of the backend is a [Model]. In real time the servers are real, and in fake time they are models too.
package loadtest

import (
	"cmp"
	"slices"
	"sync"
	"testing"
	"time"
)

// Harness tells Run how to reach a backend, and what to expect of it.
type Harness struct {
	// Start returns the backend for one fault. In real time all faults run at once, so a Refusal needs a server of its own.
	Start func(t *testing.T, m *Model, f Fault) Backend

	// Bubble runs f in fake time. nil: real time.
	Bubble func(t *testing.T, f func(t *testing.T))

	// Period is the length of a period in fake time. 0: a minute.
	Period time.Duration

	// Faults are the faults that the backend can have. nil: those of the variable [Faults].
	Faults []Fault

	// Requests and Connections are the most that a call may send and open, on average in each period of a fault.
	Requests, Connections float64

	// SlowEndsLeases says that a renewal may need more responses than fit into its timeout while the backend is Slow.
	SlowEndsLeases bool
}

// The lengths of a period.
const (
	RealPeriod = 15 * time.Second
	fakePeriod = time.Minute
)

// Run runs a subtest for each fault. In real time that takes a little over a minute.
func Run(t *testing.T, h Harness) {
	faults := h.Faults
	if faults == nil {
		faults = Faults
	}
	var subtests sync.WaitGroup
	defer subtests.Wait()
	for _, f := range faults {
		if h.Bubble != nil {
			t.Run(string(f), func(t *testing.T) { h.Bubble(t, func(t *testing.T) { h.run(t, f, cmp.Or(h.Period, fakePeriod)) }) })
			continue
		}
		subtests.Go(func() { t.Run(string(f), func(t *testing.T) { h.run(t, f, RealPeriod) }) })
	}
}

func (h Harness) run(t *testing.T, f Fault, period time.Duration) {
	var m Model
	r := Measure(&m, h.Start(t, &m, f), f, period)
	t.Logf("before: %v", r.Before)
	for i, l := range r.During {
		t.Logf("period %d: %v", i+1, l)
		if l.Requests > h.Requests || l.Connections > h.Connections {
			t.Errorf("period %d: want at most %v requests and %v new connections for a call", i+1, h.Requests, h.Connections)
		}
	}
	t.Logf("the last call failed %v later: %v", r.Recovery.Round(time.Second), r.LastErr)
	mustLevelOff(t, r.During[1], r.During[2])
	if !r.Recovered {
		t.Errorf("service has not returned after %v", maxRecovery)
	}
	sparesLeases := f == ShortStall || f == Slow && !h.SlowEndsLeases || slices.Contains(HTTPFaults, f)
	if sparesLeases && len(r.LostLeases) > 0 {
		t.Errorf("leases were lost: %v", r.LostLeases)
	}
}

// mustLevelOff compares the second and the third period of a fault. What grows steadily from its start is 1.67 times as
// large in the third. The slack is for figures that are too small for a ratio.
func mustLevelOff(t *testing.T, second, third Load) {
	t.Helper()
	const maxGrowth = 1.3
	for _, figure := range []struct {
		name                 string
		second, third, slack float64
	}{
		{"requests", second.Requests, third.Requests, 2},
		{"new connections", second.Connections, third.Connections, 1},
		{"sessions", second.Sessions, third.Sessions, 10 * Clients},
		{"goroutines", second.Goroutines, third.Goroutines, 10 * Clients},
	} {
		if figure.third > maxGrowth*figure.second+figure.slack {
			t.Errorf("the %s do not level off: %.1f, and then %.1f", figure.name, figure.second, figure.third)
		}
	}
}
