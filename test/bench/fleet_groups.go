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
}

// fleetGroups selects what to measure. No clients or scenarios means all.
func fleetGroups(kinds, clients, scenarios []string) (groups []*fleetGroup) {
	for _, kind := range kinds {
		for _, s := range fleetScenarios {
			wanted := slices.DeleteFunc(slices.Clone(fleetClients[kind]), func(c string) bool {
				return !selected(c, clients) || (c == notifyingFloor && s.name != "queue")
			})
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
