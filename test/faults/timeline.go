package main

import (
	"cmp"
	"fmt"
	"html"
	"os"
	"slices"
	"strings"
)

// A timeline is a picture of one lock around a finding, with a row for each goroutine and the faults behind them.
type timeline struct {
	h        *history
	f        finding
	from, to instant
	rows     []string // Who of each row, in the order of acquisition
	b        strings.Builder
}

const (
	width     = 1100 // in pixels
	margin    = 110
	rowHeight = 26
)

// draw writes the picture as SVG.
func draw(path string, h *history, f finding) error {
	t := &timeline{h: h, f: f, from: cmp.Or(f.from, f.at), to: f.at}
	pad := max((t.to-t.from)/5, 15e6)
	t.from, t.to = t.from-pad, t.to+pad
	for _, x := range h.holds[f.name] {
		if x.End < t.to && x.over() > t.from && !slices.Contains(t.rows, x.Who) && len(t.rows) < 20 {
			t.rows = append(t.rows, x.Who)
		}
	}
	height := (len(t.rows)+4)*rowHeight + 30
	fmt.Fprintf(
		&t.b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="20" font-size="15" font-weight="bold">%s</text><text x="10" y="38">%s</text>
`, width, height, html.EscapeString(h.Backend+", "+strings.Join(h.Faults, " + ")+": “"+f.rule+"” is broken for "+f.name),
		html.EscapeString(f.text))
	t.faults(height)
	for i, who := range t.rows {
		fmt.Fprintf(&t.b, `<text x="10" y="%d">client %s</text>`+"\n", t.y(i)+15, who)
	}
	for _, x := range h.holds[f.name] {
		if i := slices.Index(t.rows, x.Who); i >= 0 && x.over() > t.from && x.Start < t.to {
			t.hold(i, x)
		}
	}
	for _, r := range h.others {
		if i := slices.Index(t.rows, r.Who); i >= 0 && r.Op == opLostUpdate && r.Name == f.name && r.End > t.from &&
			r.End < t.to {
			fmt.Fprintf(&t.b,
				`<circle cx="%.1f" cy="%d" r="5" fill="#c00"><title>lost update</title></circle>`+"\n",
				t.x(r.End), t.y(i)+10)
		}
	}
	t.axis(height)
	t.b.WriteString("</svg>\n")
	return os.WriteFile(path, []byte(t.b.String()), 0o644)
}

func (t *timeline) x(i instant) float64 {
	i = min(max(i, t.from), t.to)
	return margin + float64(i-t.from)/float64(t.to-t.from)*(width-margin-10)
}

func (t *timeline) y(i int) int { return 50 + (i+1)*rowHeight }

func (t *timeline) bar(y, height int, from, to instant, fill, title string) {
	fmt.Fprintf(&t.b, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"><title>%s</title></rect>`+"\n",
		t.x(from), y, max(t.x(to)-t.x(from), 1), height, fill, html.EscapeString(title))
}

// faults draws each fault in red, over the rows of the affected client or over all rows.
func (t *timeline) faults(height int) {
	for _, f := range t.h.injected {
		if f.End < t.from || f.Start > t.to {
			continue
		}
		text := f.Name
		if f.Who == "" {
			t.bar(t.y(-1), height-t.y(-1)-rowHeight-10, f.Start, f.End, "#fdd", text)
		}
		for i, who := range t.rows {
			if process, _, _ := strings.Cut(who, "."); process == f.Who {
				t.bar(t.y(i)-3, rowHeight, f.Start, f.End, "#fdd", text)
				text = f.Name + ": " + f.Who
			}
		}
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="#c00">%s</text>`+"\n", t.x(f.Start)+3, t.y(-1)+14,
			html.EscapeString(text))
	}
}

// hold draws a hold: grey while waiting, pale until it is released, and blue while its lease is valid.
func (t *timeline) hold(i int, x *hold) {
	y := t.y(i)
	title := fmt.Sprintf("token %d, %s", x.Token, cmp.Or(x.release.Result, "killed"))
	t.bar(y+9, 2, x.Start, x.End, "#bbb", "waits")
	t.bar(y+2, 16, x.End, x.over(), "#cfe3f7", title)
	if x.release.From != 0 {
		t.bar(y+2, 16, x.release.From, x.release.To, "#2a6fb0", title)
	}
	if t.x(x.over())-t.x(x.End) > 50 {
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="white" font-size="10">…%05d</text>`+"\n",
			t.x(x.End)+4, y+14, x.Token%100000)
	}
}

func (t *timeline) axis(height int) {
	fmt.Fprintf(&t.b, `<path d="M%.1f 45V%d" stroke="#c00" stroke-dasharray="4"/>`+"\n",
		t.x(t.f.at), height-rowHeight-10)
	for i := range 6 {
		at := t.from + (t.to-t.from)*instant(i)/5
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="#666" text-anchor="%s">%+.1f ms</text>`+"\n", t.x(at), height-22,
			map[bool]string{true: "end", false: "middle"}[i == 5], float64(at-t.f.at)/1e6)
	}
	fmt.Fprintf(&t.b, `<text x="10" y="%d" fill="#666">%s</text>`+"\n", height-6, "blue: the lease is valid · "+
		"pale: the backend may still have the hold · grey line: waits · red: faults, "+
		"and lost updates")
}
