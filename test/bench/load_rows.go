package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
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

func scenariosOf(client string) []scenario {
	switch {
	case client == withoutContext:
		return busyScenarios
	case slices.Contains(strictClients, client):
		return []scenario{overloadOne, overloadThree}
	}
	return slices.Concat(overloadScenarios, busyScenarios)
}

// cells returns what there is to measure of the given clients and scenarios; nil means all.
func (n *network) cells(clients, scenarios []string) []*cell {
	var cells []*cell
	for _, b := range n.backends {
		for _, client := range slices.Concat(loadClients(b.kind), strictClients) {
			for _, s := range scenariosOf(client) {
				if selected(client, clients) && (scenarios == nil || slices.Contains(scenarios, s.name)) {
					cells = append(cells, &cell{backend: b, client: client, scenario: s})
				}
			}
		}
	}
	return cells
}

// measureCells fills in the cells. pawl's mostly sleep, so many run at once. Clients that send a request for each
// caller, or poll, keep the machine busier, so they run afterwards and fewer at a time.
func (n *network) measureCells(ctx context.Context, cells []*cell) error {
	var light, heavy []*cell
	for _, c := range cells {
		if isPawl(c.client) {
			light = append(light, c)
		} else {
			heavy = append(heavy, c)
		}
	}
	if err := n.measureSideBySide(ctx, light, 16); err != nil {
		return err
	}
	return n.measureSideBySide(ctx, heavy, 6)
}

// measureSideBySide measures at most limit cells at a time, the long ones first.
func (n *network) measureSideBySide(ctx context.Context, cells []*cell, limit int) error {
	slices.SortStableFunc(cells, func(a, b *cell) int { return cmp.Compare(b.scenario.length, a.scenario.length) })
	slots := make(chan struct{}, limit)
	errs := make([]error, len(cells))
	var running sync.WaitGroup
	for i, c := range cells {
		c.backend.awaitReady(ctx, n.say)
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if err := n.measureCell(ctx, c); err != nil {
				errs[i] = fmt.Errorf("%v: %w", c, err)
			}
		})
	}
	running.Wait()
	return cmp.Or(ctx.Err(), errors.Join(errs...))
}

func (n *network) measureCell(ctx context.Context, c *cell) error {
	m := meter{openers[c.client], c.backend.urlFor(c.client), n.rtt}
	log, err := m.runScenario(ctx, c.scenario)
	if errors.Is(err, errors.ErrUnsupported) && slices.Contains(strictClients, c.client) {
		return nil
	}
	if err != nil && ctx.Err() == nil { // Many clients connect at once, which can time out on a busy machine.
		n.say(fmt.Sprintf("starting again: %v: %v", c, err))
		log, err = m.runScenario(ctx, c.scenario)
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
