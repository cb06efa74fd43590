package sim

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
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

// On the model of Redis, a name is unused for almost a day, and then all clocks are set back. The next process reads only
// the name's own key, so that key must still be there: see docs/internals/redis.md.
func TestTokensRiseAcrossAClockThatIsSetBackByADay(t *testing.T) {
	for name, p := range map[string]*workload.Program{
		"shards":  {Servers: 1, Options: []string{proxied}},
		"Redlock": {Servers: 3, Options: []string{noMerging, oddOnly}},
	} {
		check := func(t *testing.T) {
			w := &world{program: p, backend: &backend{newServer: redisWith(ownLayout), traits: redisTraits, quorum: p.Servers > 1}}
			w.startServers()
			w.newRunner()
			time.Sleep(48 * time.Hour) // so that no server seems to have restarted recently
			tokenOf := func(slot int) int64 {
				d := w.connect(w.runner.NewProcess(slot))
				defer d.Close()
				locks := pawl.New(d).With(pawl.Options{TTL: p.MaxTTL()})
				defer locks.Close()
				lease, err := locks.Mutex("orders").Lock(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer lease.Unlock()
				return lease.Token()
			}

			first := tokenOf(0)
			time.Sleep(23 * time.Hour)
			for _, s := range w.servers {
				s.(*redisServer).StepClock(-24 * time.Hour)
			}
			if second := tokenOf(1); second <= first {
				t.Errorf("VIOLATION: token %d follows %d", second, first)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, check) })
	}
}
