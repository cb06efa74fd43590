package admin

import (
	"fmt"
	"strings"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl/internal/command/watch"
)

// summary says what is stuck, who holds it since when, who waits, and whether to force-release it; or that all is well.
func (s *pageData) summary() g.Node {
	if s.kind == oneJob {
		return s.jobSummary()
	}
	kind, out := "answer", nodes{}
	if s.kind == oneLock {
		out = append(out, el("p", class("up"), anchor(".", attr("rel", "up"), text("All locks")), text(" "),
			el("kbd", text("Esc"))))
	}
	r := s.Featured()
	switch {
	case r == nil && s.kind == overview && s.TroubledJobs > 0 && s.Available() != "":
		kind += " hurts"
		out = append(out, el("div", el("h1", el("em", text(s.jobTrouble()))),
			el("p", text(s.unlessSuspect("No lock is stuck in "+s.Available())))))
	case r == nil:
		out = append(out, s.idleSummary()...)
	default:
		if r.Severity == watch.Stuck {
			kind += " hurts"
		}
		actions := nodes{class("actions")}
		if s.kind == overview {
			actions = append(actions, button(s.To("lock", r.Lock, ""), "See the queue"))
		}
		if h := r.Oldest(); h != nil && s.Breaker != "" {
			actions = append(actions, text(" "), button(s.To("break", r.Lock, h.ID), "Force-release…"))
		}
		out = append(out, el("div", el("h1", code(s.Abbreviate(r.Name)), text(" "), headline(r)), el("dl",
			s.facts(r)...),
			el("p", actions...)))
		if s.kind == oneLock {
			out = append(out, s.details(r))
			break
		}
		if p := s.Timeline(r.Lock); p != nil {
			out = append(out, p.node())
		}
		if also := s.Rows[1:min(s.Stuck, 6)]; len(also) > 0 {
			p := nodes{class("also"), text("Also stuck: ")}
			for i, x := range also {
				if i > 0 {
					p = append(p, text(", "))
				}
				p = append(p, anchor(s.To("lock", x.Lock, ""), code(s.Abbreviate(x.Name))))
				if len(s.Backends) > 1 {
					p = append(p, text(" in "+x.Backend.Name))
				}
			}
			out = append(out, el("p", p...))
		}
	}
	return el("section", append(nodes{id("answer"), class(kind)}, out...)...)
}

// idleSummary returns the summary when it is about no particular held lock.
func (s *pageData) idleSummary() nodes {
	say := func(title, more string, rest ...g.Node) nodes {
		return nodes{el("div", el("h1", text(title)), el("p", append(nodes{text(more)}, rest...)...))}
	}
	in := ""
	if len(s.Failed()) > 0 {
		in = " in " + s.Available()
	}
	switch {
	case s.kind == oneLock && !s.Known:
		return nodes{el("div", el("h1", text("Reading "), code(s.Abbreviate(s.Name))))}
	case s.kind == oneLock:
		return nodes{el("div", el("h1", code(s.Abbreviate(s.Name)), text(" is free")),
			el("p", text("Nobody holds it in "+s.Backend.Name+", and nobody waits for it")))}
	case s.Available() == "" && in != "":
		return say("No backend is available", "")
	case s.Available() == "":
		return say("Connecting to the backends", "")
	case len(s.Rows) > 0:
		rest := nodes{text(", nobody waits")}
		if s.Waiting > 0 {
			rest = nodes{text(fmt.Sprintf(", %d waiting, the longest for ", s.Waiting)), s.Ago(s.Queued)}
		}
		if !s.Listed() {
			rest = append(rest, text(". There may be more: the listing is still running"))
		}
		return say(s.unlessSuspect("Nothing is stuck"+in), fmt.Sprint(len(s.Rows), " held"), rest...)
	case !s.Listed():
		return say("Listing the locks", "")
	}
	available := " are available."
	if !strings.Contains(s.Available(), " and ") {
		available = " is available."
	}
	rest := nodes{}
	if s.Last != nil {
		rest = nodes{text(" The last lock was "), code(s.Abbreviate(s.Last.Name)),
			text(", " + watch.Plain(s.Last.End) + " "), s.Ago(s.Last.Till), text(" ago")}
	}
	out := say("Nothing is held"+in, s.Available()+available, rest...)
	if len(s.Jobs) > 0 {
		return out
	}
	return append(out, el("div", el("p", text("To see one here, run")), el("pre", text(s.ExampleCommand()))))
}

// unlessSuspect returns allIsWell, or names a lock that may be stuck.
func (s *pageData) unlessSuspect(allIsWell string) string {
	if r := s.Suspect(); r != nil {
		return s.Abbreviate(r.Name) + " may be stuck in " + r.Backend.Name
	}
	return allIsWell
}

