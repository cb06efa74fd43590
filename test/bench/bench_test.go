package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/benchmarks/internal/relay"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// brokenClient passes the connection check and then fails.
const brokenClient = "broken"

// TestMain lets the test binary run as a worker process or a relay.
func TestMain(m *testing.M) {
	relay.ServeIfChild()
	openers[brokenClient] = func(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
		if c.Name == "reach" {
			return openPolling(ctx, url, c)
		}
		return nil, errors.New("it is broken")
	}
	if slices.Contains(os.Args, "-"+workerFlag) {
		bench.Worker(os.Stdin, os.Stdout, openers)
		return
	}
	os.Exit(m.Run())
}

func mustLaunch(t *testing.T, s *testkit.Standalone, kinds ...string) []*backend {
	t.Helper()
	backends, err := launch(s, kinds, setup{}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	return backends
}

func testPlan(t *testing.T) *bench.Plan {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return &bench.Plan{Openers: openers, Rounds: 1, For: 200 * time.Millisecond, Warmup: 50 * time.Millisecond,
		Timeout: 30 * time.Second, Worker: []string{self, "-" + workerFlag}, Note: func(text string) { t.Log(text) }}
}

// TestClientsExclude checks that every measured client is a lock, across sessions and within one.
func TestClientsExclude(t *testing.T) {
	s := &testkit.Standalone{}
	t.Cleanup(s.Close) // when the parallel tests have ended
	for _, st := range mustLaunch(t, s, "redis", "etcd", "zk", "mariadb", "postgres", "file") {
		for _, target := range targets(st, nil) {
			if target.Client == rawSocket {
				continue
			}
			t.Run(st.kind+"/"+target.Client, func(t *testing.T) {
				t.Parallel()
				ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
				defer stop()
				c := bench.Case{Kind: bench.Handover, Goroutines: 4, Processes: 1}
				a, err := openers[target.Client](ctx, target.URL, c)
				if err != nil {
					t.Fatal(err)
				}
				b, err := openers[target.Client](ctx, target.URL, c)
				if err != nil {
					t.Fatal(err)
				}
				defer b.Close()
				defer a.Close()
				key := "exclude:" + target.Client
				held, err := a.Lock(ctx, key)
				if err != nil {
					t.Fatal(err)
				}
				got := make(chan error, 2)
				for _, s := range []*bench.Session{a, b} {
					go func() {
						u, err := s.Lock(ctx, key)
						got <- err
						if err == nil {
							u.Unlock()
						}
					}()
				}
				select {
				case err := <-got:
					if err != nil {
						t.Fatal(err)
					}
					t.Fatalf("VIOLATION: a held lock was granted to another client")
				case <-time.After(300 * time.Millisecond):
				}
				if err := held.Unlock(); err != nil {
					t.Fatal(err)
				}
				for range 2 {
					if err := <-got; err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

// TestFailuresAreShown checks that a failing client and a missing server are reported, and do not stop the others.
func TestFailuresAreShown(t *testing.T) {
	s := &testkit.Standalone{}
	defer s.Close()
	p := testPlan(t)
	st := mustLaunch(t, s, "redis")
	p.Targets = targets(st[0], []string{"pawl", "SET NX PX, every 10 ms"})
	nobody := p.Targets[1]
	unused, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	nobody.URL, nobody.Count, nobody.Backend = "redis://"+unused, []string{"redis://" + unused}, "nobody"
	broken := p.Targets[1]
	broken.Client, broken.Backend = brokenClient, "redis"
	p.Targets = append(p.Targets, nobody, broken)
	for _, c := range bench.Cases() {
		if c.Name == "hot-4" || c.Name == "linger" {
			p.Cases = append(p.Cases, c)
		}
	}
	rs, err := p.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, client := range []string{"pawl", "SET NX PX, every 10 ms"} {
		if r := bench.Find(rs, "hot-4", "redis", client); r == nil || r.Rounds != 1 || r.Error != "" ||
			*r.CyclesPerS <= 0 {
			t.Errorf("%s: %+v", client, r)
		}
	}
	if r := bench.Find(rs, "hot-4", "nobody", nobody.Client); r == nil || r.Error == "" || r.Rounds != 0 {
		t.Errorf("a server that is not there: %+v", r)
	}
	if r := bench.Find(rs, "hot-4", "redis", brokenClient); r == nil || !strings.Contains(r.Error, "broken") ||
		r.Rounds != 0 {
		t.Errorf("a client that fails: %+v", r)
	}
	pawl := bench.Find(rs, "hot-4", "redis", "pawl")
	if *pawl.CommandsPerCycle > 0.5 || *pawl.Jain <= 0 || *pawl.Jain > 1 {
		t.Errorf("pawl on a hot key: %.3f commands a cycle, Jain %.3f", *pawl.CommandsPerCycle, *pawl.Jain)
	}
	if r := bench.Find(rs, "linger", "redis", "SET NX PX, every 10 ms"); r != nil {
		t.Errorf("a case that is not for a client: %+v", r)
	}
}

// TestProfiles checks that a client gets its profiles, even with a slash in its name.
func TestProfiles(t *testing.T) {
	s := &testkit.Standalone{}
	defer s.Close()
	p := testPlan(t)
	p.Profile = t.TempDir()
	p.Note = func(text string) { t.Error(text) }
	st := mustLaunch(t, s, "redis")
	p.Targets = targets(st[0], []string{"bsm/redislock"})
	p.Cases = []bench.Case{{Name: "cycle", Kind: bench.Cycles, Goroutines: 1, Processes: 1, Own: true}}
	if _, err := p.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"cpu", "allocs", "block", "mutex"} {
		if i, err := os.Stat(filepath.Join(p.Profile, "cycle.redis.bsm-redislock."+kind)); err != nil || i.Size() == 0 {
			t.Errorf("no profile %s: %v", kind, err)
		}
	}
}

// TestPageShowsLossesAndFailures checks that the page ranks a peer above pawl where it is, and has no number for a
// client that failed or finished nothing.
func TestPageShowsLossesAndFailures(t *testing.T) {
	r := &report{backends: []*backend{{kind: "redis", title: "Redis"}}}
	for client, rate := range map[string]float64{"pawl": 100, "rueidislock": 200, "redsync": 0} {
		r.results = append(r.results,
			bench.Result{Case: "hot-1", Backend: "redis", Client: client, Rounds: 1, CyclesPerS: &rate})
	}
	r.results = append(r.results, bench.Result{Case: "hot-1", Backend: "redis", Client: "bsm/redislock", Error: "EOF"})
	page, err := r.render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| pawl | – | – | 100 |", "| rueidislock | – | – | **200** |",
		"| redsync | – | – | none finished | – |", "| bsm/redislock | – | – | failed |"} {
		if !strings.Contains(page, want) {
			t.Errorf("no row with %q in:\n%s", want, page)
		}
	}
}

func TestPageHasOneMachine(t *testing.T) {
	page, err := new(report).render(wholePage)
	if n := strings.Count(page, describeMachine()); err != nil || n != 1 {
		t.Errorf("the page names its machine %d times: %v", n, err)
	}
	section := nearPart
	section.measure = func(*report, context.Context, *options, *bench.Plan) error { return nil }
	path := filepath.Join(t.TempDir(), "page.md")
	for machine, wantRefusal := range map[string]bool{describeMachine(): false, "another machine": true} {
		if err := savePage(path, strings.ReplaceAll(page, describeMachine(), machine)); err != nil {
			t.Fatal(err)
		}
		_, err := new(options).write(t.Context(), section, path, nil)
		if refused := err != nil; refused != wantRefusal {
			t.Errorf("replacing a section in the page of %s: %v", machine, err)
		}
	}
}

// TestMeterCountsRoundTrips checks the meter with a lock that is known to need two round trips. A busy machine can
// only add time, so there is no upper bound.
func TestMeterCountsRoundTrips(t *testing.T) {
	t.Parallel()
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, []string{"redis"}, defaultDelay, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	rows := n.rows([]string{"bsm/redislock"}, []string{caseCycle, caseConcurrent})
	if err := n.measure(t.Context(), rows); err != nil {
		t.Fatal(err)
	}
	if found := rows[0].found; len(found) != 2 || found[caseCycle] < 2 || found[caseConcurrent] < 2 {
		t.Errorf("got %v, want at least 2 round trips in each of two cases", found)
	}
}
