package bench

import (
	_ "embed"
	"fmt"
	"io"
	"math"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

//go:embed page.css
var pageStyle string

type page struct {
	When   string
	Rounds int
	Cases  []pageCase
}

type pageCase struct {
	Name, About, Better, Measure string
	Columns                      []string
	Rows                         []pageRow
}

type pageRow struct {
	Class, Backend, Client, Value, Error string
	Width, Low, Span                     float64 // percent
	Cells                                []string
}

// HTML writes a page with charts that needs nothing else: no script, no network.
func HTML(w io.Writer, rs []Result, when time.Time) error {
	p := page{When: when.Format("2006-01-02 15:04")}
	for _, c := range Cases() {
		pc := pageCase{Name: c.Name, About: c.About}
		field, show := "cycles_per_s", func(x *float64) string { return Number(x, 0) }
		pc.Measure, pc.Better = "cycles/s", "More is better."
		pc.Columns = []string{"p50", "p99", "p99.9", "max", "commands/cycle", "Jain", "client CPU/cycle"}
		switch c.Kind {
		case Handover:
			field, show, pc.Measure, pc.Better = "p50_us", Micros, "p50", "Less is better."
			pc.Columns = []string{"p99", "max", "commands each"}
		case Idle, Held:
			field, show, pc.Measure, pc.Better = "commands_per_s", func(x *float64) string { return Number(x, 1) },
				"commands/s", "Less is better."
			pc.Columns = []string{"goroutines each", "heap bytes each", "client CPU ms/s"}
		}
		lowest, highest := math.Inf(1), 0.0
		for i := range rs {
			if s, ok := rs[i].Spread[field]; ok && rs[i].Case == c.Name {
				if s[0] > 0 {
					lowest = min(lowest, s[0])
				}
				highest = max(highest, s[1])
			}
		}
		// The shortest bar is as long as one twentieth, so that it can be seen.
		at := func(x float64) float64 {
			if x <= 0 || highest <= 0 {
				return 0
			}
			if lowest >= highest {
				return 100
			}
			return max(0, 5+95*math.Log(x/lowest)/math.Log(highest/lowest))
		}
		for i := range rs {
			r := &rs[i]
			if r.Case != c.Name {
				continue
			}
			p.Rounds = max(p.Rounds, r.Rounds)
			row := pageRow{Backend: r.Backend, Client: r.Client}
			if r.Client == "pawl" {
				row.Class = "pawl"
			}
			if r.Rounds == 0 {
				row.Class, row.Value, row.Error = "failed", "failed", r.Error
				pc.Rows = append(pc.Rows, row)
				continue
			}
			if x, ok := r.Get(field); ok {
				row.Value, row.Width = show(&x), at(x)
				row.Low = at(r.Spread[field][0])
				row.Span = max(at(r.Spread[field][1])-row.Low, 0.4)
			}
			switch c.Kind {
			case Handover:
				row.Cells = []string{Micros(r.P99), Micros(r.Max), Number(r.CommandsPerCycle, 2)}
			case Idle, Held:
				row.Cells = []string{Number(r.GoroutinesPerItem, 2), Number(r.HeapBytesPerItem, 0),
					Number(r.ClientCPUMillisPerS, 1)}
			default:
				row.Cells = []string{Micros(r.P50), Micros(r.P99), Micros(r.P999), Micros(r.Max),
					Number(r.CommandsPerCycle, 3), Number(r.Jain, 3), Micros(r.ClientCPUPerCycle)}
			}
			pc.Rows = append(pc.Rows, row)
		}
		if len(pc.Rows) > 0 {
			p.Cases = append(p.Cases, pc)
		}
	}
	return p.node().Render(w)
}

// node is no html/template: with one, the linker keeps every method of every type, and the program is half as large
// again.
func (p *page) node() g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(h.Meta(h.Charset("utf-8")), h.Meta(h.Name("viewport"), h.Content("width=device-width")),
			h.TitleEl(g.Text("pawl bench")), h.StyleEl(g.Raw(pageStyle))),
		h.Body(
			h.H1(g.Text("pawl bench")),
			h.P(g.Textf("%s. Medians of %d interleaved rounds; "+
				"the dark line in a bar is their spread. Bars are on a logarithmic scale.", p.When, p.Rounds)),
			g.Map(p.Cases, pageCase.node),
		),
	))
}

func (c pageCase) node() g.Node {
	th := func(s string) g.Node { return h.Th(g.Text(s)) }
	return g.Group{
		h.H2(g.Text(c.Name)),
		h.P(g.Text(c.About + ". " + c.Better)),
		h.Table(h.Tr(th("backend"), th("client"), th(c.Measure), h.Th(), g.Map(c.Columns, th)),
			g.Map(c.Rows, pageRow.node)),
	}
}

func (r pageRow) node() g.Node {
	number := func(s string) g.Node { return h.Td(h.Class("n"), g.Text(s)) }
	bar := g.Text(r.Error)
	if r.Error == "" {
		bar = h.Div(h.Class("rail"), h.Role("img"), h.Aria("label", r.Value),
			h.I(h.Style(fmt.Sprintf("width:%g%%", r.Width))),
			h.B(h.Style(fmt.Sprintf("left:%g%%;width:%g%%", r.Low, r.Span))))
	}
	return h.Tr(h.Class(r.Class), h.Td(g.Text(r.Backend)), h.Td(g.Text(r.Client)), number(r.Value),
		h.Td(h.Class("bar"), bar), g.Map(r.Cells, number))
}
