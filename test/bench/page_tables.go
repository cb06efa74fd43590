package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
)

// A table is a Markdown table under construction.
type table struct{ strings.Builder }

func newTable(headers ...string) *table {
	t := &table{}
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

// addGroup adds a row for each client of one backend, with the best figure of each column in bold.
func (t *table) addGroup(backend string, clients []string, figures [][]figure) {
	for i, client := range clients {
		cells := []string{backend, client}
		backend = ""
		for j, f := range figures[i] {
			beaten := slices.ContainsFunc(figures, func(other []figure) bool {
				return other[j].ranked && other[j].score > f.score && other[j].text != f.text
			})
			if f.ranked && !beaten {
				f.text = "**" + f.text + "**"
			}
			cells = append(cells, f.text)
		}
		t.add(cells...)
	}
}

func (r *report) roundTripTable() string {
	t := newTable("backend", "client", "cycle", "16 at once", "handover", "gap", "share")
	for _, b := range r.backends {
		var clients []string
		var figures [][]figure
		for _, row := range r.rows {
			if row.backend.kind != b.kind || row.client == transactionClient {
				continue
			}
			var line []figure
			for _, name := range lockCases {
				x, ok := row.found[name]
				if name != caseShare {
					x = -x
				}
				line = append(line, figure{row.cell(name), x, ok})
			}
			clients, figures = append(clients, row.client), append(figures, line)
		}
		t.addGroup(b.title, clients, figures)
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
		var figures [][]figure
		for _, client := range pageClients[b.kind] {
			var line []figure
			for _, c := range columns {
				line = append(line, c.figure(bench.Find(r.results, c.caseName, b.kind, client)))
			}
			figures = append(figures, line)
		}
		t.addGroup(b.title, pageClients[b.kind], figures)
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
		return figure{text: "–"}
	case c.field == "cycles_per_s" && x < 1:
		return figure{"under 1", x, true}
	case c.field == "cycles_per_s":
		return figure{bench.Number(&x, 0), x, true}
	case c.field == "lowest_share":
		return figure{fmt.Sprintf("%.0f %%", 100*x), x, true}
	}
	return figure{bench.Micros(&x), -x, true}
}
