package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// Processes acquire one name of a Redlock in turn, while its keys are deleted. The generator rarely makes such programs:
// a lower token is excused if the calls are closer together than the members' clocks, and cannot occur if they are far
// apart. Every other process takes two rounds in half of the programs.
func TestQuorumTokensRiseAfterLosses(t *testing.T) {
	b, err := backendNamed("redlock-redis")
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(16) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := &workload.Program{Backend: b.name, Seed: seed, Processes: 2, Servers: 3,
			Latency: workload.Duration(500 * time.Microsecond), Period: workload.Duration(time.Second),
			Options: []string{skewedClocks, unevenLatency}}
		if seed&4 == 0 {
			p.Options = append(p.Options, wholeNames)
		}
		if seed&8 == 0 {
			p.Options = append(p.Options, noMerging, oddOnly)
		}
		lock := workload.Lock{Kind: workload.Exclusive, Name: "hot"}
		gap := workload.Duration(maxSkew(p) + 20*time.Millisecond)
		for i := range workload.Duration(20) {
			p.Steps = append(p.Steps, &workload.Step{Do: "lock", At: i * gap, Process: random.IntN(p.Processes),
				Locks: []workload.Lock{lock}, Timeout: workload.Duration(5 * time.Second)})
			if random.IntN(3) == 0 {
				p.Faults = append(p.Faults, &workload.Fault{Do: "evict", At: i*gap + workload.Duration(random.Int64N(6e6)),
					Name: lock.Name, Server: random.IntN(p.Servers), Pick: random.IntN(60)})
			}
		}
		if r := runAndCollect(t, b, p, logNothing); len(r.violations) > 0 {
			t.Errorf("VIOLATION: seed %d: %v", seed, r.violations)
		}
	}
}
