package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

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
		out = append(out, up(".", "All locks"))
	}
	r := s.Featured()
	switch {
	case s.kind == oneLock && !s.Current:
		kind += " stale"
		out = append(out, el("div", s.notKnown(), s.lastKnownHolders()))
	case r == nil && s.kind == overview && s.JobsNeedingAttention > 0 && s.Available() != "":
		count := el("span", class("warning"), text(s.jobTrouble()))
		if s.TroubledJobs > 0 {
			kind += " hurts"
			count = el("em", text(s.jobTrouble()))
		}
		out = append(out, el("div", el("h1", count),
			el("p", text(cmp.Or(s.Doubt(), "No lock is stuck in "+s.Available())),
				when(s.countHeld() > 0, func() g.Node { return nodes{text(". "), s.heldAndWaiting()} }))))
	case r == nil:
		out = append(out, s.idleSummary()...)
	default:
		if r.Severity == watch.Stuck {
			kind += " hurts"
		}
		out = append(out, el("div", el("h1", code(watch.Abbreviate(r.Name)), text(" "), headline(r)), el("dl",
			s.facts(r)...),
			s.lockButtons(r)))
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
				p = append(p, anchor(s.To("lock", x.Lock, ""), code(watch.Abbreviate(x.Name))))
				if s.hasSeveralBackends() {
					p = append(p, text(" in "+x.Backend.Name))
				}
			}
			out = append(out, el("p", p...))
		}
	}
	return el("section", append(nodes{id("answer"), class(kind)}, out...)...)
}

// up is the link to the list. The script adds the search and the page with which the user has left it.
func up(href, words string) g.Node {
	return el("p", class("up"), anchor(href, attr("rel", "up"), text(words)), text(" "), el("kbd", text("Esc")))
}

func (s *pageData) lockButtons(r *watch.Row) g.Node {
	out := nodes{class("actions")}
	if s.kind == overview {
		out = append(out, button(s.To("lock", r.Lock, ""), "See the queue"), text(" "))
	}
	if len(r.Holds) == 1 { // Of several holders, the user picks one in the queue.
		out = append(out, s.forceReleaseButton(r.Lock, r.Oldest()))
	}
	return el("p", out...)
}

// notKnown is the headline of a lock or a job that has no current reading.
func (s *pageData) notKnown() g.Node {
	name := code(watch.Abbreviate(s.Name))
	switch {
	case s.States[s.Backend].Err != nil:
		return el("h1", text(s.Backend.Name+" cannot be read, so the state of "), name, text(" is not known"),
			text(s.lastReading(s.Read.At)))
	case s.Read.Err != nil:
		return nodes{el("h1", name, text(" cannot be read, so its state is not known"+s.lastReading(s.Read.At))),
			el("p", fullError(s.Read.Err.Error()))}
	case s.Read.At.IsZero():
		return el("h1", text("Reading "), name)
	}
	return el("h1", text("The state of "), name, text(" is not known"+s.lastReading(s.Read.At)))
}

// lastReading returns a sentence that follows a headline, or "" if nothing was ever read.
func (s *pageData) lastReading(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ". The last reading was at " + s.Clock(at)
}

// lastKnownHolders says who held the lock at its last reading.
func (s *pageData) lastKnownHolders() g.Node {
	switch {
	case s.Read.At.IsZero():
		return none()
	case s.Row == nil || len(s.Row.Holds) == 0:
		return el("p", text("At that time it had no holder"))
	}
	return el("p", text("At that time it was held by "), s.holders(s.Row.Lock))
}

// idleLockSummary returns the summary of a lock without holders and waiters.
func (s *pageData) idleLockSummary() nodes {
	state, more := " is free", "Nobody holds it in "+s.Backend.Name+", and nobody waits for it"
	if e := s.Backend.HoldBack(s.Name); e != nil {
		state = " is not granted until " + s.Clock(e.End())
		more = s.Backend.Name + " has lost its latest locks, and their holders may still be working"
	}
	return nodes{el("div", el("h1", code(watch.Abbreviate(s.Name)), text(state)), el("p", text(more)))}
}

