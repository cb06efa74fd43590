package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// A table is a Markdown table under construction.
type table struct {
	strings.Builder
	columns int
}

func newTable(headers ...string) *table {
	t := &table{columns: len(headers)}
	t.add(headers...)
	t.WriteString(strings.Repeat("|---", len(headers)) + "|\n")
	return t
}

func (t *table) add(cells ...string) { fmt.Fprintf(t, "| %s |\n", strings.Join(cells, " | ")) }

// A figure is one cell of a comparison.
type figure struct {
	text   string
	score  float64 // higher is better
	ranked bool    // false: there is no number
}

var noFigure = figure{text: "–"}

// addGroup adds a row for each client that has a figure, with the best figure of each column in bold. The columns of
// figures follow those of the title and the client, and count from 0.
func (t *table) addGroup(title string, clients []string, figureOf func(client string, column int) figure) {
	for _, client := range clients {
		cells := []string{title, client}
		measured := false
		for i := range t.columns - len(cells) {
			f := figureOf(client, i)
			measured = measured || f != noFigure
			beaten := slices.ContainsFunc(clients, func(rival string) bool { return figureOf(rival, i).beats(f) })
			if f.ranked && !beaten {
				f.text = "**" + f.text + "**"
			}
			cells = append(cells, f.text)
		}
		if measured {
			t.add(cells...)
			title = ""
		}
	}
}

func (f figure) beats(other figure) bool {
	return f.ranked && f.score > other.score && f.text != other.text
}

func (r *report) nearTable() string {
	t := newTable("backend", "client", "one caller: leases/s", "longest wait", "eight callers: leases/s", "longest wait")
	leases := func(c contention) figure { return figure{fmt.Sprintf("%.0f", c.leases), c.leases, true} }
	wait := func(c contention) figure {
		return figure{fmt.Sprintf("%.2f s", c.longestWait.Seconds()), -c.longestWait.Seconds(), true}
	}
	for _, g := range r.near {
		t.addGroup(g.backend.title, nearClients[g.backend.kind], func(client string, i int) figure {
			found, ok := g.found[client]
			if !ok {
				return noFigure
			}
			return []figure{leases(found.one), wait(found.one), leases(found.eight), wait(found.eight)}[i]
		})
	}
	return t.String()
}

func (r *report) roundTripTable() string {
	t := newTable("backend", "client", "cycle", "16 at once", "handover", "gap", "share")
	for _, b := range r.backends {
		var clients []string
		rows := map[string]*row{}
		for _, row := range r.rows {
			if row.backend.kind == b.kind && row.client != transactionClient {
				clients = append(clients, row.client)
				rows[row.client] = row
			}
		}
		t.addGroup(b.title, clients, func(client string, i int) figure {
			x, ok := rows[client].found[lockCases[i]]
			if lockCases[i] != caseShare {
				x = -x
			}
			return figure{rows[client].cell(lockCases[i]), x, ok}
		})
	}
	return t.String()
}

func (r *report) transactionTable() string {
	t := newTable("database", "plain", "`fence.Do`", "`fence.Do`, new name", "`record.OnceInTx`")
	for _, row := range r.rows {
		if row.client == transactionClient {
			t.add(row.backend.title, row.cell(casePlain), row.cell(caseFence), row.cell(caseFenceNew),
				row.cell(caseOnce))
		}
	}
	return t.String()
}

// A column shows one field of the results of one case.
type column struct{ header, caseName, field string }

func (r *report) loopbackTable(columns ...column) string {
	headers := []string{"backend", "client"}
	for _, c := range columns {
		headers = append(headers, c.header)
	}
	t := newTable(headers...)
	for _, b := range r.backends {
		t.addGroup(b.title, pageClients[b.kind], func(client string, i int) figure {
			return columns[i].figure(bench.Find(r.results, columns[i].caseName, b.kind, client))
		})
	}
	return t.String()
}

// figure formats a result. A client that failed or finished no cycle gets no number, and is not ranked.
func (c column) figure(r *bench.Result) figure {
	if r != nil && r.Rounds == 0 {
		return figure{text: "failed"}
	}
	rate, _ := r.Get("cycles_per_s")
	starved, _ := r.Get("starved")
	x, ok := r.Get(c.field)
	switch {
	case ok && rate == 0 && c.field == "cycles_per_s":
		return figure{text: "none finished"}
	case !ok || rate == 0 || c.field == "mean_us" && starved > 0:
		return noFigure
	case c.field == "cycles_per_s" && x < 1:
		return figure{"under 1", x, true}
	case c.field == "cycles_per_s":
		return figure{bench.Number(&x, 0), x, true}
	case c.field == "lowest_share":
		return figure{fmt.Sprintf("%.0f %%", 100*x), x, true}
	}
	return figure{bench.Micros(&x), -x, true}
}

