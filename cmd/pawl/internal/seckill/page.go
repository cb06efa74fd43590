package seckill

import (
	_ "embed"
	"fmt"
	"io"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/chart"
)

//go:embed page.css
var pageStyle string

// writePage writes the report as one HTML file. where says in which backends the locks and the stock are.
func (r *report) writePage(w io.Writer, seed uint64, where string, when time.Time) error {
	conclusion := "Every strategy that promises not to oversell kept its promise, " +
		"and the broken ones were seen to break."
	if f := r.failures(); f != "" {
		conclusion = "Failed: " + f + "."
	}
	charts, err := r.charts()
	if err != nil {
		return err
	}
	return h.Doctype(h.HTML(h.Lang("en"),
		h.Head(h.Meta(h.Charset("utf-8")), h.Meta(h.Name("viewport"), h.Content("width=device-width, initial-scale=1")),
			h.TitleEl(g.Text("pawl seckill")), h.StyleEl(g.Raw(pageStyle))),
		h.Body(
			h.H1(g.Textf("%d buyers, %d items, %d servers", r.Buyers, r.Stock, r.Servers)),
			note(fmt.Sprintf("pawl seckill, %s, seed %d, %s. Orders are counted in the shop's database after the sale.",
				when.Format("2006-01-02 15:04"), seed, where)),
			h.P(h.Strong(g.Text(conclusion))),
			h.Div(h.Class("scroll"), h.Table(
				h.THead(h.Tr(g.Map(columns, func(c string) g.Node { return h.Th(g.Text(c)) }))),
				h.TBody(g.Map(r.Strategies, r.row)))),
			charts,
		),
	)).Render(w)
}

func note(s string) g.Node { return h.P(h.Class("note"), g.Text(s)) }

// row returns the table row of a strategy, with its description below its name.
func (r *report) row(s result) g.Node {
	class := ""
	_, failure := r.verdict(s)
	switch {
	case failure != "":
		class = "alarm"
	case s.Safe:
		class = "good"
	case s.Oversold > 0:
		class = "expected"
	}
	tr := g.Group{h.Class(class)}
	for i, c := range r.cells(s) {
		var about g.Node
		if i == 0 {
			known, _ := findStrategy(c)
			about = h.Div(h.Class("about"), g.Text(known.about))
		}
		tr = append(tr, h.Td(g.Text(c), about))
	}
	return h.Tr(tr...)
}

// oversoldColor is red only for a safe strategy: the others are expected to oversell.
func (r *report) oversoldColor() string {
	if slices.ContainsFunc(r.Strategies, func(s result) bool { return s.Safe && s.Oversold > 0 }) {
		return chart.Red
	}
	return chart.Amber
}

func (r *report) charts() (g.Group, error) {
	var names []string
	for _, s := range r.Strategies {
		names = append(names, s.Name)
	}
	bar := func(name, color string, f func(result) float64) chart.Series {
		x := chart.Series{Name: name, Color: color}
		for _, s := range r.Strategies {
			x.Values = append(x.Values, f(s))
		}
		return x
	}
	var out g.Group
	for _, c := range []struct {
		title, note, unit string
		stacked           bool
		bars              []chart.Series
	}{
		{"Sold", fmt.Sprintf("Orders in the database. There were %d items.", r.Stock), "orders", true, []chart.Series{
			bar("within the stock", chart.Green, func(s result) float64 { return float64(s.Sold - s.Oversold) }),
			bar("oversold", r.oversoldColor(), func(s result) float64 { return float64(s.Oversold) })}},
		{"Duplicates and refused writes",
			"A few buyers press twice, " +
				"and must get one order. A refused write came from a holder that was paused past its lease.",
			"orders", false, []chart.Series{
				bar("bought twice", chart.Amber, func(s result) float64 { return float64(s.Duplicates) }),
				bar("refused", chart.Blue, func(s result) float64 { return float64(s.RefusedStale) })}},
		{"How long a buyer waits", "From the first press to the final answer, over all tries.", "ms", false,
			[]chart.Series{
				bar("median", chart.Blue, func(s result) float64 { return s.P50 }),
				bar("99th percentile", chart.Amber, func(s result) float64 { return s.P99 })}},
		{"Throughput", "All buyers, divided by the length of the sale.", "buyers/s", false, []chart.Series{
			bar("buyers served a second", chart.Blue, func(s result) float64 { return s.BuyersPerS })}},
	} {
		picture, err := chart.Bars(c.unit, names, c.stacked, c.bars...)
		if err != nil {
			return nil, err
		}
		out = append(out, h.H2(g.Text(c.title)), note(c.note), g.Raw(string(picture)))
	}
	return out, nil
}
