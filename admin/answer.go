package admin

import (
	"fmt"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl/internal/watch"
)

// answer says what is stuck, who has it, since when, who is blocked, and whether to break it; or that all is well.
func (s *scene) answer() g.Node {
	kind, out := "answer", nodes{}
	if s.Lock {
		out = append(out, el("p", class("up"), anchor(".", attr("rel", "up"), text("All locks")), text(" "),
			el("kbd", text("Esc"))))
	}
	r := s.Lead()
	switch {
	case r == nil:
		out = append(out, s.calm()...)
	default:
		if r.Trouble == watch.Stuck {
			kind += " hurts"
		}
		actions := nodes{class("actions")}
		if !s.Lock {
			actions = append(actions, button(s.To("lock", r.Lock, ""), "See the queue"))
		}
		if h := r.Oldest(); h != nil && s.Breaker != "" {
			actions = append(actions, text(" "), button(s.To("break", r.Lock, h.ID), "Break it…"))
		}
		out = append(out, el("div", el("h1", code(s.Brief(r.Name)), text(" "), headline(r)), el("dl", s.facts(r)...),
			el("p", actions...)))
		if s.Lock {
			out = append(out, s.details(r))
			break
		}
		if p := s.Picture(r.Lock); p != nil {
			out = append(out, p.node())
		}
		if also := s.Rows[1:min(s.Stuck, 6)]; len(also) > 0 {
			p := nodes{class("also"), text("Also stuck: ")}
			for i, x := range also {
				if i > 0 {
					p = append(p, text(", "))
				}
				p = append(p, anchor(s.To("lock", x.Lock, ""), code(s.Brief(x.Name))))
			}
			out = append(out, el("p", p...))
		}
	}
	return el("section", append(nodes{id("answer"), class(kind)}, out...)...)
}

// calm returns the answer when no lock is to be spoken of.
func (s *scene) calm() nodes {
	say := func(title, more string, rest ...g.Node) nodes {
		return nodes{el("div", el("h1", text(title)), el("p", append(nodes{text(more)}, rest...)...))}
	}
	in := ""
	if len(s.Failed()) > 0 {
		in = " in " + s.Well()
	}
	switch {
	case s.Lock && !s.Store.Knows(s.Name):
		return nodes{el("div", el("h1", text("Looking at "), code(s.Brief(s.Name))))}
	case s.Lock:
		return nodes{el("div", el("h1", code(s.Brief(s.Name)), text(" is free")),
			el("p", text("Nobody holds it in "+s.Store.Name+", and nobody waits for it")))}
	case s.Well() == "" && in != "":
		return say("No store answers", "")
	case s.Well() == "":
		return say("Looking at the stores", "")
	case len(s.Rows) > 0:
		rest := nodes{text(", nobody waits")}
		if s.Waiting > 0 {
			rest = nodes{text(fmt.Sprintf(", %d waiting, the first for ", s.Waiting)), s.Ago(s.Queued)}
		}
		if !s.Known() {
			rest = append(rest, text(". There may be more: the names are being read"))
		}
		return say("Nothing is stuck"+in, fmt.Sprint(len(s.Rows), " held"), rest...)
	case !s.Known():
		return say("Looking for locks", "")
	}
	answers := " answer."
	if len(s.Stores) == 1 {
		answers = " answers."
	}
	rest := nodes{}
	if s.Last != nil {
		rest = nodes{text(" The last lock was "), code(s.Brief(s.Last.Name)),
			text(", " + watch.Plain(s.Last.End) + " "), s.Ago(s.Last.Till), text(" ago")}
	}
	return append(say("Nothing is held"+in, s.Well()+answers, rest...),
		el("div", el("p", text("To see one here, run")), el("pre", text(s.Try()))))
}

func headline(r *watch.Row) g.Node {
	wait := ""
	if r.Waiters == 1 {
		wait = ", and 1 waits for it"
	} else if r.Waiters > 1 {
		wait = fmt.Sprintf(", and %d wait for it", r.Waiters)
	}
	switch {
	case r.Trouble == watch.Stuck:
		return el("em", text("is stuck"+wait))
	case len(r.Holds) == 0:
		return text("is free" + wait)
	}
	return text("is held" + wait)
}

