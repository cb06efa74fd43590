// Package chart draws what was measured, as bars in a picture (SVG) that needs no script.
package chart

import (
	"math"
	"slices"
	"strconv"

	"github.com/go-analyze/charts"
)

// The colors of series.
const (
	Blue  = "#3b78c2"
	Amber = "#e0a030"
	Green = "#2a9d62"
	Red   = "#d64541"
)

// Series is one measure: a value for each label.
type Series struct {
	Name, Color string
	Values      []float64
}

// Bars draws a group of bars for each label, the first on top, or one bar that is made of all series.
func Bars(unit string, labels []string, stacked bool, series ...Series) ([]byte, error) {
	rows := values(series)
	for _, row := range rows {
		slices.Reverse(row) // the library begins below
	}
	labels = slices.Clone(labels)
	slices.Reverse(labels)
	opt := charts.NewBarChartOptionWithData(rows)
	opt.Theme = theme(series)
	opt.StackSeries = &stacked
	opt.Horizontal = true
	for i := range labels {
		labels[i] += "\u00a0\u00a0" // the library has no option for the distance to the axis
	}
	font := charts.FontStyle{FontSize: 10.5}
	opt.CategoryAxis = charts.CategoryAxisOption{Labels: labels, LabelCount: len(labels), LabelFontStyle: font}
	step, steps := scale(longestBar(rows, stacked))
	opt.ValueAxis = []charts.ValueAxisOption{{Title: unit, Min: new(0.0), Max: new(step * float64(steps)),
		LabelCount: steps + 1, ValueFormatter: number, LabelFontStyle: font, TitleFontStyle: font}}
	opt.Legend = legend(series)
	opt.Legend.FontStyle = font
	p := charts.NewPainter(charts.PainterOptions{OutputFormat: charts.ChartOutputSVG, Width: 900,
		Height: 120 + 32*len(labels)})
	if err := p.BarChart(opt); err != nil {
		return nil, err
	}
	return p.Bytes()
}

func longestBar(rows [][]float64, stacked bool) (longest float64) {
	sums := map[int]float64{}
	for _, row := range rows {
		for i, v := range row {
			if sums[i] += v; stacked {
				v = sums[i]
			}
			longest = max(longest, v)
		}
	}
	return longest
}

// scale divides an axis that reaches high into at most six steps of 1, 2 or 5 times a power of ten.
func scale(high float64) (step float64, steps int) {
	if !(high > 0) || math.IsInf(high, 0) {
		return 1, 1
	}
	power := math.Pow(10, math.Floor(math.Log10(high))-1)
	for _, factor := range []float64{2, 5, 10, 20} {
		if step = factor * power; high <= 6*step {
			break
		}
	}
	if high >= 1 {
		step = max(step, 1) // most values are counts
	}
	return step, int(math.Ceil(high / step))
}

// number formats a label, without the rounding errors of computing it.
func number(v float64) string { return strconv.FormatFloat(math.Round(v*1e6)/1e6, 'f', -1, 64) }

func values(series []Series) [][]float64 {
	var all [][]float64
	for _, s := range series {
		all = append(all, slices.Clone(s.Values))
	}
	return all
}

func theme(series []Series) charts.ColorPalette {
	var colors []charts.Color
	for _, s := range series {
		colors = append(colors, charts.ParseColor(s.Color))
	}
	return charts.GetTheme(charts.ThemeLight).WithSeriesColors(colors)
}

func legend(series []Series) charts.LegendOption {
	var names []string
	for _, s := range series {
		names = append(names, s.Name)
	}
	return charts.LegendOption{SeriesNames: names}
}
