package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/template"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

//go:embed fleet.md.tmpl
var fleetTemplate string

// The section on fleets begins with the first of these headings, and ends before the second.
const (
	fleetHeading      = "## Many replicas on one server\n"
	afterFleetHeading = "## Throughput on loopback\n"
)

// fleetClients are the clients that are measured as a fleet, by backend.
var fleetClients = map[string][]string{
	"redis":    {pawlGoRedis, "bsm/redislock", "redsync", "rueidislock"},
	"postgres": {pawlPgx, "pg_advisory_lock"},
}

// A fleetGroup compares the clients of one backend in one scenario.
type fleetGroup struct {
	kind     string
	scenario fleetScenario
	clients  []string
	found    []figures // of each client
}

// A fleetReport has the results for the section of the page on fleets.
type fleetReport struct {
	rounds int
	groups []*fleetGroup
}

// newFleetReport selects what to measure. No clients or scenarios means all.
func newFleetReport(kinds, clients, scenarios []string, rounds int) fleetReport {
	r := fleetReport{rounds: rounds}
	for _, kind := range kinds {
		wanted := slices.DeleteFunc(slices.Clone(fleetClients[kind]), func(c string) bool { return !selected(c, clients) })
		for _, s := range fleetScenarios {
			if len(wanted) > 0 && (selected(s.name, scenarios) || slices.Contains(scenarios, "all")) {
				r.groups = append(r.groups, &fleetGroup{kind: kind, scenario: s, clients: wanted})
			}
		}
	}
	return r
}

func (r fleetReport) measure(ctx context.Context, say func(string)) error {
	for _, g := range r.groups {
		if err := g.measure(ctx, r.rounds, say); err != nil {
			return fmt.Errorf("%s on %s: %w", g.scenario.name, g.kind, err)
		}
	}
	return nil
}

// measure runs interleaved rounds of the clients on a new server, and keeps their medians.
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
	runs := make([][]figures, len(g.clients))
	for range rounds {
		for i, client := range g.clients {
			found, err := g.scenario.run(ctx, openers[client], b.urlFor(client), usage)
			if err != nil {
				return fmt.Errorf("%s: %w", client, err)
			}
			runs[i] = append(runs[i], found)
		}
	}
	for _, run := range runs {
		g.found = append(g.found, medians(run))
	}
	return nil
}

// writeFleet measures what the flags select, and replaces the section on fleets in the page that -fleet names.
func (o *options) writeFleet(ctx context.Context, say func(string)) error {
	var before, after string
	if o.fleet != "-" {
		page, err := os.ReadFile(o.fleet)
		if err != nil {
			return err
		}
		before, after, err = around(string(page), fleetHeading, afterFleetHeading)
		if err != nil {
			return fmt.Errorf("%s: %w", o.fleet, err)
		}
	}
	r := newFleetReport(o.kinds("all"), list(o.clients), list(o.cases), o.rounds)
	if len(r.groups) == 0 {
		return emptyFleetError()
	}
	if err := r.measure(ctx, say); err != nil {
		return err
	}
	section, err := r.render()
	if err != nil {
		return err
	}
	if o.fleet == "-" {
		_, err = fmt.Print(section)
		return err
	}
	return os.WriteFile(o.fleet, []byte(before+section+after), 0o644)
}

func emptyFleetError() error {
	var names []string
	for _, s := range fleetScenarios {
		names = append(names, s.name)
	}
	text := "nothing to measure: the cases are " + strings.Join(names, ", ")
	for _, kind := range allKinds() {
		if clients := fleetClients[kind]; clients != nil {
			text += "; the clients of " + kind + " are " + strings.Join(clients, ", ")
		}
	}
	return errors.New(text)
}

func (r fleetReport) render() (string, error) {
	var text strings.Builder
	err := template.Must(template.New("fleet").Option("missingkey=error").Parse(fleetTemplate)).Execute(&text,
		map[string]any{
			"Machine": describeMachine(), "Rounds": r.rounds, "Round": fleetRound.Seconds(),
			"Work": milliseconds(fleetWork), "Pause": milliseconds(fleetPause), "Connections": fleetConnections,
			"Redis": r.table("redis", fleetScripts), "Postgres": r.table("postgres", fleetWrites),
		})
	return text.String(), err
}

// table returns the table of one backend, or "" if that was not measured. own is the figure that only it has.
func (r fleetReport) table(kind, own string) string {
	if !slices.ContainsFunc(r.groups, func(g *fleetGroup) bool { return g.kind == kind }) {
		return ""
	}
	t := newTable("case", "client", "leases/s", fleetP99, fleetServerTime, fleetCommands, own)
	for _, g := range r.groups {
		if g.kind != kind {
			continue
		}
		lines := make([][]figure, len(g.found))
		for i, found := range g.found {
			for _, name := range []string{fleetLeases, fleetP99, fleetServerTime, fleetCommands, own} {
				lines[i] = append(lines[i], fleetFigure(found, name))
			}
		}
		t.addGroup(fmt.Sprintf("%s, %d × %d", g.scenario.name, g.scenario.clients, g.scenario.callers), g.clients, lines)
	}
	return t.String()
}

func fleetFigure(found figures, name string) figure {
	x, ok := found[name]
	if !ok {
		return noFigure
	}
	switch name {
	case fleetLeases:
		return figure{bench.Number(&x, 0), x, true}
	case fleetP99:
		return figure{bench.Micros(&x), -x, true}
	case fleetServerTime:
		return figure{bench.Number(&x, 1) + " µs", -x, true}
	case fleetCommands:
		return figure{bench.Number(&x, 1), -x, true}
	}
	return figure{text: bench.Number(&x, 2)}
}