// idleSummary returns the summary when it is about no particular held lock.
func (s *pageData) idleSummary() nodes {
	say := func(title, more string, rest ...g.Node) nodes {
		return nodes{el("div", el("h1", text(title)), el("p", append(nodes{text(more)}, rest...)...))}
	}
	in := ""
	if len(s.Failed()) > 0 || len(s.Backends) < len(s.Whole.Backends) {
		in = " in " + s.Available()
	}
	switch failed := s.Failed(); {
	case s.kind == oneLock:
		return s.idleLockSummary()
	case len(failed) == 1 && len(s.Backends) == 1:
		return say(failed[0].Name+" cannot be read"+s.lastReading(s.States[failed[0]].LastSuccess), "")
	case s.Available() == "" && len(failed) > 0:
		last := slices.MaxFunc(failed, func(a, b *watch.Backend) int {
			return s.States[a].LastSuccess.Compare(s.States[b].LastSuccess)
		})
		return say("No backend can be read"+s.lastReading(s.States[last].LastSuccess), "")
	case s.Available() == "":
		return say("Connecting to the backends", "")
	case s.countHeld() > 0:
		return say(cmp.Or(s.Doubt(), "Nothing is stuck"+in), "", s.heldAndWaiting())
	case s.Doubt() != "":
		return say(s.Doubt(), "")
	}

	available := " are available."
	if !strings.Contains(s.Available(), " and ") {
		available = " is available."
	}
	rest := nodes{}
	if s.Last != nil {
		rest = nodes{text(" The last lock was "), code(watch.Abbreviate(s.Last.Name)),
			text(", " + s.Last.End + " "), when(s.Last.Unseen, func() g.Node { return text("at most ") }), s.Ago(s.Last.Till), text(" ago")}
	}
	out := say("Nothing is held"+in, s.Available()+available, rest...)
	if len(s.Jobs) > 0 {
		return out
	}
	return append(out, el("div", el("p", text("To see one here, run")), el("pre", text(s.ExampleCommand()))))
}

func (s *pageData) countHeld() (held int) {
	for _, n := range s.Counts {
		held += n
	}
	return held
}

// heldAndWaiting counts the locks and their waiters.
func (s *pageData) heldAndWaiting() g.Node {
	count, rest := fmt.Sprint(s.countHeld(), " held"), nodes{text(", nobody waits")}
	if s.Doubt() != "" && !s.HasAllLocks() {
		count, rest = "At least "+count, nil
	}
	if s.Waiting > 0 {
		rest = nodes{text(fmt.Sprintf(", %d waiting, the longest for ", s.Waiting)), s.Ago(s.Queued)}
	}
	return nodes{text(count), rest}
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
	if s.hasSeveralBackends() {
		out = append(out, fact("Backend", bold(r.Backend.Name)))
	}
	h := r.Oldest()
	if h != nil {
		since := nodes{el("b", s.Ago(h.Since)), text(", from " + s.Clock(h.Since))}
		if h.About {
			since = nodes{text("at least "), el("b", s.Ago(h.Since)), text(", first seen at " + s.Clock(h.Since))}
		}
		if r.UsualHold > 0 {
			since = append(since, text(". Usually held for "+watch.HoldTime(r.UsualHold)))
		}
		out = append(out, fact("Held by", s.holders(r.Lock)), fact("Since", since...))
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
	switch {
	case len(r.Holds) > 1:
		out = append(out, fact("Force-release?", text("Pick a holder in the queue. For the oldest: "), s.advice(r, h)))
	case h != nil:
		out = append(out, fact("Force-release?", s.advice(r, h)))
	}
	return out
}

// holders names the holders of a lock that has some.
func (s *pageData) holders(l *watch.Lock) g.Node {
	if len(l.Holds) == 1 {
		return personWithNote(l.Holds[0].Holder)
	}
	hosts := s.Hosts(l)
	return nodes{groups(s.Holders(l)), when(hosts != "", func() g.Node { return text(", on " + hosts) })}
}

// advice is [watch.Hold.Advice] with times that the browser keeps counting.
func (s *pageData) advice(r *watch.Row, h *watch.Hold) nodes {
	if h.Refusal != nil {
		return nodes{bold("Not possible."), text(" " + h.Refusal.Error())}
	}
	var out nodes
	switch h.Liveness() {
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
	if watch.Abbreviate(r.Name) != watch.Plain(r.Name) {
		out = append(out, el("dt", text("Name")), el("dd", class("whole"), code(watch.Plain(r.Name))))
	}
	out = append(out, fact("Kind", text(s.Kind(r.Lock)+", in "+r.Backend.Name)))
	if len(r.Holds) == 1 { // Those of several are in the queue.
		h := r.Oldest()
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
			out = append(out, fact("TTL", text(watch.Short(h.Lease)+" or more (estimated), "), s.Left(h.Until), text(" left")))
		}
	}
	return el("dl", out...)
}
