package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// A fleetTarget limits the statements that a call of pawl and its release cost a SQL server in a scenario.
type fleetTarget struct {
	kind, client, scenario string
	statements             float64
}

var fleetTargets = []fleetTarget{
	{"postgres", pawlPgx, "queue", 4.5},
	{"postgres", pawlPgx, "thin-storm", 1.5},
	{"postgres", pawlPgx, "orders", 2.1}, // The extra tenth allows for cleanups.
	{"mariadb", "pawl", "queue", 18},
	{"mariadb", "pawl", "thin-storm", 2.1},
}

// judge returns how the figures miss the target, or "" if they meet it.
func (t fleetTarget) judge(found figures) string {
	statements, measured := found[fleetCommands]
	switch {
	case !measured:
		return "NOT MEASURED"
	case statements > t.statements:
		return "ABOVE"
	}
	return ""
}

// checkFleets measures the targets of some backends, and fails if one is missed.
func checkFleets(ctx context.Context, out io.Writer, kinds []string, say func(string)) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	misses := 0
	for _, t := range fleetTargets {
		if !slices.Contains(kinds, t.kind) {
			continue
		}
		g := fleetGroups([]string{t.kind}, []string{t.client}, []string{t.scenario})[0]
		if err := g.measure(ctx, measurements, say); err != nil {
			return fmt.Errorf("%s on %s: %w", t.scenario, t.kind, err)
		}
		verdict := t.judge(g.found[0])
		if verdict != "" {
			misses++
		}
		fmt.Fprintf(table, "%s\tstatements per call in the fleet %q\t%g\t%.2f\t%s\n", t.kind, t.scenario, t.statements,
			g.found[0][fleetCommands], verdict)
	}
	if misses > 0 {
		return fmt.Errorf("%d counts of statements are above their targets or missing", misses)
	}
	return nil
}