// facts returns the four lines below the headline.
func (s *scene) facts(r *watch.Row) nodes {
	out := nodes{}
	h := r.Oldest()
	if h != nil {
		who := nodes{person(h.Holder)}
		if h.Note != "" {
			who = append(who, text(", for “"+watch.Plain(h.Note)+"”"))
		}
		if len(r.Holds) > 1 {
			who = nodes{crowd(s.Holders(r.Lock))}
			if hosts := s.Hosts(r.Lock); hosts != "" {
				who = append(who, text(", on "+hosts))
			}
		}
		since := nodes{el("b", s.Ago(h.Since)), text(", from " + s.Clock(h.Since))}
		if h.About {
			since = nodes{text("at least "), el("b", s.Ago(h.Since)), text(", seen first at " + s.Clock(h.Since))}
		}
		if r.Usual > 0 {
			since = append(since, text(". It usually takes "+watch.Short(r.Usual)))
		}
		out = append(out, fact("Held by", who...), fact("Since", since...))
	}
	switch {
	case r.Waiters > 0:
		name, who := "Blocked", crowd(s.Blocked(r.Lock))
		if r.Kind == "leader" {
			name = "Stand by"
		}
		if len(r.Line) == 0 {
			who = bold(fmt.Sprint(r.Waiters))
		}
		out = append(out, fact(name, who, text(". The first for "), s.Ago(r.Queued)))
	case r.Waiters < 0:
		out = append(out, fact("Blocked", text("This store does not tell")))
	}
	if h != nil {
		out = append(out, fact("Break it?", s.advice(r, h)...))
	}
	return out
}

// advice is [watch.Hold.Advice], with times that run.
func (s *scene) advice(r *watch.Row, h *watch.Hold) nodes {
	if s.States[r.Store].Err != nil {
		return nodes{bold("No need."), text(" The store does not answer: the holder stops by itself")}
	}
	var out nodes
	switch h.Life(s.At) {
	case watch.Fading:
		return nodes{bold("No need."), text(" It is not renewed any more, and free in "), s.Left(h.Until)}
	case watch.Never:
		return nodes{bold("Only if its program is gone."), text(" It never expires")}
	case watch.Unknown:
		return nodes{bold("Not yet."), text(" Whether its holder is alive shows in "), s.Left(h.Sure()),
			text(" at most")}
	case watch.Session:
		out = nodes{text(" Its session with the store is alive")}
	default:
		out = nodes{text(" It is alive, renewed "), s.Ago(h.Renewed), text(" ago")}
	}
	if r.Trouble != watch.Stuck {
		return append(nodes{bold("No.")}, out...)
	}
	stop := ": stop its program first"
	if h.PID != 0 {
		stop = fmt.Sprintf(": stop pid %d first", h.PID)
	}
	return append(append(nodes{bold("Not yet.")}, out...), text(stop))
}

// details are for those who look closer.
func (s *scene) details(r *watch.Row) g.Node {
	out := nodes{}
	if s.Brief(r.Name) != watch.Plain(r.Name) {
		out = append(out, el("dt", text("Name")), el("dd", class("whole"), code(watch.Plain(r.Name))))
	}
	out = append(out, fact("Kind", text(s.Kind(r.Lock)+", in "+r.Store.Name)))
	for _, h := range r.Holds[:min(len(r.Holds), 4)] {
		if h.Token != 0 {
			out = append(out, fact("Token", code(fmt.Sprint(h.Token))))
		}
		out = append(out, fact("Hold", code(watch.Plain(h.ID))))
	}
	if h := r.Oldest(); h != nil {
		switch {
		case h.Remaining < 0:
			out = append(out, fact("Lease", text("none: it never expires")))
		case h.Until.IsZero():
			out = append(out, fact("Lease", text("as long as its session")))
		default:
			out = append(out, fact("Lease", text(watch.Short(h.Lease)+", "), s.Left(h.Until), text(" left")))
		}
	}
	return el("dl", out...)
}
