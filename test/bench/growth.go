package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/bench"
	"github.com/pawl-lock/pawl/cmd/pawl/bench/chart"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A sweep varies one parameter of a case.
type sweep struct {
	name, title, axis string
	at                []int
	point             func(n int) bench.Case
	clients           []string
	lines             []line
}

// A line is a curve in a chart: one field of one client's results.
type line struct {
	label, client, field string
	scale                float64
}

// handOffLines show the effect of Options.Span and Options.Slice.
var handOffLines = []line{{"cycles/s", "pawl", "cycles_per_s", 1}, {"p99 in µs", "pawl", "p99_us", 1},
	{"longest wait in µs", "pawl", "max_us", 1},
	{"commands per 1,000 cycles", "pawl", "commands_per_cycle", 1000},
	{"smallest share, in 1/1,000", "pawl", "lowest_share", 1000}}

func sweeps(quick bool) []sweep {
	upTo := func(ns ...int) []int {
		if quick {
			return ns[:min(len(ns), 4)]
		}
		return ns
	}
	return []sweep{
		{"goroutines", "One key, one process", "goroutines", upTo(1, 10, 100, 1000, 10_000),
			func(n int) bench.Case {
				return bench.Case{Kind: bench.Cycles, Goroutines: n, Processes: 1}
			}, []string{"pawl", "rueidislock"},
			[]line{{"pawl, cycles/s", "pawl", "cycles_per_s", 1},
				{"rueidislock, cycles/s", "rueidislock", "cycles_per_s", 1},
				{"pawl, p99 in µs", "pawl", "p99_us", 1}, {"rueidislock, p99 in µs", "rueidislock", "p99_us", 1}}},
		{"keys", "256 goroutines of one process, each cycle on another key", "keys",
			upTo(1, 10, 100, 1000, 10_000, 100_000), func(n int) bench.Case {
				return bench.Case{Kind: bench.Cycles, Goroutines: 256, Processes: 1, Own: true, Keys: n}
			}, []string{"pawl"},
			[]line{{"cycles/s", "pawl", "cycles_per_s", 1}, {"p99 in µs", "pawl", "p99_us", 1},
				{"commands per 1,000 cycles", "pawl", "commands_per_cycle", 1000}}},
		{"held", "Leases of 6 s held at once", "leases", upTo(1, 10, 100, 1000, 10_000, 100_000),
			func(n int) bench.Case {
				return bench.Case{Kind: bench.Held, Goroutines: n, Processes: 1, TTL: 6 * time.Second,
					For: 4 * time.Second}
			}, []string{"pawl"},
			[]line{{"renewal commands/s", "pawl", "commands_per_s", 1},
				{"heap bytes each", "pawl", "heap_bytes_per_item", 1},
				{"client CPU in µs/s", "pawl", "client_cpu_ms_per_s", 1000}}},
		{"processes", "960 goroutines on one key, in so many processes", "processes", upTo(1, 2, 4, 8, 16),
			func(n int) bench.Case {
				return bench.Case{Kind: bench.Cycles, Goroutines: 960, Processes: n}
			}, []string{"pawl", "rueidislock"},
			[]line{{"pawl, cycles/s", "pawl", "cycles_per_s", 1},
				{"rueidislock, cycles/s", "rueidislock", "cycles_per_s", 1},
				{"pawl, p99 in µs", "pawl", "p99_us", 1}, {"rueidislock, p99 in µs", "rueidislock", "p99_us", 1}}},
		{"span", "Hot key, 4 processes of 250 goroutines: Options.Span (Slice 5 ms)", "Span",
			upTo(1, 4, 16, 64, 256, 1024), func(n int) bench.Case {
				return bench.Case{Kind: bench.Cycles, Goroutines: 1000, Processes: 4, Span: n}
			}, []string{"pawl"}, handOffLines},
		{"slice", "Hot key, 4 processes of 250 goroutines: Options.Slice (Span 1,024)", "Slice in ms",
			upTo(1, 2, 5, 10, 20, 50), func(n int) bench.Case {
				return bench.Case{Kind: bench.Cycles, Goroutines: 1000, Processes: 4,
					Slice: time.Duration(n) * time.Millisecond}
			}, []string{"pawl"}, handOffLines},
	}
}

