package top

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// Everything that these styles convey is also said in words. Red is for trouble only.
const (
	bold    = "\x1b[1m"
	red     = "\x1b[1;31m"
	yellow  = "\x1b[33m"
	dim     = "\x1b[2m"
	reverse = "\x1b[7m"
	off     = "\x1b[0m"
)

func paint(style, s string) string {
	if (style == red || style == yellow) && os.Getenv("NO_COLOR") != "" {
		style = bold
	}
	return style + s + off
}

// screen collects the lines of one frame. All text passes through console.Fit, which escapes control characters.
type screen struct {
	width int
	lines []string
}

// add adds one line, shortened to the screen's width.
func (s *screen) add(style, format string, args ...any) {
	text := console.Fit(fmt.Sprintf(format, args...), s.width)
	if style != "" {
		text = paint(style, text)
	}
	s.lines = append(s.lines, text)
}

// wrap adds text behind a label, on up to three lines.
func (s *screen) wrap(style, label, text string) {
	line, n := label, 1
	for i, word := range strings.Fields(console.Escape(text)) {
		if i > 0 && n < 3 && console.Width(line+word) > s.width {
			s.add(style, "%s", strings.TrimRight(line, " "))
			line, n = strings.Repeat(" ", len(label)), n+1
		}
		line += word + " "
	}
	s.add(style, "%s", strings.TrimRight(line, " "))
}

// draw returns the lines of the whole screen.
func (t *top) draw(width, height int) []string {
	s, footer := &screen{width: width}, &screen{width: width}
	t.footer(footer)
	height = max(0, height-len(footer.lines))
	s.add(dim, "%s", t.header())
	for _, b := range t.view.Backends {
		if st := t.view.States[b]; st.Err != nil {
			s.wrap(red, "", fmt.Sprintf("%s: %s: %v", b.Name, st.Summary(), st.Err))
		} else if err := cmp.Or(st.Locks.Err, st.Jobs.Err); err != nil {
			s.wrap(red, "", fmt.Sprintf("%s: %v", b.Name, err))
		}
	}
	t.troubledJobs(s)
	lead := t.row()
	if !t.open {
		lead = t.firstStuck()
	}
	switch {
	case lead != nil && !lead.Stale:
		t.summary(s, lead)
	case !t.open:
		t.idleSummary(s)
	case lead == nil && t.view.States[t.store].Current(t.store.LastRead(t.name)):
		if e := t.store.HoldBack(t.name); e != nil {
			s.add(bold, "%s is not granted in %s for another %s", t.name, t.store.Name, watch.Short(e.Until.Until()))
		} else {
			s.add(bold, "%s is free in %s", t.name, t.store.Name)
		}
	default:
		s.add(bold, "The state of %s in %s is not known", t.name, t.store.Name)
	}
	s.add("", "")
	if t.open {
		t.detail(s, lead, height-len(s.lines))
	} else {
		t.table(s, height-len(s.lines)-1)
	}
	for len(s.lines) < height {
		s.add("", "")
	}
	return append(s.lines[:height], footer.lines...)
}

// idleSummary is the headline while no lock is known to be stuck.
func (t *top) idleSummary(s *screen) {
	v := t.view
	var readable []string
	held := 0
	for _, b := range v.Backends {
		if v.States[b].Err == nil {
			readable = append(readable, b.Name)
			held += v.Counts[b]
		}
	}
	in := ""
	if len(readable) < len(v.Backends) {
		in = " in " + strings.Join(readable, ", ")
	}

	switch {
	case len(readable) == 0: // nothing is known
	case v.Doubt() != "":
		s.add(yellow, "%s", v.Doubt())
	case held == 0:
		s.add(bold, "No locks are held%s", in)
	case v.Waiting > 0:
		s.add(bold, "Nothing is stuck%s. %d waiting, the longest for %s", in, v.Waiting, watch.Short(v.At.Sub(v.Queued)))
	default:
		s.add(bold, "Nothing is stuck%s, and nobody is waiting", in)
	}
}

// troubledJobs names the jobs that need attention or are slow, if there are any.
func (t *top) troubledJobs(s *screen) {
	var jobs []string
	for _, j := range t.view.Jobs {
		switch {
		case t.view.IsStale(&j):
		case j.Troubled() || j.Pause != nil:
			jobs = append(jobs, j.Name+" is "+j.State())
		case j.Slow:
			jobs = append(jobs, j.Name+" runs far longer than usual")
		case j.NeedsAttention():
			jobs = append(jobs, j.Name+" has outstanding ticks")
		}
	}
	style := yellow
	if t.view.TroubledJobs > 0 {
		style = red
	}
	if len(jobs) > 0 {
		s.wrap(style, "Jobs: ", strings.Join(jobs, ", "))
	}
}

func (t *top) firstStuck() *watch.Row {
	for i := range t.view.Rows {
		if t.view.Rows[i].Severity == watch.Stuck {
			return &t.view.Rows[i]
		}
	}
	return nil
}

// header shows the time of the data, the number of locks in each backend, and the sort order.
func (t *top) header() string {
	parts := []string{"pawl top " + t.view.At.Format("15:04:05")}
	if t.frozen {
		parts[0] += " FROZEN"
	}
	for _, b := range t.view.Backends {
		parts = append(parts, b.Name+" "+t.view.Held(b))
	}
	return strings.Join(append(parts, orders[t.order].name), "   ")
}

