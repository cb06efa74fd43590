package main

import (
	"cmp"
	"fmt"
	"html"
	"os"
	"slices"
	"strings"
)

// timeline is a picture of what happened to one lock around a finding: a row for each goroutine that wanted it, and
// what was done to it above.
type timeline struct {
	h        *history
	f        finding
	from, to instant
	rows     []string // Who of each, the one that got it first on top
	b        strings.Builder
}

const (
	wide   = 1100 // pixels of the whole picture, and where time begins
	margin = 110
	row    = 26
)

// draw writes the picture as SVG.
func draw(path string, h *history, f finding) error {
	t := &timeline{h: h, f: f, from: cmp.Or(f.from, f.at), to: f.at}
	pad := max((t.to-t.from)/5, 15e6)
	t.from, t.to = t.from-pad, t.to+pad
	for _, x := range h.holds[f.name] {
		if x.Got < t.to && x.left() > t.from && !slices.Contains(t.rows, x.Who) && len(t.rows) < 20 {
			t.rows = append(t.rows, x.Who)
		}
	}
	high := (len(t.rows)+4)*row + 30
	fmt.Fprintf(
		&t.b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="20" font-size="15" font-weight="bold">%s</text><text x="10" y="38">%s</text>
`, wide, high, html.EscapeString(h.Store+", "+strings.Join(h.Faults, " + ")+": “"+f.rule+"” is broken for "+f.name),
		html.EscapeString(f.text))
	t.faults(high)
	for i, who := range t.rows {
		fmt.Fprintf(&t.b, `<text x="10" y="%d">client %s</text>`+"\n", t.y(i)+15, who)
	}
	for _, x := range h.holds[f.name] {
		if i := slices.Index(t.rows, x.Who); i >= 0 && x.left() > t.from && x.Asked < t.to {
			t.hold(i, x)
		}
	}
	for _, r := range h.others {
		if i := slices.Index(t.rows, r.Who); i >= 0 && r.Op == opSpoil && r.Name == f.name && r.Got > t.from &&
			r.Got < t.to {
			fmt.Fprintf(&t.b,
				`<circle cx="%.1f" cy="%d" r="5" fill="#c00"><title>it undoes another write</title></circle>`+"\n",
				t.x(r.Got), t.y(i)+10)
		}
	}
	t.axis(high)
	t.b.WriteString("</svg>\n")
	return os.WriteFile(path, []byte(t.b.String()), 0o644)
}

func (t *timeline) x(i instant) float64 {
	i = min(max(i, t.from), t.to)
	return margin + float64(i-t.from)/float64(t.to-t.from)*(wide-margin-10)
}

func (t *timeline) y(i int) int { return 50 + (i+1)*row }

func (t *timeline) bar(y, high int, from, to instant, fill, title string) {
	fmt.Fprintf(&t.b, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"><title>%s</title></rect>`+"\n",
		t.x(from), y, max(t.x(to)-t.x(from), 1), high, fill, html.EscapeString(title))
}

// faults are red, over the rows of the client that they were done to, or over all.
func (t *timeline) faults(high int) {
	for _, f := range t.h.faults {
		if f.Got < t.from || f.Asked > t.to {
			continue
		}
		text := f.Name
		if f.Who == "" {
			t.bar(t.y(-1), high-t.y(-1)-row-10, f.Asked, f.Got, "#fdd", text)
		}
		for i, who := range t.rows {
			if process, _, _ := strings.Cut(who, "."); process == f.Who {
				t.bar(t.y(i)-3, row, f.Asked, f.Got, "#fdd", text)
				text = f.Name + ": " + f.Who
			}
		}
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="#c00">%s</text>`+"\n", t.x(f.Asked)+3, t.y(-1)+14,
			html.EscapeString(text))
	}
}

// hold is grey while it is waited for, pale while the store may count it, and blue while its holder trusts it.
func (t *timeline) hold(i int, x *hold) {
	y := t.y(i)
	title := fmt.Sprintf("token %d, %s", x.Token, cmp.Or(x.end.Result, "killed"))
	t.bar(y+9, 2, x.Asked, x.Got, "#bbb", "waits")
	t.bar(y+2, 16, x.Got, x.left(), "#cfe3f7", title)
	if x.end.From != 0 {
		t.bar(y+2, 16, x.end.From, x.end.To, "#2a6fb0", title)
	}
	if t.x(x.left())-t.x(x.Got) > 50 {
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="white" font-size="10">…%05d</text>`+"\n",
			t.x(x.Got)+4, y+14, x.Token%100000)
	}
}

func (t *timeline) axis(high int) {
	fmt.Fprintf(&t.b, `<path d="M%.1f 45V%d" stroke="#c00" stroke-dasharray="4"/>`+"\n", t.x(t.f.at), high-row-10)
	for i := range 6 {
		at := t.from + (t.to-t.from)*instant(i)/5
		fmt.Fprintf(&t.b, `<text x="%.1f" y="%d" fill="#666" text-anchor="%s">%+.1f ms</text>`+"\n", t.x(at), high-22,
			map[bool]string{true: "end", false: "middle"}[i == 5], float64(at-t.f.at)/1e6)
	}
	fmt.Fprintf(&t.b, `<text x="10" y="%d" fill="#666">%s</text>`+"\n", high-6, "blue: the holder trusts its lease · "+
		"pale: it does not, and the store may still count it · grey line: waits · red: faults, "+
		"and writes that undo others")
}
