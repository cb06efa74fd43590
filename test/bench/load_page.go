package main

import (
	"context"
	_ "embed"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

//go:embed load.md.tmpl
var loadTemplate string

// The sections on load begin with the first of these headings, and end before the second.
const (
	loadHeading      = "## Overload\n"
	afterLoadHeading = "## One contended name, with work\n"
)

// slowRoundTrip is the measured round trip above which figures are not comparable: deadlines and the longest time slice
// do not grow with it.
const slowRoundTrip = 30 * time.Millisecond

// A loadReport has the results for the sections of the page on load.
type loadReport struct {
	backends []*backend
	cells    []*cell
}

// measureLoad measures the given clients and scenarios, and reports the targets that pawl misses; nil means all.
func (n *network) measureLoad(ctx context.Context, clients, scenarios []string) (*loadReport, error) {
	r := &loadReport{backends: n.backends, cells: n.cells(clients, scenarios)}
	if len(r.cells) == 0 {
		var names []string
		for _, s := range scenariosOf("redis", "pawl") {
			names = append(names, s.name)
		}
		return nil, fmt.Errorf("nothing to measure: no such backend, client or case; the cases are %s",
			strings.Join(names, ", "))
	}
	n.say(fmt.Sprintf("running %d cases under load", len(r.cells)))
	if err := n.measureCells(ctx, r.cells, sideBySide); err != nil {
		return nil, err
	}
	for _, c := range r.cells {
		if ms := c.found[figureRTT]; ms > float64(slowRoundTrip.Milliseconds()) && !c.scenario.hasReplicas() {
			n.say(fmt.Sprintf("the machine was busy: %v: a round trip took %.0f ms", c, ms))
		}
	}
	for _, miss := range missesOf(r.cells) {
		n.say("missed: " + miss)
	}
	return r, nil
}

// writeLoad measures what the flags select, and replaces the sections on load in the page that -load names.
func (o *options) writeLoad(ctx context.Context, say func(string)) error {
	var before, after string
	if o.load != "-" {
		page, err := os.ReadFile(o.load)
		if err != nil {
			return err
		}
		before, after, err = aroundLoad(string(page))
		if err != nil {
			return fmt.Errorf("%s: %w", o.load, err)
		}
	}
	s := &testkit.Standalone{}
	defer s.Close()
	n, err := startNetwork(s, o.loadKinds(), defaultDelay, say)
	if err != nil {
		return err
	}
	scenarios := list(o.cases)
	if slices.Contains(scenarios, "all") {
		scenarios = nil
	}
	r, err := n.measureLoad(ctx, list(o.clients), scenarios)
	if err != nil {
		return err
	}
	sections, err := r.render()
	if err != nil {
		return err
	}
	if o.load == "-" {
		_, err = fmt.Print(sections)
		return err
	}
	return savePage(o.load, before+sections+after)
}

// aroundLoad returns the parts of a page before and after the sections on load, or the place where they belong.
func aroundLoad(page string) (before, after string, err error) {
	return around(page, loadHeading, afterLoadHeading)
}

func (r *loadReport) render() (string, error) {
	var text strings.Builder
	err := template.Must(template.New("load").Option("missingkey=error").Parse(loadTemplate)).Execute(&text,
		map[string]any{
			"Machine": describeMachine(), "Delay": milliseconds(defaultDelay), "RoundTrip": r.medianRoundTrip(),
			"Limit": roundTripsPerSecond, "Rate": arrivalRate, "Goroutines": busyGoroutines,
			"Overload": r.overloadTable(), "Strict": r.strictTable(), "Busy": r.busyTable(),
			"ReplicaRate": replicaRate, "ReplicaWork": milliseconds(replicaWork), "Replicas": r.replicaTable(),
		})
	return text.String(), err
}

func (r *loadReport) medianRoundTrip() string {
	var times []time.Duration
	for _, c := range r.cells {
		if ms, ok := c.found[figureRTT]; ok && !c.scenario.hasReplicas() {
			times = append(times, time.Duration(ms*float64(time.Millisecond)))
		}
	}
	if len(times) == 0 {
		return "–"
	}
	return milliseconds(median(times).Round(time.Millisecond))
}

// A loadColumn shows one figure, summed over its scenarios.
type loadColumn struct {
	header, figure string
	scenarios      []scenario
}

func columnOf(header, figure string, scenarios ...scenario) loadColumn {
	return loadColumn{header, figure, scenarios}
}

func (r *loadReport) overloadTable() string {
	return r.table(loadClients,
		columnOf("one process", figureServed, overloadOne),
		columnOf("three", figureServed, overloadThree),
		columnOf("three, work within the deadline", figureServed, overloadWork),
		columnOf("three, wait cancelled", figureServed, overloadWait),
		columnOf("three, cancelled", figureServed, overloadCancelled),
		columnOf("other errors", figureErrors, overloadScenarios...))
}

func (r *loadReport) replicaTable() string {
	var columns []loadColumn
	for _, s := range replicaScenarios {
		columns = append(columns, columnOf(fmt.Sprint(s.processes, " replicas"), figureUse, s))
	}
	return r.table(loadClients, columns...)
}

func (r *loadReport) strictTable() string {
	return r.table(func(string) []string { return strictClients },
		columnOf("one process", figureServed, overloadOne),
		columnOf("three", figureServed, overloadThree),
		columnOf("other errors", figureErrors, overloadScenarios...))
}

func (r *loadReport) busyTable() string {
	return r.table(loadClients,
		columnOf("use", figureUse, busyFour),
		columnOf("p99 wait", figureP99, busyFour),
		columnOf("least share", figureShare, busyFour),
		columnOf("20 processes: use", figureUse, busyTwenty),
		columnOf("longest wait", figureLongest, busyTwenty),
		columnOf("single caller: longest wait", figureFirst, busySingle))
}

// table returns a table with a row for each client that has a figure in one of the columns.
func (r *loadReport) table(clientsOf func(kind string) []string, columns ...loadColumn) string {
	headers := []string{"backend", "client"}
	for _, c := range columns {
		headers = append(headers, c.header)
	}
	t := newTable(headers...)
	for _, b := range r.backends {
		var clients []string
		var figures [][]figure
		for _, client := range clientsOf(b.kind) {
			var line []figure
			for _, c := range columns {
				line = append(line, r.figure(b, client, c))
			}
			if slices.ContainsFunc(line, func(f figure) bool { return f != noFigure }) {
				clients = append(clients, client)
				figures = append(figures, line)
			}
		}
		t.addGroup(b.title, clients, figures)
	}
	return t.String()
}

var noFigure = figure{text: "–"}

func (r *loadReport) figure(b *backend, client string, column loadColumn) figure {
	var sum float64
	measured := false
	for _, c := range r.cells {
		x, ok := c.found[column.figure]
		if ok && c.backend == b && c.client == client && slices.Contains(column.scenarios, c.scenario) {
			sum += x
			measured = true
		}
	}
	if !measured {
		return noFigure
	}
	f := figure{text: formatFigure(column.figure, sum), score: -sum}
	if slices.Contains(higherIsBetter, column.figure) {
		f.score = sum
	}
	// A row without a peer is compared with nothing.
	compared := !slices.Contains(strictClients, client) && len(r.clientsOf(b)) > 1
	f.ranked = compared && column.figure != figureErrors && !math.IsInf(sum, 1)
	return f
}

// clientsOf returns those of the backend's loadClients that were measured.
func (r *loadReport) clientsOf(b *backend) []string {
	return slices.DeleteFunc(loadClients(b.kind), func(client string) bool {
		return !slices.ContainsFunc(r.cells, func(c *cell) bool { return c.backend == b && c.client == client })
	})
}
