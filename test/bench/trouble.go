package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/loadtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file counts what each client sends to a backend that is in trouble as a whole.

// troubleClients are the clients of the table, by backend.
var troubleClients = map[string][]string{
	"redis":    {"pawl", pawlGoRedis, "redsync"},
	"postgres": {"pawl", "pg_advisory_lock"},
	"mariadb":  {"pawl", "GET_LOCK"},
	"etcd":     {"pawl", "concurrency.Mutex"},
	"zk":       {"pawl", "go-zookeeper Lock"},
}

var troubleFaults = []loadtest.Fault{loadtest.Slow, loadtest.Stall, loadtest.Disconnect}

// troubleCase gives the peers that need a connection for each caller as many as pawl's own pool has.
var troubleCase = bench.Case{Kind: bench.Held, Own: true, Goroutines: 20}

// A troubleRow has the results of one client.
type troubleRow struct {
	backend *backend
	client  string
	results map[loadtest.Fault]loadtest.Result
}

// measureTrouble runs all clients side by side, one fault after another.
func (r *report) measureTrouble(ctx context.Context, o *options, plan *bench.Plan) error {
	s := &testkit.Standalone{}
	defer s.Close()
	var kinds []string
	for _, kind := range o.kinds("all") {
		if troubleClients[kind] != nil {
			kinds = append(kinds, kind)
		}
	}
	backends, err := launch(s, kinds, setup{}, plan.Progress)
	if err != nil {
		return err
	}
	for _, b := range backends {
		for _, client := range troubleClients[b.kind] {
			r.trouble = append(r.trouble, troubleRow{b, client, map[loadtest.Fault]loadtest.Result{}})
		}
	}
	for _, f := range troubleFaults {
		plan.Progress("counting under the fault: " + string(f))
		errs := make([]error, len(r.trouble))
		var runs sync.WaitGroup
		for i, row := range r.trouble {
			runs.Go(func() { errs[i] = row.measure(ctx, f) })
		}
		runs.Wait()
		if err := errors.Join(errors.Join(errs...), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (row troubleRow) measure(ctx context.Context, f loadtest.Fault) error {
	s := &testkit.Standalone{}
	defer s.Close()
	return s.Try(func() {
		var model loadtest.Model
		var relays loadtest.Relays
		server := row.backend.hosts[0]
		addrs := []string{relays.Add(s, server, &model)}
		if row.backend.kind == "etcd" { // A client hedges only if it has several endpoints.
			addrs = append(addrs, relays.Add(s, server, &model), relays.Add(s, server, &model))
		}
		url := strings.Replace(row.backend.urlFor(row.client), server, strings.Join(addrs, ","), 1)
		open := func() loadtest.Client {
			session, err := openers[row.client](ctx, url, troubleCase)
			if err != nil {
				s.Fatalf("%s on %s: %v", row.client, row.backend.kind, err)
			}
			s.Cleanup(func() { session.Close() })
			return loadtest.Client{Cycle: cycleOf(session)}
		}
		b := loadtest.Backend{Open: open, Disconnect: relays.Disconnect}
		row.results[f] = loadtest.Measure(&model, b, f, loadtest.RealPeriod)
	})
}

func cycleOf(session *bench.Session) func(context.Context, string) error {
	return func(ctx context.Context, name string) error {
		lease, err := session.Lock(ctx, name)
		if err != nil {
			return err
		}
		return lease.Unlock()
	}
}

// troubleTable has the last period of each fault.
func (r *report) troubleTable() string {
	t := newTable("backend", "client", "healthy", "slow", "served while slow", "stalled", "connections closed")
	counts := func(l loadtest.Load) string { return fmt.Sprintf("%.1f / %.1f", l.Requests, l.Connections) }
	for _, row := range r.trouble {
		during := func(f loadtest.Fault) loadtest.Load { return row.results[f].During[2] }
		title := ""
		if row.client == "pawl" {
			title = row.backend.title
		}
		slow := during(loadtest.Slow)
		t.add(title, row.client, counts(row.results[loadtest.Slow].Before), counts(slow),
			fmt.Sprintf("%.0f %%", 100*min(slow.Served, 1)), counts(during(loadtest.Stall)), counts(during(loadtest.Disconnect)))
	}
	return t.String()
}
