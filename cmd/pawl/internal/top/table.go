package top

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"golang.org/x/text/width"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/watch"
)

// column is one of the table.
type column struct {
	title string
	right bool
	wide  int // the least; 0: its part of what is left
	from  int // it is shown on screens so wide
	cell  func(watch.Row, time.Time) string
}

var columns = []column{
	{"NAME", false, 0, 0, func(r watch.Row, _ time.Time) string { return watch.Plain(r.Name) }},
	{"KIND", false, 11, 100, func(r watch.Row, _ time.Time) string {
		if r.Kind == "permits" {
			return fmt.Sprintf("permits %d/%d", r.Used(), r.Limit)
		}
		return r.Kind
	}},
	{"HELD BY", false, 0, 0, holders},
	{"FOR", true, 7, 0, func(r watch.Row, now time.Time) string {
		if h := r.Oldest(); h != nil {
			return watch.Short(now.Sub(h.Since))
		}
		return ""
	}},
	{"WAIT", true, 4, 0, func(r watch.Row, _ time.Time) string {
		if r.Waiters > 0 {
			return fmt.Sprint(r.Waiters)
		}
		return ""
	}},
	{"LEASE", true, 6, 100, func(r watch.Row, now time.Time) string {
		switch h := r.Oldest(); {
		case h == nil || h.Remaining == 0:
			return ""
		case h.Remaining < 0:
			return "never"
		default:
			return watch.Short(h.Until.Sub(now))
		}
	}},
	{"TOKEN", false, 5, 120, func(r watch.Row, _ time.Time) string {
		if h := r.Oldest(); h != nil && h.Token != 0 {
			return "…" + h.Last()
		}
		return ""
	}},
	{"STORE", false, 12, 130, func(r watch.Row, _ time.Time) string { return r.Store.Name }},
	{"WHAT IS ODD", false, 26, 80, func(r watch.Row, now time.Time) string { return r.Remark.At(now) }},
}

func holders(r watch.Row, _ time.Time) string {
	switch h := r.Oldest(); {
	case h == nil:
		return "nobody"
	case len(r.Holds) > 1:
		return fmt.Sprintf("%s ×%d", watch.Who(h.Holder), len(r.Holds))
	case h.Note != "":
		return strings.TrimSpace(watch.Who(h.Holder)+" "+watch.Where(h.Holder)) + " “" + watch.Plain(h.Note) + "”"
	default:
		return strings.TrimSpace(watch.Who(h.Holder) + " " + watch.Where(h.Holder))
	}
}

// Plain writes all locks as a table.
func Plain(w io.Writer, v *watch.View) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for i, c := range columns {
		fmt.Fprint(t, map[bool]string{true: "\t"}[i > 0], c.title)
	}
	fmt.Fprintln(t)
	for _, r := range v.Rows {
		for i, c := range columns {
			text := c.cell(r, v.At)
			if text == "" && i < len(columns)-1 {
				text = "-"
			}
			fmt.Fprint(t, map[bool]string{true: "\t"}[i > 0], text)
		}
		fmt.Fprintln(t)
	}
	return t.Flush()
}

// line is a row, or the titles if it is nil, on a screen so wide.
func line(r *watch.Row, now time.Time, wide int) string {
	rest, flex := wide, 0
	for _, c := range columns {
		if c.from <= wide {
			if rest -= c.wide + 2; c.wide == 0 {
				flex++
			}
		}
	}
	var b strings.Builder
	for _, c := range columns {
		if c.from > wide {
			continue
		}
		text, w := c.title, c.wide
		if r != nil {
			text = c.cell(*r, now)
		}
		if w == 0 {
			w = max(rest/flex, 8)
		}
		text = fit(text, w)
		fill := strings.Repeat(" ", w-cells(text))
		if c.right {
			text = fill + text
		} else {
			text += fill
		}
		b.WriteString(text + "  ")
	}
	return fit(strings.TrimRight(b.String(), " "), wide)
}

// fit takes the middle out of a text that is too wide.
// All text on the screen passes through it, so it also escapes what a terminal would interpret.
func fit(s string, wide int) string {
	s = console.Escape((*console.Redactor)(nil).Redact(s))
	if cells(s) <= wide {
		return s
	}
	all := []rune(s)
	head, tail := 0, len(all)
	left := wide - 1
	for head < tail && left > 0 {
		if n := cell(all[head]); n <= left {
			left -= n
			head++
		} else {
			break
		}
		if n := cell(all[tail-1]); head < tail && n <= left {
			left -= n
			tail--
		} else {
			break
		}
	}
	return string(all[:head]) + "…" + string(all[tail:])
}

func cells(s string) (n int) {
	for _, r := range s {
		n += cell(r)
	}
	return n
}

// cell returns how many cells of a terminal a sign takes.
func cell(r rune) int {
	switch k := width.LookupRune(r).Kind(); {
	case unicode.In(r, unicode.Mn, unicode.Me):
		return 0
	case k == width.EastAsianWide || k == width.EastAsianFullwidth:
		return 2
	}
	return 1
}
