//go:build unix

package clientgo

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock/kubetest"
)

// pair is a leader and a candidate for one Lease, and the signal that ends the leader.
type pair struct {
	from, to          string // the libraries
	signal            syscall.Signal
	leader, successor *candidate

	idleRequests int64
	takeover     time.Duration
}

// run lets all pairs idle side by side, and then ends their leaders at random times.
func run(t testing.TB, pairs []*pair, idle time.Duration) {
	random := testkit.NewRandom(1)
	s := kubetest.Start(t)
	for i, p := range pairs {
		p.leader = start(t, s, p.from, fmt.Sprint("election-", i))
		testkit.Eventually(t, "the first candidate leads", p.leader.leads)
		p.successor = start(t, s, p.to, fmt.Sprint("election-", i))
		testkit.Eventually(t, "the second has read the Lease", func() bool { return p.successor.requests.Load() > 1 })
	}
	requests := func(p *pair) int64 { return p.leader.requests.Load() + p.successor.requests.Load() }
	for _, p := range pairs {
		p.idleRequests = -requests(p)
	}
	time.Sleep(idle)
	for _, p := range pairs {
		p.idleRequests += requests(p)
	}
	signalled := map[*pair]time.Time{}
	for _, p := range pairs {
		time.Sleep(random.Duration(time.Second))
		if p.successor.leads() {
			t.Fatalf("VIOLATION: %s leads beside a live %s leader", p.to, p.from)
		}
		signalled[p] = time.Now()
		p.leader.Signal(p.signal)
	}
	for _, p := range pairs {
		testkit.Eventually(t, fmt.Sprintf("%s follows %s (%v)", p.to, p.from, p.signal), p.successor.leads)
		p.takeover = p.successor.ledSince.Load().Sub(signalled[p])
	}
}

var signals = []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}

func TestSharedLease(t *testing.T) {
	var pairs []*pair
	for _, s := range signals {
		pairs = append(pairs, &pair{from: "pawl", to: "client-go", signal: s}, &pair{from: "client-go", to: "pawl", signal: s})
	}
	run(t, pairs, ttl+5*time.Second) // A candidate that overlooked the renewals would lead by then.
}

// BenchmarkTakeover reports the medians of five elections for each library and signal. Run it with -benchtime 1x.
func BenchmarkTakeover(b *testing.B) {
	const rounds, idle = 5, 20 * time.Second
	libraries := []string{"pawl", "client-go"}
	var pairs []*pair
	for _, s := range signals {
		for i := range 2 * rounds {
			pairs = append(pairs, &pair{from: libraries[i%2], to: libraries[i%2], signal: s})
		}
	}
	run(b, pairs, idle)
	for _, library := range libraries {
		var requests int64
		times := map[syscall.Signal][]time.Duration{}
		for _, p := range pairs {
			if p.from == library {
				requests += p.idleRequests
				times[p.signal] = append(times[p.signal], p.takeover)
			}
		}
		for s, all := range times {
			slices.Sort(all)
			b.ReportMetric(all[rounds/2].Seconds()*1000, fmt.Sprintf("%s-%v-ms", library, s))
		}
		b.ReportMetric(float64(requests)/(2*rounds)/idle.Minutes(), library+"-idle-requests/min")
	}
}