// summary says who holds a lock since when, who waits, and whether to force-release it.
func (t *top) summary(s *screen, r *watch.Row) {
	style, state := bold, "is held"
	if r.Severity == watch.Stuck {
		style, state = red, "is stuck"
	} else if len(r.Holds) == 0 {
		state = "is free"
	}
	if len(t.view.Backends) > 1 {
		state += " in " + r.Backend.Name
	}
	if r.Refusing {
		state += ", and turns callers away"
	} else if r.Waiters > 0 {
		state += ", with " + r.WaiterCount()
	}
	s.add(style, "%s %s", console.Fit(r.Name, max(8, s.width-len(state)-1)), state)
	h := r.Oldest()
	if h == nil {
		return
	}
	age := watch.Short(t.view.At.Sub(h.Since)) + ", since " + h.Since.Local().Format("2 Jan 15:04:05")
	if h.About {
		age = "at least " + age
	}
	if r.UsualHold > 0 {
		age += " (usually " + watch.HoldTime(r.UsualHold) + ")"
	}
	s.add("", "  Holder          %s", holders(*r, t.view.At))
	s.add("", "  Held for        %s", age)
	if len(r.Queue) > 0 {
		var programs []string
		for _, c := range watch.Groups(r.Queue) {
			programs = append(programs, fmt.Sprintf("%d × %s", c.N, watch.Who(c.Who)))
		}
		label := "  Waiting         "
		if r.Standby {
			label = "  On standby      "
		}
		s.wrap("", label, fmt.Sprintf("%s; the longest for %s", strings.Join(programs, ", "),
			watch.Short(t.view.At.Sub(r.Queued))))
	}
	if t.picksHolder(r) {
		h = &r.Holds[t.selectedHolder(r)]
	}
	s.wrap("", "  Force-release?  ", r.Advice(h, t.view.At))
}

// detail lists the holders, the waiters and the earlier holders of one lock. The selected holder is within height.
func (t *top) detail(s *screen, r *watch.Row, height int) {
	entry := func(style, role string, h pawl.Holder, age, rest string) {
		who := watch.Who(h) + " " + watch.Where(h)
		width := max(16, min(48, s.width-46))
		s.add(style, "%-10s %s %8s  %s", role, console.Pad(console.Fit(who, width), width), age, rest)
	}
	if r != nil && !r.Stale {
		selected := t.selectedHolder(r)
		for i := max(0, selected-height+1); i < len(r.Holds); i++ {
			h, style, role := &r.Holds[i], "", "holder"
			if i == selected && t.picksHolder(r) {
				style, role = reverse, "holder >"
			}
			rest := h.IdentifierName() + " " + h.Identifier()
			if h.Note != "" {
				rest = "“" + h.Note + "” " + rest
			}
			entry(style, role, h.Holder, heldFor(h, t.view.At), rest)
		}
		for i, w := range r.Queue {
			entry("", fmt.Sprint("waiter ", i+1), w, watch.Short(t.view.At.Sub(w.Since)), "")
		}
	}
	for _, p := range slices.Backward(t.store.Past(t.name)) {
		took, till := watch.Short(p.Till.Sub(p.From)), p.Till.Local().Format("15:04:05")
		if p.IsLowerBound() {
			took = "≥" + took
		}
		if p.Unseen {
			till = "after " + till
		}
		entry(dim, "earlier", p.Who, took, till+", "+p.End)
	}
}

// table shows as many rows around the selected one as fit.
func (t *top) table(s *screen, height int) {
	shown := columnsFor(t.view, s.width)
	s.add(dim, "%s", line(shown, nil, t.view.At, s.width))
	from := max(0, t.at-height+1)
	for i := from; i < min(from+height, len(t.view.Rows)); i++ {
		r := &t.view.Rows[i]
		r.Backend.Want(r.Name)
		style := [...]string{"", yellow, red}[r.Severity]
		if r.Stale {
			style = dim
		}
		if i == t.at {
			style += reverse
		}
		s.add(style, "%s", line(shown, r, t.view.At, s.width))
	}
}

// footer shows the keys, the result of the last action, or the confirmation prompt. Only names are shortened in the
// prompt, never the warning or the instruction.
func (t *top) footer(s *screen) {
	switch h := t.confirming; {
	case h != nil:
		in := " in " + t.store.Name + "?"
		s.add(bold, "Force-release %s%s", console.Fit(t.name, max(1, s.width-14-console.Width(in))), in)
		s.add("", "Held by %s for %s", console.Fit(watch.Who(h.Holder)+" "+watch.Where(h.Holder), max(1, s.width-21)),
			heldFor(h, t.view.At))
		if h.Foreign {
			s.wrap(red, "", watch.DataWarning)
		}
		s.wrap(yellow, "", "If the holder is alive, the next one will work beside it.")
		s.add("", "Its %s is %s", h.IdentifierName(), h.Identifier())
		s.wrap(bold, "", fmt.Sprintf("Type %s and Enter to confirm, or Esc to cancel: %s_",
			map[string]string{"token": "its last 4 digits", "ID": "its last 4 characters"}[h.IdentifierName()], t.typed))
	case t.message != "":
		s.wrap(bold, "", t.message)
	default:
		s.add(dim, "%s", t.keys())
	}
}

// keys lists the keys that do something now.
func (t *top) keys() string {
	r, keys := t.row(), "q quit  j k move  Enter open  s sort  f freeze"
	if t.open {
		keys = "q quit  Esc back  f freeze"
	}
	if t.picksHolder(r) {
		keys += "  j k select a holder"
	}
	if r != nil && !r.Stale {
		keys += "  b force-release"
	}
	return keys
}