// growth runs the sweeps, and writes their charts and growth.md to dir.
func growth(ctx context.Context, p *bench.Plan, dir string, quick bool, say func(string)) ([]bench.Result, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	s := &testkit.Standalone{}
	defer s.Close()
	backends, err := launch(s, []string{"redis"}, setup{}, say)
	if err != nil {
		return nil, err
	}
	p.Rounds, p.For = 3, time.Second
	if quick {
		p.Rounds, p.For = 1, 300*time.Millisecond
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "# Cost against load\n\n%s; Redis without persistence; rounds: %d.\n",
		describeMachine(), p.Rounds)
	var all []bench.Result
	for _, sw := range sweeps(quick) {
		q := *p
		q.Targets = targets(backends[0], sw.clients)
		for i := range q.Targets {
			q.Targets[i].Skip = nil
		}
		for _, n := range sw.at {
			c := sw.point(n)
			c.Name = fmt.Sprintf("%s-%d", sw.name, n)
			q.Cases = append(q.Cases, c)
		}
		rs, err := q.Run(ctx)
		all = append(all, rs...)
		if err != nil {
			return all, err
		}
		if err := draw(dir, sw.name, sw.title, sw.axis, sw.at, sw.lines, rs, &text); err != nil {
			return all, err
		}
	}
	return all, os.WriteFile(filepath.Join(dir, "growth.md"), text.Bytes(), 0o644)
}

var colors = []string{chart.Green, chart.Blue, chart.Amber, chart.Violet, chart.Red}

// draw writes an SVG with logarithmic axes, and the same figures as a table.
func draw(dir, name, title, axis string, at []int, lines []line, rs []bench.Result, text *bytes.Buffer) error {
	var curves []chart.Series
	for i, l := range lines {
		c := chart.Series{Name: l.label, Color: colors[i%len(colors)]}
		for _, n := range at {
			x, _ := bench.Find(rs, fmt.Sprintf("%s-%d", name, n), "redis", l.client).Get(l.field)
			c.Values = append(c.Values, x*l.scale)
		}
		curves = append(curves, c)
	}
	picture, err := chart.Curves(title, axis, at, curves...)
	if err != nil {
		return err
	}
	file := "growth-" + name + ".svg"
	if err := os.WriteFile(filepath.Join(dir, file), picture, 0o644); err != nil {
		return err
	}
	fmt.Fprintf(text, "\n### %s\n\n%s.\n\n![%s](%s)\n\n", strings.ToUpper(name[:1])+name[1:], title, title, file)
	row := func(cells []string) { fmt.Fprintf(text, "| %s |\n", strings.Join(cells, " | ")) }
	head, rule := []string{axis}, []string{"---"}
	for _, l := range lines {
		head, rule = append(head, l.label), append(rule, "---")
	}
	row(head)
	row(rule)
	for _, n := range at {
		f := float64(n)
		cells := []string{bench.Number(&f, 0)}
		for _, l := range lines {
			r := bench.Find(rs, fmt.Sprintf("%s-%d", name, n), "redis", l.client)
			x, ok := r.Get(l.field)
			switch {
			case !ok && r != nil && r.Error != "":
				cells = append(cells, "failed")
			case !ok:
				cells = append(cells, "-")
			default:
				x *= l.scale
				digits := 0
				if x < 100 {
					digits = 1
				}
				s := r.Spread[l.field]
				s[0], s[1] = s[0]*l.scale, s[1]*l.scale
				cells = append(cells, fmt.Sprintf("%s (%s–%s)", bench.Number(&x, digits), bench.Number(&s[0], digits),
					bench.Number(&s[1], digits)))
			}
		}
		row(cells)
	}
	return nil
}
