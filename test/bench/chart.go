package main

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// This file draws the README's chart. It reads the page, so that a test can tell whether the two agree.

const (
	chartFile    = "contended-lock.svg"
	chartHeading = "## Use of a contended lock\n"
)

// savePage writes the page, and the chart beside it.
func savePage(path, page string) error {
	if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(path), chartFile), []byte(drawChart(chartGroups(page))), 0o644)
}

// A barGroup has the bars of one backend.
type barGroup struct {
	backend string
	bars    []bar
}

type bar struct {
	client  string
	percent int
}

// chartGroups returns the column "use" of the page, without pawl's rows for other client libraries.
func chartGroups(page string) []barGroup {
	_, section, _ := strings.Cut(page, chartHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	var groups []barGroup
	for line := range strings.Lines(section) {
		cells := strings.Split(line, "|")
		if len(cells) < 4 {
			continue
		}
		backend, client := strings.TrimSpace(cells[1]), strings.TrimSpace(cells[2])
		percent, err := strconv.Atoi(strings.Trim(cells[3], " *%"))
		if err != nil || strings.HasPrefix(client, "pawl/") {
			continue
		}
		if backend != "" || len(groups) == 0 {
			groups = append(groups, barGroup{backend: backend})
		}
		last := &groups[len(groups)-1]
		last.bars = append(last.bars, bar{client, percent})
	}
	return groups
}

func drawChart(groups []barGroup) string {
	const (
		width, margin, axis = 720, 16, 260
		rowHeight, groupGap = 18, 8
		pixelsPerPercent    = 4
	)
	var body strings.Builder
	text := func(x, y int, attribute, s string) {
		fmt.Fprintf(&body, "<text x='%d' y='%d' %s>%s</text>\n", x, y, attribute, html.EscapeString(s))
	}
	text(margin, 26, "font-weight='bold'", "Share of the time in which a contended lock is used for work (higher is better)")
	text(margin, 44, "fill='#57606a'", "Four processes with eight callers each share one lock. Round trip: 20 ms. Work: 20 ms.")
	y := 72
	for _, group := range groups {
		text(margin, y, "font-weight='bold'", group.backend)
		for _, b := range group.bars {
			colour := "#afb8c1"
			if b.client == "pawl" {
				colour = "#0969da"
			}
			length := b.percent * pixelsPerPercent
			text(axis-8, y, "text-anchor='end'", b.client)
			fmt.Fprintf(&body, "<rect x='%d' y='%d' width='%d' height='14' fill='%s'/>\n", axis, y-12, length, colour)
			text(axis+length+6, y, "fill='#57606a'", fmt.Sprint(b.percent, " %"))
			y += rowHeight
		}
		y += groupGap
	}
	return fmt.Sprintf(`<svg xmlns='http://www.w3.org/2000/svg' width='%d' viewBox='0 0 %[1]d %d' font-family='sans-serif' font-size='13'>
<rect width='100%%' height='100%%' fill='white'/>
%s</svg>
`, width, y-groupGap, &body)
}
