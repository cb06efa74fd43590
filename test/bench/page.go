package main

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

//go:embed page.md.tmpl
var pageTemplate string

// pageClients are the clients in the loopback tables of the page, by backend.
var pageClients = map[string][]string{
	"redis":     {"pawl", pawlGoRedis, "rueidislock", "bsm/redislock", "redsync"},
	"redlock":   {"pawl", "redsync"},
	"postgres":  {"pawl", "pg_advisory_lock", tableLock},
	"mariadb":   {"pawl", "GET_LOCK", tableLock},
	"mysql-8.4": {"pawl", "GET_LOCK", tableLock},
	"etcd":      {"pawl", "concurrency.Mutex"},
	"zk":        {"pawl", "go-zookeeper Lock"},
}

// pageParts are the loopback measurements of the page. They are sized so that together they take under ten minutes.
var pageParts = []struct {
	cases  []string
	rounds int
	length time.Duration
}{
	{[]string{workCase.Name}, pageRounds, 1200 * time.Millisecond},
	{[]string{"uncontended-1", "uncontended-16", "uncontended-256"}, pageRounds, 700 * time.Millisecond},
	{[]string{"uncontended-1000", "hot-1"}, 1, 2 * time.Second},
}

const pageRounds = 3

// A report has the results of one run for the page.
type report struct {
	rows     []*row
	load     loadReport
	fleet    fleetReport
	backends []*backend
	results  []bench.Result
	takeover map[string]float64
	rounds   int
}

// writePage measures and writes the page to path, or prints it if path is "-". A run that fails writes nothing.
func writePage(ctx context.Context, plan *bench.Plan, kinds []string, path string, quick bool) ([]bench.Result, error) {
	r := &report{rounds: pageRounds}
	if quick {
		r.rounds = 1
	}
	if err := r.measure(ctx, plan, kinds); err != nil {
		return r.results, err
	}
	var err error
	if !quick {
		if r.takeover, err = measureTakeover(ctx); err != nil {
			return r.results, err
		}
	}
	page, err := r.render()
	if err != nil {
		return r.results, err
	}
	if path == "-" {
		_, err = os.Stdout.Write(page)
		return r.results, err
	}
	return r.results, savePage(path, string(page))
}

func (r *report) measure(ctx context.Context, plan *bench.Plan, kinds []string) error {
	// Redlock starts first, so that its members may vote by the time that they are needed.
	early := &testkit.Standalone{}
	defer early.Close()
	var redlock []*backend
	if slices.Contains(kinds, "redlock") {
		var err error
		if redlock, err = launch(early, []string{"redlock"}, setup{quorum: 3}, plan.Progress); err != nil {
			return err
		}
	}
	if err := r.measureNetwork(ctx, kinds, plan.Progress); err != nil {
		return err
	}
	for _, kind := range kinds { // One at a time, so that they do not compete for the machine.
		if pageClients[kind] == nil {
			continue
		}
		s := &testkit.Standalone{}
		started, err := redlock, error(nil)
		if kind != "redlock" {
			started, err = launch(s, []string{kind}, setup{durable: true}, plan.Progress)
		}
		if err == nil {
			err = r.measureLoopback(ctx, *plan, started[0])
		}
		if s.Close(); err != nil {
			return err
		}
	}
	r.fleet = newFleetReport(kinds, nil, nil, r.rounds)
	return r.fleet.measure(ctx, plan.Progress)
}

func (r *report) measureNetwork(ctx context.Context, kinds []string, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, kinds, defaultDelay, say)
	if err != nil {
		return err
	}
	r.rows = n.rows(nil, nil)
	if err := n.measure(ctx, r.rows); err != nil {
		return err
	}
	load, err := n.measureLoad(ctx, nil, nil)
	if err != nil {
		return err
	}
	r.load = *load
	return nil
}

func (r *report) measureLoopback(ctx context.Context, plan bench.Plan, b *backend) error {
	b.awaitReady(ctx, plan.Progress)
	b.version = b.queryVersion()
	r.backends = append(r.backends, b)
	plan.Targets, plan.Warmup = targets(b, pageClients[b.kind]), 200*time.Millisecond
	for _, part := range pageParts {
		plan.Cases, plan.Rounds, plan.For = casesNamed(part.cases), min(part.rounds, r.rounds), part.length
		results, err := plan.Run(ctx)
		r.results = append(r.results, results...)
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *report) render() ([]byte, error) {
	var servers []string
	for _, b := range r.backends {
		if b.kind != "redlock" {
			servers = append(servers, b.title+" "+b.version)
		}
	}
	const rate, mean = "cycles_per_s", "mean_us"
	load, err := r.load.render()
	if err != nil {
		return nil, err
	}
	fleet, err := r.fleet.render()
	if err != nil {
		return nil, err
	}
	var page bytes.Buffer
	err = template.Must(template.New("page").Option("missingkey=error").Parse(pageTemplate)).Execute(&page,
		map[string]any{
			"Machine": describeMachine(), "Delay": milliseconds(defaultDelay),
			"Work": milliseconds(workTime), "WorkLimit": int(time.Second / workTime), "Rounds": r.rounds,
			"Servers": strings.Join(servers, ", "), "Clients": describeClients(),
			"RoundTrips":   r.roundTripTable(),
			"Transactions": r.transactionTable(),
			"Load":         load,
			"Fleet":        fleet,
			"Takeover":     r.takeoverTable(),
			"Contended": r.loopbackTable(column{"cycles/s", workCase.Name, rate},
				column{"p99 of a cycle", workCase.Name, "p99_us"},
				column{"smallest share", workCase.Name, "lowest_share"}),
			"Throughput": r.loopbackTable(column{"1 goroutine", "uncontended-1", rate},
				column{"16 goroutines", "uncontended-16", rate}, column{"256 goroutines", "uncontended-256", rate}),
			"Concurrent": r.loopbackTable(column{"1,000 names: cycles/s", "uncontended-1000", rate},
				column{"mean", "uncontended-1000", mean},
				column{"one name: cycles/s", "hot-1", rate}, column{"mean", "hot-1", mean}),
		})
	return page.Bytes(), err
}

// around returns the parts of a page before heading, which may be missing, and from the heading next on.
func around(page, heading, next string) (before, after string, err error) {
	i := strings.Index(page, next)
	if i < 0 {
		return "", "", fmt.Errorf("there is no heading %q: write the whole page with -peers", strings.TrimSpace(next))
	}
	before, _, _ = strings.Cut(page[:i], heading)
	return before, page[i:], nil
}

func milliseconds(d time.Duration) string { return fmt.Sprint(d.Milliseconds(), " ms") }
