package top

import (
	"fmt"
	"os"
	"strings"

	"github.com/pawl-lock/pawl/internal/watch"
)

// What a terminal shows by these is said in words too.
const (
	bold    = "\x1b[1m"
	red     = "\x1b[1;31m"
	yellow  = "\x1b[33m"
	dim     = "\x1b[2m"
	reverse = "\x1b[7m"
	off     = "\x1b[0m"
)

func paint(how, s string) string {
	if (how == red || how == yellow) && os.Getenv("NO_COLOR") != "" {
		how = bold
	}
	return how + s + off
}

// draw returns the whole screen.
func (t *top) draw(wide, high int) []string {
	var out []string
	say := func(how, format string, args ...any) {
		text := fit(fmt.Sprintf(format, args...), wide)
		if how != "" {
			text = paint(how, text)
		}
		out = append(out, text)
	}
	say(dim, "%s", t.state())
	for _, s := range t.board.Stores {
		if st := t.view.States[s]; st.Err != nil {
			say(red, "%s does not answer: %s", s.Name, watch.Plain(st.Err.Error()))
		}
	}
	lead := t.row()
	if !t.open {
		lead = nil
		if t.view.Stuck > 0 {
			lead = t.stuck()
		}
	}
	switch {
	case lead != nil:
		t.facts(say, lead)
	case t.open:
		say(bold, "%s is free", watch.Plain(t.name))
	case len(t.view.Rows) == 0:
		say(bold, "Nothing is held")
	case t.view.Waiting > 0:
		say(bold, "Nothing is stuck. %d wait, the first for %s", t.view.Waiting,
			watch.Short(t.view.At.Sub(t.view.Queued)))
	default:
		say(bold, "Nothing is stuck, and nobody waits")
	}
	say("", "")
	if t.open {
		t.detail(say, lead)
	} else {
		t.table(say, wide, high-len(out)-2)
	}
	for len(out) < high-1 {
		out = append(out, "")
	}
	return append(out[:high-1], t.foot(wide))
}

func (t *top) stuck() *watch.Row {
	for i := range t.view.Rows {
		if t.view.Rows[i].Trouble == watch.Stuck {
			return &t.view.Rows[i]
		}
	}
	return nil
}

// state says how fresh all this is, and how much there is.
func (t *top) state() string {
	parts := []string{"pawl top " + t.view.At.Format("15:04:05")}
	if t.frozen {
		parts[0] += " FROZEN"
	}
	for _, s := range t.board.Stores {
		if t.view.States[s].Err == nil {
			parts = append(parts, fmt.Sprintf("%s %d held", s.Name, t.view.Counts[s]))
		}
	}
	return strings.Join(append(parts, orders[t.order].name), "   ")
}

type sayer = func(how, format string, args ...any)

// facts answer: what is stuck, who has it, since when, who is blocked, may I break it?
func (t *top) facts(say sayer, r *watch.Row) {
	how, state := bold, "is held"
	if r.Trouble == watch.Stuck {
		how, state = red, "is stuck"
	}
	if r.Waiters > 0 {
		state += fmt.Sprintf(", and %d wait for it", r.Waiters)
	}
	say(how, "%s %s", watch.Plain(r.Name), state)
	h := r.Oldest()
	if h == nil {
		return
	}
	since := watch.Short(t.view.At.Sub(h.Since)) + ", from " + h.Since.Format("2 Jan 15:04:05")
	if h.About {
		since = "at least " + since
	}
	if r.Usual > 0 {
		since += ". It usually takes " + watch.Short(r.Usual)
	}
	say("", "  Held by    %s", holders(*r, t.view.At))
	say("", "  Since      %s", since)
	if len(r.Line) > 0 {
		var who []string
		for _, c := range watch.Crowds(r.Line) {
			who = append(who, fmt.Sprint(watch.Who(c.Who), " ", c.N))
		}
		say("", "  Blocked    %s. The first for %s", strings.Join(who, ", "), watch.Short(t.view.At.Sub(r.Queued)))
	}
	say("", "  Break it?  %s", h.Advice(t.view.At))
}

// detail is one lock: who waits, and who had it before.
func (t *top) detail(say sayer, r *watch.Row) {
	if r != nil {
		for _, h := range r.Holds {
			say("", "has it  %-40s %8s   hold %s", watch.Who(h.Holder)+" "+watch.Where(h.Holder),
				watch.Short(t.view.At.Sub(h.Since)), watch.Plain(h.Sign()))
		}
		for i, w := range r.Line {
			say("", "%6d  %-40s %8s", i+1, watch.Who(w)+" "+watch.Where(w), watch.Short(t.view.At.Sub(w.Since)))
		}
	}
	past := t.store.Past(t.name)
	for i := len(past) - 1; i >= 0; i-- {
		p := past[i]
		say(dim, "before  %-40s %8s   %s, %s", watch.Who(p.Who)+" "+watch.Where(p.Who), watch.Short(p.Till.Sub(p.From)),
			p.Till.Format("15:04:05"), watch.Plain(p.End))
	}
}

// table shows the rows around the chosen one.
func (t *top) table(say sayer, wide, high int) {
	say(dim, "%s", line(nil, t.view.At, wide))
	from := 0
	if t.at >= high {
		from = t.at - high + 1
	}
	for i := from; i < min(from+high, len(t.view.Rows)); i++ {
		r := &t.view.Rows[i]
		r.Store.Want(r.Name)
		how := [...]string{"", yellow, red}[r.Trouble]
		if i == t.at {
			how += reverse
		}
		say(how, "%s", line(r, t.view.At, wide))
	}
}

func (t *top) foot(wide int) string {
	text := "q quit  j k move  Enter open  s sort  f freeze  b break"
	switch {
	case t.asking != nil:
		text = fmt.Sprintf("Break the hold of %s on %s, %s? Both may write for a while. The last four signs of %s, "+
			"or Esc: %s_", watch.Who(t.asking.Holder), fit(watch.Plain(t.name), 40),
			watch.Short(t.view.At.Sub(t.asking.Since)), watch.Plain(t.asking.Sign()), t.typed)
		return paint(red, fit(text, wide))
	case t.said != "":
		return paint(bold, fit(t.said, wide))
	case t.open:
		text = "q quit  Esc back  f freeze  b break"
	}
	return paint(dim, fit(text, wide))
}
