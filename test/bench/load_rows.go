package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// withoutContext is the client whose Lock takes no context, so that its callers cannot leave.
const withoutContext = "go-zookeeper Lock"

// A cell is one scenario for one client over one backend.
type cell struct {
	backend  *backend
	client   string
	scenario scenario
	found    figures // nil if the backend has no such lock
	failure  error   // the first of the errors that found counts
	err      error   // why the measurement failed
}

func (c *cell) String() string {
	return fmt.Sprintf("%s, %s, %s", c.backend.kind, c.client, c.scenario.name)
}

// loadClients returns the clients of a backend in the tables of load, without strictClients.
func loadClients(kind string) []string {
	if slices.Contains(loadOnlyKinds, kind) {
		return []string{"pawl"}
	}
	return slices.DeleteFunc(slices.Clone(networkClients[kind]), func(client string) bool {
		return client == transactionClient
	})
}

func scenariosOf(kind, client string) []scenario {
	switch {
	case client == withoutContext:
		return busyScenarios
	case slices.Contains(strictClients, client):
		return []scenario{overloadOne, overloadThree}
	case kind == "redis":
		return slices.Concat(overloadScenarios, replicaScenarios, busyScenarios)
	case kind == "redlock":
		return slices.Concat(overloadScenarios, busyScenarios, []scenario{busyNew})
	}
	return slices.Concat(overloadScenarios, busyScenarios)
}

// cells returns what there is to measure of the given clients and scenarios; nil means all.
func (n *network) cells(clients, scenarios []string) []*cell {
	var cells []*cell
	for _, b := range n.backends {
		for _, client := range slices.Concat(loadClients(b.kind), strictClients) {
			for _, s := range scenariosOf(b.kind, client) {
				if selected(client, clients) && (scenarios == nil || slices.Contains(scenarios, s.name)) {
					cells = append(cells, &cell{backend: b, client: client, scenario: s})
				}
			}
		}
	}
	return cells
}

// sideBySide is how many of pawl's cells run at once. They mostly sleep: each needs about a twentieth of a core.
const sideBySide = 8

// measureCells fills in the cells, at most limit at a time. Clients that poll, or send a request for each caller, keep
// the machine busier, so they run after pawl and half as many at a time. The cells with many processes run last and
// fewer still, since their load would lengthen the round trips of the others.
func (n *network) measureCells(ctx context.Context, cells []*cell, limit int) error {
	var light, heavy, crowded []*cell
	for _, c := range cells {
		switch {
		case c.scenario.processes >= busyTwenty.processes:
			crowded = append(crowded, c)
		case isPawl(c.client):
			light = append(light, c)
		default:
			heavy = append(heavy, c)
		}
	}
	n.measureSideBySide(ctx, light, limit)
	n.measureSideBySide(ctx, heavy, max(limit/2, 1))
	n.measureSideBySide(ctx, crowded, max(limit/3, 1))

	// Many clients connect at once, which can time out on a busy machine. Such a cell has not been measured yet.
	var again []*cell
	for _, c := range cells {
		if c.err != nil && !errors.Is(c.err, errTwoHolders) && ctx.Err() == nil {
			n.say(fmt.Sprintf("starting again: %v: %v", c, c.err))
			again = append(again, c)
		}
	}
	n.measureSideBySide(ctx, again, 2)

	var errs []error
	for _, c := range cells {
		if c.err != nil {
			errs = append(errs, fmt.Errorf("%v: %w", c, c.err))
		}
	}
	return cmp.Or(ctx.Err(), errors.Join(errs...))
}

// measureSideBySide measures at most limit cells at a time, the long ones first.
func (n *network) measureSideBySide(ctx context.Context, cells []*cell, limit int) {
	slices.SortStableFunc(cells, func(a, b *cell) int { return cmp.Compare(b.scenario.length, a.scenario.length) })
	slots := make(chan struct{}, limit)
	var running sync.WaitGroup
	defer running.Wait()
	for _, c := range cells {
		c.backend.awaitReady(ctx, n.say)
		slots <- struct{}{}
		if ctx.Err() != nil {
			return
		}
		running.Go(func() {
			c.err = n.measureCell(ctx, c)
			<-slots
		})
		time.Sleep(200 * time.Millisecond) // so that the clients of two cells do not connect at once
	}
}

func (n *network) measureCell(ctx context.Context, c *cell) error {
	m := meter{openers[c.client], c.backend.urlFor(c.client), n.rtt}
	if c.scenario.hasReplicas() {
		m = meter{openers[c.client], c.backend.directURL, c.scenario.replicaWork()}
	}
	log, err := m.runScenario(ctx, c.scenario)
	if errors.Is(err, errors.ErrUnsupported) && slices.Contains(strictClients, c.client) {
		return nil
	}
	if err != nil {
		return err
	}
	c.found = log.figures()
	c.failure = cmp.Or(log.failures...)
	if !usesPawl(c.client) {
		// Peers have no common error for a lock that is held, and some end a lease with the context of the wait.
		delete(c.found, figureErrors)
		return nil
	}
	if log.hasTwoHolders() {
		return errTwoHolders
	}
	return nil
}
