package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// shortTTL is the TTL in the counted cases. It is short enough that each lease is renewed within a round.
const shortTTL = 6 * time.Second

// countCases are small, so that their counts do not depend on the machine's speed.
var countCases = []bench.Case{
	{Name: "cycle", Kind: bench.Cycles, Goroutines: 1, Processes: 1, Own: true, TTL: shortTTL},
	{Name: "hot", Kind: bench.Cycles, Goroutines: 200, Processes: 1, TTL: shortTTL},
	{Name: "idle", Kind: bench.Idle, Goroutines: 200, Processes: 1, TTL: shortTTL, For: 2 * time.Second},
	{Name: "held", Kind: bench.Held, Goroutines: 1000, Processes: 1, TTL: shortTTL, For: shortTTL / 3},
}

// sweepPeriod is longer than the interval between two cleanups by an sqllock client (2.5 to 7.5 s), and a multiple of
// the renewal interval.
const sweepPeriod = 4 * shortTTL / 3

// withSweeps extends the cases so that each client cleans up at least once while it is measured.
func withSweeps(cases []bench.Case) []bench.Case {
	cases = slices.Clone(cases)
	for i := range cases {
		if c := &cases[i]; c.Kind != bench.Cycles {
			c.For = max(c.For, sweepPeriod)
		}
	}
	return cases
}

// countTargets are the upper limits for pawl, with exceptions by backend.
var countTargets = []struct {
	name, field, what string
	limit             float64
	except            map[string]float64
}{
	// The extra tenth allows for background requests, such as a keep-alive. ZooKeeper needs a create, a list and a
	// delete. Redlock needs a vote and a release on each of three members, and now and then a second round.
	{"cycle", "commands_per_cycle", "requests per uncontended cycle", 2.1,
		map[string]float64{"zk": 3.1, "redlock": 3 * 2.3}},
	{"hot", "commands_per_cycle", "requests per cycle on a hot name", 0.1, nil},
	// MySQL has no notifications, so a waiting process polls ten times a second, with one statement for all its
	// waiters; on PostgreSQL it polls once. Heartbeats, renewals and cleanups bring that to 13 and 4 a second.
	{"idle", "commands_per_s", "requests per second with 200 waiters", 5,
		map[string]float64{"mariadb": 15, "mysql-8.4": 15, "redlock": 3 * 5}},
	// Redlock has seven for each of its three members, however many waiters there are: three for the subscription, and
	// rueidis's two for each of two connections. That is 0.105.
	{"idle", "goroutines_per_item", "goroutines per waiter", 0.05, map[string]float64{"redlock": 0.11}},
	// Leases that were acquired slowly fall into all five renewal ticks of a second, and a tick takes several requests
	// on MySQL and etcd. Renewed one by one, they would take at least 500.
	{"held", "commands_per_s", "requests per second to renew 1,000 leases of 6 s", 20,
		map[string]float64{"redlock": 3 * 20, "mariadb": 35, "mysql-8.4": 35, "etcd": 35}},
	// Redlock has up to five for each member, and the MySQL driver one for each connection in the pool, however many
	// leases there are.
	{"held", "goroutines_per_item", "goroutines per lease", 0.01,
		map[string]float64{"redlock": 0.02, "mariadb": 0.025, "mysql-8.4": 0.025}},
}

// checkCounts counts requests and goroutines on all backends, and fails if a count is above its target. These
// counts hardly depend on time, so each is measured once.
func checkCounts(ctx context.Context, p *bench.Plan, kinds []string, say func(string)) ([]bench.Result, error) {
	s := &testkit.Standalone{}
	defer s.Close()
	backends, err := launch(s, kinds, setup{durable: true, quorum: 3, maxTTL: shortTTL}, say)
	if err != nil {
		return nil, err
	}
	found := make([][]bench.Result, len(backends))
	errs := make([]error, len(backends))
	running := make(chan struct{}, 3)
	var wg sync.WaitGroup
	for i, b := range backends {
		wg.Go(func() {
			b.awaitReady(ctx, say)
			running <- struct{}{}
			defer func() { <-running }()
			q := *p
			q.Cases, q.Rounds, q.For = countCases, 1, time.Second
			if b.dsn != "" {
				q.Cases = withSweeps(countCases)
			}
			q.Targets = targets(b, []string{"pawl"})
			found[i], errs[i] = q.Run(ctx)
		})
	}
	wg.Wait()
	var rs []bench.Result
	for _, f := range found {
		rs = append(rs, f...)
	}
	if err := errors.Join(errs...); err != nil {
		return rs, err
	}
	t := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "BACKEND\tCOUNT\tTARGET\tFOUND\t")
	bad := 0
	for _, b := range backends {
		for _, g := range countTargets {
			if b.kind == "mem" && g.name == "idle" {
				continue // No other process can hold the lock.
			}
			limit := g.limit
			if x, ok := g.except[b.kind]; ok {
				limit = x
			}
			r := bench.Find(rs, g.name, b.kind, "pawl")
			x, ok := r.Get(g.field)
			text, mark := "-", ""
			switch {
			case !ok:
				mark = "NOT MEASURED"
				if r != nil && r.Error != "" {
					mark += ": " + r.Error
				}
				bad++
			case x > limit:
				mark = "ABOVE"
				bad++
			}
			if ok {
				text = fmt.Sprintf("%.3f", x)
			}
			fmt.Fprintf(t, "%s\t%s\t%g\t%s\t%s\n", b.kind, g.what, limit, text, mark)
		}
	}
	t.Flush()
	if bad > 0 {
		return rs, fmt.Errorf("%d counts are above their targets or missing", bad)
	}
	return rs, nil
}
