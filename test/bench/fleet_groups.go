package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// fleetClients are the clients that are measured as a fleet, by backend.
var fleetClients = map[string][]string{
	"redis":    {pawlGoRedis, "bsm/redislock", "redsync", "rueidislock"},
	"postgres": {pawlPgx, "pg_advisory_lock", floorLock, notifyingFloor},
	"mariadb":  {"pawl", "GET_LOCK", floorLock},
}

// A fleetGroup compares the clients of one backend in one scenario.
type fleetGroup struct {
	kind     string
	scenario fleetScenario
	clients  []string
	found    []figures // of each client

	poolerVersion string // if one of the clients is pawlPooled
}

// clientsOn returns the clients that the scenario compares on a backend, in a new slice.
func (s fleetScenario) clientsOn(kind string) []string {
	if s.name == poolerScenario.name {
		if kind != "postgres" {
			return nil
		}
		return []string{pawlPgx, pawlPooled}
	}
	return slices.DeleteFunc(slices.Clone(fleetClients[kind]), func(c string) bool {
		return c == notifyingFloor && s.name != "queue"
	})
}

// fleetGroups selects what to measure. No clients or scenarios means all.
func fleetGroups(kinds, clients, scenarios []string) (groups []*fleetGroup) {
	for _, kind := range kinds {
		for _, s := range fleetScenarios {
			wanted := slices.DeleteFunc(s.clientsOn(kind), func(c string) bool { return !selected(c, clients) })
			if len(wanted) > 0 && (selected(s.name, scenarios) || slices.Contains(scenarios, "all")) {
				groups = append(groups, &fleetGroup{kind: kind, scenario: s, clients: wanted})
			}
		}
	}
	return groups
}

// measure runs the clients one after the other on a new server.
func (g *fleetGroup) measure(ctx context.Context, rounds int, say func(string)) error {
	s := &testkit.Standalone{}
	defer s.Close()
	started, err := launch(s, []string{g.kind}, setup{durable: true}, func(text string) {
		say(g.scenario.name + ": " + text)
	})
	if err != nil {
		return err
	}
	b := started[0]
	if slices.Contains(g.clients, pawlPooled) {
		g.poolerVersion, err = b.startPooler(ctx, s)
		if err != nil {
			return err
		}
	}
	usage, counters, err := b.openUsage()
	if err != nil {
		return err
	}
	defer counters.Close()
	for _, client := range g.clients {
		found, err := g.scenario.run(ctx, openers[client], b.urlFor(client), usage, rounds)
		if err != nil {
			return fmt.Errorf("%s: %w", client, err)
		}
		g.found = append(g.found, found)
	}
	return nil
}
