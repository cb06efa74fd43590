package main

import (
	"cmp"
	"fmt"
	"html"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// This file draws the chart of the page. It reads the page, so that a test can tell whether the two agree.

const (
	chartFile   = "contended-lock.svg"
	busyHeading = "## Use of a contended lock\n"
)

// savePage writes the page, and the chart beside it.
func savePage(path, page string) error {
	if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(path), chartFile), []byte(drawChart(chartRows(page))), 0o644)
}

// A panel shows one column of the page, whose figures are between 0 and 100.
type panel struct {
	heading, column string
	caption         []string
	suffix          string // of a figure
}

// panels begin with the near backend. Distance favours pawl, so a client without a near figure is not drawn.
var panels = []panel{
	{heading: nearPart.heading, column: "one caller: leases/s",
		caption: []string{"Near, one caller each", "round trip 1 ms, work 10 ms", "leases a second"}},
	{heading: nearPart.heading, column: "eight callers: leases/s",
		caption: []string{"Near, eight callers each", "round trip 1 ms, work 10 ms", "leases a second"}},
	{heading: busyHeading, column: "use", suffix: " %",
		caption: []string{"Distant, eight callers each", "round trip 20 ms, work 20 ms", "time used for work"}},
}

type bar struct {
	backend, client string
	value           int
}

// bars returns the panel's figures in the order of the page.
func (p panel) bars(page string) []bar {
	_, section, _ := strings.Cut(page, p.heading)
	section, _, _ = strings.Cut(section, "\n## ")
	var bars []bar
	var backend string
	column := -1
	for line := range strings.Lines(section) {
		cells := strings.Split(line, "|")
		if column < 0 {
			column = slices.Index(cells, " "+p.column+" ")
			continue
		}
		if len(cells) <= column {
			break
		}
		backend = cmp.Or(strings.TrimSpace(cells[1]), backend)
		if value, err := strconv.Atoi(strings.Trim(cells[column], " *%")); err == nil {
			bars = append(bars, bar{backend: backend, client: strings.TrimSpace(cells[2]), value: value})
		}
	}
	return bars
}

// A chartRow has one client's figure for each panel.
type chartRow struct {
	backend, client string
	values          []int
}

// chartRows returns the clients that have a figure in every panel.
func chartRows(page string) []chartRow {
	var all []bar
	for _, p := range panels {
		all = append(all, p.bars(page)...)
	}
	var rows []chartRow
	for _, first := range panels[0].bars(page) {
		row := chartRow{backend: first.backend, client: first.client}
		for _, b := range all {
			if b.backend == row.backend && b.client == row.client {
				row.values = append(row.values, b.value)
			}
		}
		if len(row.values) == len(panels) {
			rows = append(rows, row)
		}
	}
	return rows
}

func drawChart(rows []chartRow) string {
	const (
		margin, axis         = 16, 240
		panelWidth, barWidth = 200, 150 // barWidth is the length for 100
		rowHeight, groupGap  = 18, 8
		bold, grey           = "font-weight='bold'", "fill='#57606a'"
	)
	var body strings.Builder
	text := func(x, y int, attribute, s string) {
		fmt.Fprintf(&body, "<text x='%d' y='%d' %s>%s</text>\n", x, y, attribute, html.EscapeString(s))
	}
	text(margin, 26, bold, "Four processes compete for one lock. Longer bars are better.")
	for i, p := range panels {
		for line, style := range []string{bold, grey, grey} {
			text(axis+i*panelWidth, 54+line*rowHeight, style, p.caption[line])
		}
	}
	y := 108
	for i, row := range rows {
		if i == 0 || row.backend != rows[i-1].backend {
			y += groupGap
			text(margin, y, bold, row.backend)
		}
		text(axis-8, y, "text-anchor='end'", row.client)
		colour := "#afb8c1"
		if isPawl(row.client) {
			colour = "#0969da"
		}
		for j, value := range row.values {
			x := axis + j*panelWidth
			length := value * barWidth / 100
			fmt.Fprintf(&body, "<rect x='%d' y='%d' width='%d' height='14' fill='%s'/>\n", x, y-12, length, colour)
			text(x+length+6, y, grey, fmt.Sprint(value, panels[j].suffix))
		}
		y += rowHeight
	}
	return fmt.Sprintf(`<svg xmlns='http://www.w3.org/2000/svg' width='%d' viewBox='0 0 %[1]d %d' font-family='sans-serif' font-size='13'>
<rect width='100%%' height='100%%' fill='white'/>
%s</svg>
`, axis+len(panels)*panelWidth+margin, y, &body)
}
