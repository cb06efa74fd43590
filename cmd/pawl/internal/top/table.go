package top

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// column is a column of the table.
type column struct {
	title     string
	right     bool // aligned to the right
	width     int  // 0: a share of the remaining width
	minScreen int  // it is hidden on narrower screens
	cell      func(watch.Row, time.Time) string
}

var columns = []column{
	{"NAME", false, 0, 0, func(r watch.Row, _ time.Time) string { return watch.Plain(r.Name) }},
	{"KIND", false, 11, 100, func(r watch.Row, _ time.Time) string {
		if r.Kind == "permits" {
			return fmt.Sprintf("permits %d/%d", r.Used(), r.Limit)
		}
		return r.Kind
	}},
	{"HOLDER", false, 0, 0, holders},
	{"AGE", true, 8, 0, func(r watch.Row, now time.Time) string {
		if h := r.Oldest(); h != nil {
			return heldFor(h, now)
		}
		return ""
	}},
	{"WAITERS", true, 7, 0, func(r watch.Row, _ time.Time) string {
		if r.Waiters > 0 {
			return fmt.Sprint(r.Waiters)
		}
		return ""
	}},
	{"TTL", true, 6, 100, func(r watch.Row, now time.Time) string {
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
			return "…" + h.Suffix()
		}
		return ""
	}},
	{"BACKEND", false, 12, 130, func(r watch.Row, _ time.Time) string { return r.Backend.Name }},
	{"STATUS", false, 22, 80, func(r watch.Row, now time.Time) string { return r.Remark.At(now) }},
}

// columnsFor returns the columns that fit a screen. With several backends, their names are always shown in full, and
// the age makes room for them.
func columnsFor(v *watch.View, width int) (shown []column) {
	for _, c := range columns {
		switch {
		case len(v.Backends) < 2:
		case c.title == "BACKEND":
			c.minScreen, c.width = 0, len(c.title)
			for _, b := range v.Backends {
				c.width = max(c.width, console.Width(b.Name))
			}
		case c.title == "AGE":
			c.minScreen = 90
		case c.minScreen >= 100:
			c.minScreen += 15
		}
		if c.minScreen <= width {
			shown = append(shown, c)
		}
	}
	return shown
}

// text returns a cell. The times of a stale row are those of its last reading.
func (c column) text(r watch.Row, now time.Time) string {
	if r.Stale {
		now = r.Seen
	}
	return c.cell(r, now)
}

// heldFor returns the age of a hold, which is a lower bound if the backend does not store its start.
func heldFor(h *watch.Hold, now time.Time) string {
	age := watch.Short(now.Sub(h.Since))
	if h.About {
		return "≥" + age
	}
	return age
}

func holders(r watch.Row, _ time.Time) string {
	switch h := r.Oldest(); {
	case h == nil:
		return "none"
	case len(r.Holds) > 1:
		return r.SharedBy()
	case h.Note != "":
		return strings.TrimSpace(watch.Who(h.Holder)+" "+watch.Where(h.Holder)) + " “" + watch.Plain(h.Note) + "”"
	default:
		return strings.TrimSpace(watch.Who(h.Holder) + " " + watch.Where(h.Holder))
	}
}

// Plain writes all locks as a table.
func Plain(w io.Writer, v *watch.View) error {
	rows := make([][]string, 1+len(v.Rows))
	for i, c := range columns {
		rows[0] = append(rows[0], c.title)
		for n, r := range v.Rows {
			text := c.text(r, v.At)
			if c.title == "STATUS" && r.Severity == watch.Stuck { // A plain table has no colours.
				text = "stuck: " + text
			}
			if text == "" && i < len(columns)-1 {
				text = "-"
			}
			rows[n+1] = append(rows[n+1], text)
		}
	}
	return console.Table(w, rows)
}

// line formats a row, or the titles if r is nil, for a screen of the given width.
func line(shown []column, r *watch.Row, now time.Time, width int) string {
	rest, flex := width, 0
	for _, c := range shown {
		rest -= c.width + 2
		if c.width == 0 {
			flex++
		}
	}
	var b strings.Builder
	for _, c := range shown {
		text, w := c.title, c.width
		if r != nil {
			text = c.text(*r, now)
		}
		if w == 0 {
			w = max(rest/flex, 8)
		}
		if r != nil && c.title == "HOLDER" && console.Width(text) > w && len(r.Holds) == 1 {
			text = watch.Who(r.Holds[0].Holder) // the program matters more than its host and note
		}
		text = console.Fit(text, w)
		fill := strings.Repeat(" ", w-console.Width(text))
		if c.right {
			text = fill + text
		} else {
			text += fill
		}
		b.WriteString(text + "  ")
	}
	return console.Fit(strings.TrimRight(b.String(), " "), width)
}
