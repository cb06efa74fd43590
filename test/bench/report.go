package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file runs the measurements of docs/reference/benchmarks.md.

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

// pageParts are the loopback measurements of the page. They are sized so that together they take about five minutes.
var pageParts = []struct {
	cases  []string
	rounds int
	length time.Duration
}{
	{[]string{workCase.Name}, pageRounds, 1200 * time.Millisecond},
	{[]string{"uncontended-1000", "hot-1"}, 1, 2 * time.Second},
}

const pageRounds = 3

// slowRoundTrip is the measured round trip above which figures are not comparable: deadlines and the longest time slice
// do not grow with it.
const slowRoundTrip = 30 * time.Millisecond

// A report has the results of one run for the page.
type report struct {
	rounds   int
	near     []nearGroup
	relayed  []*backend // the backends of rows and cells
	rows     []*row
	cells    []*cell
	fleet    []*fleetGroup
	distant  []distantGroup
	trouble  []troubleRow
	types    typeSurvey
	backends []*backend // those of results
	results  []bench.Result
	takeover map[string]float64

	free         []*freeGroup
	freeSettings freeSettings
	confirmed    confirmedResults
	evicting     map[evictingCase]float64
	otherMachine string // this one, if the rest of the page is from another
}

func (r *report) measureAll(ctx context.Context, o *options, plan *bench.Plan) (err error) {
	r.rounds = pageRounds
	if o.quick {
		r.rounds = 1
	} else if r.takeover, err = measureTakeover(ctx); err != nil { // first, because it is built separately and may fail
		return err
	}

	kinds := o.loadKinds()
	r.fleet = fleetGroups(kinds, nil, nil)
	if err := r.measureGroups(ctx, plan.Progress); err != nil { // early, because any error of a call ends the run
		return err
	}
	if err := r.measureFree(ctx, o, plan); err != nil {
		return err
	}
	if err := r.measureNear(ctx, o, plan); err != nil {
		return err
	}

	if !o.quick {
		if err := r.measureTypes(ctx, o, plan); err != nil {
			return err
		}
		if err := r.measureDistant(ctx, o, plan); err != nil {
			return err
		}
		if err := r.measureTrouble(ctx, o, plan); err != nil {
			return err
		}
		if err := r.measureConfirmed(ctx, o, plan); err != nil {
			return err
		}
	}

	return r.measureLocks(ctx, plan, kinds)
}

// measureLocks measures through the relay and on loopback.
func (r *report) measureLocks(ctx context.Context, plan *bench.Plan, kinds []string) error {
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
	return nil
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
	return r.measureCells(ctx, n, nil, nil)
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

// measureLoad measures the cases under load that the flags select.
func (r *report) measureLoad(ctx context.Context, o *options, plan *bench.Plan) error {
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, o.loadKinds(), defaultDelay, plan.Progress)
	if err != nil {
		return err
	}
	scenarios := list(o.cases)
	if slices.Contains(scenarios, "all") {
		scenarios = nil
	}
	return r.measureCells(ctx, n, list(o.clients), scenarios)
}

// measureCells measures the given clients and scenarios, and reports the targets that pawl misses; nil means all.
func (r *report) measureCells(ctx context.Context, n *network, clients, scenarios []string) error {
	r.relayed, r.cells = n.backends, n.cells(clients, scenarios)
	if len(r.cells) == 0 {
		var names []string
		for _, s := range append(scenariosOf("redis", "pawl"), busyNew) {
			names = append(names, s.name)
		}
		return fmt.Errorf("nothing to measure: no such backend, client or case; the cases are %s",
			strings.Join(names, ", "))
	}
	n.say(fmt.Sprintf("running %d cases under load", len(r.cells)))
	if err := n.measureCells(ctx, r.cells, sideBySide); err != nil {
		return err
	}
	for _, c := range r.cells {
		if ms := c.found[figureRTT]; ms > float64(slowRoundTrip.Milliseconds()) && !c.scenario.hasReplicas() {
			n.say(fmt.Sprintf("the machine was busy: %v: a round trip took %.0f ms", c, ms))
		}
	}
	for _, miss := range missesOf(r.cells) {
		n.say("missed: " + miss)
	}
	return nil
}

// measureFleet measures the fleets that the flags select.
func (r *report) measureFleet(ctx context.Context, o *options, plan *bench.Plan) error {
	r.fleet = fleetGroups(o.kinds("all"), list(o.clients), list(o.cases))
	if len(r.fleet) == 0 {
		return emptyFleetError()
	}
	return r.measureGroups(ctx, plan.Progress)
}

func (r *report) measureGroups(ctx context.Context, say func(string)) error {
	for _, g := range r.fleet {
		if err := g.measure(ctx, r.rounds, say); err != nil {
			return fmt.Errorf("%s on %s: %w", g.scenario.name, g.kind, err)
		}
	}
	return nil
}

func emptyFleetError() error {
	var names []string
	for _, s := range fleetScenarios {
		names = append(names, s.name)
	}
	var text strings.Builder
	text.WriteString("nothing to measure: the cases are " + strings.Join(names, ", "))
	for _, kind := range allKinds() {
		if clients := fleetClients[kind]; clients != nil {
			text.WriteString("; the clients of " + kind + " are " + strings.Join(clients, ", "))
		}
	}
	return errors.New(text.String())
}