func headline(r *watch.Row) g.Node {
	wait := ""
	if r.Waiters > 0 {
		wait = ", with " + r.WaiterCount()
	}
	switch {
	case r.Severity == watch.Stuck && r.Refusing:
		return el("em", text("is stuck, and turns callers away"))
	case r.Severity == watch.Stuck:
		return el("em", text("is stuck"+wait))
	case len(r.Holds) == 0:
		return text("is free" + wait)
	case len(r.Holds) == 1 && watch.Kept(r.Holds[0].Holder):
		return text("is in its minimum hold" + wait)
	}
	return text("is held" + wait)
}

// facts returns the lines below the headline.
func (s *pageData) facts(r *watch.Row) nodes {
	out := nodes{}
	if len(s.Backends) > 1 && s.kind == overview {
		out = append(out, fact("Backend", bold(r.Backend.Name)))
	}
	h := r.Oldest()
	if h != nil {
		who := nodes{person(h.Holder)}
		if h.Note != "" {
			who = append(who, text(", for “"+watch.Plain(h.Note)+"”"))
		}
		if len(r.Holds) > 1 {
			who = nodes{groups(s.Holders(r.Lock))}
			if hosts := s.Hosts(r.Lock); hosts != "" {
				who = append(who, text(", on "+hosts))
			}
		}
		since := nodes{el("b", s.Ago(h.Since)), text(", from " + s.Clock(h.Since))}
		if h.About {
			since = nodes{text("at least "), el("b", s.Ago(h.Since)), text(", first seen at " + s.Clock(h.Since))}
		}
		if r.UsualHold > 0 {
			since = append(since, text(". Usually held for "+watch.HoldTime(r.UsualHold)))
		}
		out = append(out, fact("Held by", who...), fact("Since", since...))
	}
	switch {
	case r.Refusing:
		out = append(out, fact("Callers", text("They wait and give up, since "+s.Clock(r.Blockage.First)+" or earlier")))
	case r.Waiters > 0:
		name, who := "Waiting", groups(s.WaiterGroups(r.Lock))
		switch {
		case r.Kind == "leader":
			name = "Candidates"
		case r.Standby:
			name = "On standby"
		}
		if len(r.Queue) == 0 {
			who = bold(fmt.Sprint(r.Waiters))
		}
		out = append(out, fact(name, who, text(". Longest wait: "), s.Ago(r.Queued)))
	case r.Waiters < 0:
		out = append(out, fact("Waiting", text("Not reported by this backend")))
	}
	if h != nil {
		out = append(out, fact("Force-release?", s.advice(r, h)...))
	}
	return out
}

// advice is [watch.Hold.Advice] with times that the browser keeps counting.
func (s *pageData) advice(r *watch.Row, h *watch.Hold) nodes {
	if s.States[r.Backend].Err != nil {
		return nodes{bold("Not possible."), text(" The backend cannot be read")}
	}
	var out nodes
	switch h.Liveness(s.At) {
	case watch.Minimum:
		out = nodes{bold("No need."),
			text(" Its holder has finished. The minimum hold keeps others from starting too soon")}
		if !h.Until.IsZero() {
			out = append(out, text(", and ends in "), s.Left(h.Until))
		}
		return out
	case watch.Overdue:
		return nodes{bold("No need."), text(" It is no longer renewed, and expires in "), s.Left(h.Until)}
	case watch.Detached:
		return nodes{bold("Only if its pipeline has ended."), text(" It is from pawl acquire, and expires in "),
			s.Left(h.Until)}
	case watch.Never:
		return nodes{bold("Only if its process is gone."), text(" It never expires")}
	case watch.Unknown:
		return nodes{bold("Not yet."), text(" Its next renewal is due within "), s.Left(h.RenewalDue())}
	case watch.Session:
		out = nodes{text(" Its session is alive")}
	default:
		out = nodes{text(" It is alive, renewed "), s.Ago(h.Renewed), text(" ago")}
	}
	if r.Severity != watch.Stuck {
		return append(nodes{bold("No.")}, out...)
	}
	return nodes{bold("Not yet."), out, text(". " + h.StuckAdvice())}
}

// details returns the rest of what is known about a lock.
func (s *pageData) details(r *watch.Row) g.Node {
	out := nodes{}
	if s.Abbreviate(r.Name) != watch.Plain(r.Name) {
		out = append(out, el("dt", text("Name")), el("dd", class("whole"), code(watch.Plain(r.Name))))
	}
	out = append(out, fact("Kind", text(s.Kind(r.Lock)+", in "+r.Backend.Name)))
	for _, h := range r.Holds[:min(len(r.Holds), 4)] {
		if h.Token != 0 {
			out = append(out, fact("Token", code(fmt.Sprint(h.Token))))
		}
		if !watch.Kept(h.Holder) {
			out = append(out, fact("Hold ID", code(h.ID)))
		}
	}
	if h := r.Oldest(); h != nil {
		switch {
		case h.Remaining < 0:
			out = append(out, fact("TTL", text("none: it never expires")))
		case h.Until.IsZero():
			out = append(out, fact("TTL", text("as long as its session")))
		default:
			out = append(out, fact("TTL", text(watch.Short(h.Lease)+", "), s.Left(h.Until), text(" left")))
		}
	}
	return el("dl", out...)
}