// A loadColumn shows one figure, summed over its scenarios.
type loadColumn struct {
	header, figure string
	scenarios      []scenario
}

func columnOf(header, figure string, scenarios ...scenario) loadColumn {
	return loadColumn{header, figure, scenarios}
}

func (r *report) overloadTable() string {
	return r.loadTable(loadClients,
		columnOf("one process", figureServed, overloadOne),
		columnOf("three", figureServed, overloadThree),
		columnOf("three, work within the deadline", figureServed, overloadWork),
		columnOf("three, wait cancelled", figureServed, overloadWait),
		columnOf("three, cancelled", figureServed, overloadCancelled),
		columnOf("other errors", figureErrors, overloadScenarios...))
}

func (r *report) replicaTable() string {
	var columns []loadColumn
	for _, s := range replicaScenarios {
		header := fmt.Sprint(s.processes, " replicas")
		if s == replicasHTTP {
			header += ", over HTTP"
		}
		columns = append(columns, columnOf(header, figureUse, s))
	}
	return r.loadTable(loadClients, columns...)
}

func (r *report) strictTable() string {
	return r.loadTable(func(string) []string { return strictClients },
		columnOf("one process", figureServed, overloadOne),
		columnOf("three", figureServed, overloadThree),
		columnOf("other errors", figureErrors, overloadScenarios...))
}

func (r *report) busyTable() string {
	return r.loadTable(loadClients,
		columnOf("use", figureUse, busyFour),
		columnOf("p99 wait", figureP99, busyFour),
		columnOf("least share", figureShare, busyFour),
		columnOf("20 processes: use", figureUse, busyTwenty),
		columnOf("all served", figureAll, busyTwenty),
		columnOf("all served, new clients", figureAll, busyNew),
		columnOf("longest wait", figureLongest, busyTwenty),
		columnOf("single caller: longest wait", figureFirst, busySingle))
}

func (r *report) loadTable(clientsOf func(kind string) []string, columns ...loadColumn) string {
	headers := []string{"backend", "client"}
	for _, c := range columns {
		headers = append(headers, c.header)
	}
	t := newTable(headers...)
	for _, b := range r.relayed {
		t.addGroup(b.title, clientsOf(b.kind), func(client string, i int) figure { return r.loadFigure(b, client, columns[i]) })
	}
	return t.String()
}

func (r *report) loadFigure(b *backend, client string, column loadColumn) figure {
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
func (r *report) clientsOf(b *backend) []string {
	return slices.DeleteFunc(loadClients(b.kind), func(client string) bool {
		return !slices.ContainsFunc(r.cells, func(c *cell) bool { return c.backend == b && c.client == client })
	})
}

// fleetTable returns the table of one backend, or "" if that was not measured. own are the figures that not all have.
func (r *report) fleetTable(kind string, own ...string) string {
	if !slices.ContainsFunc(r.fleet, func(g *fleetGroup) bool { return g.kind == kind }) {
		return ""
	}
	names := append([]string{fleetLeases, fleetFirst, fleetP99, fleetServerTime, fleetCommands}, own...)
	t := newTable(append([]string{"case", "client"}, names...)...)
	for _, g := range r.fleet {
		if g.kind != kind {
			continue
		}
		title := fmt.Sprintf("%s, %d × %d", g.scenario.name, g.scenario.clients, g.scenario.callers)
		t.addGroup(title, g.clients, func(client string, i int) figure {
			f := fleetFigure(g.found[slices.Index(g.clients, client)], names[i])
			if client == floorLock || client == notifyingFloor { // A limit is no rival.
				return figure{text: f.text}
			}
			return f
		})
	}
	return t.String()
}

func fleetFigure(found figures, name string) figure {
	x, ok := found[name]
	if !ok {
		return noFigure
	}
	switch name {
	case fleetLeases, fleetFirst:
		return figure{bench.Number(&x, 0), x, true}
	case fleetSessions:
		return figure{text: bench.Number(&x, 0)}
	case fleetP99:
		return figure{bench.Micros(&x), -x, true}
	case fleetServerTime:
		return figure{bench.Number(&x, 1) + " µs", -x, true}
	case fleetCommands:
		return figure{bench.Number(&x, 1), -x, true}
	}
	return figure{text: bench.Number(&x, 2)}
}
