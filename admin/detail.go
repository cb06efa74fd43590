package admin

import (
	"fmt"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

func rect(b bar, y, height int, more ...g.Node) g.Node {
	return el("rect", append(nodes{attr("x", b.X), attr("width", b.W), attr("y", fmt.Sprint(y)),
		attr("height", fmt.Sprint(height))}, more...)...)
}

func svg(height int, inside ...g.Node) g.Node {
	return el("svg", append(nodes{attr("height", fmt.Sprint(height))}, inside...)...)
}

// waits draws one waiter.
func waits(b bar, y int) g.Node {
	return nodes{rect(b, y, 2), el("circle", attr("cx", b.X), attr("cy", fmt.Sprint(y+1)), attr("r", "3"))}
}

func (p *timeline) ticks() g.Node {
	return nodes{g.Map(p.Ticks, func(t tick) g.Node {
		return el("text", attr("x", t.X), attr("y", "13"), flag(t.Extra, "class", "extra"), text(t.Text))
	}), el("text", class("now"), attr("x", "100%"), attr("y", "13"), text("now"))}
}

func (p *timeline) past(y, height int) g.Node {
	return el("g", class("had"), g.Map(p.Past, func(b bar) g.Node { return rect(b, y, height) }))
}

// node returns the timeline beside the summary.
func (p *timeline) node() g.Node {
	has := p.Current[0]
	return el("figure", svg(p.Height(), attr("role", "img"),
		attr("aria-label", "Timeline of holders and waiters"),
		p.ticks(), p.past(22, 18), rect(has, 22, 18, class("has")),
		el("text", class("on"), attr("x", has.X), attr("dx", "8"), attr("y", "35"), text(watch.Who(has.Who))),
		el("g", class("waits"), g.Map(p.Waits, func(b bar) g.Node {
			return nodes{el("text", attr("x", b.X), attr("dx", "-7"), attr("y", fmt.Sprint(b.Y)), attr("dy", "5"),
				text(watch.Who(b.Who))), waits(b, b.Y)}
		}))), when(p.More > 0, func() g.Node { return el("figcaption", text(fmt.Sprintf("and %d more", p.More))) }))
}

// queue returns a table of the previous holders, the current ones and the waiters.
func (s *pageData) queue() g.Node {
	out := nodes{id("queue"), class("rows")}
	var p *timeline
	if s.Row != nil {
		p = s.Timeline(s.Row.Lock)
	}
	if p == nil {
		return el("div", out...)
	}
	hidden := attr("aria-hidden", "true")
	row := func(kind, position string, who, age g.Node, shapes ...g.Node) g.Node {
		return el("tr", flag(kind != "", "class", kind), el("td", class("place"), text(position)),
			el("td", class("who"), who), el("td", class("age"), age),
			el("td", class("time"), svg(30, append(nodes{hidden}, shapes...)...)))
	}
	body := nodes{}
	if n := len(p.Past); n > 0 {
		holds, usual := fmt.Sprint(n, " holds"), none()
		if n == 1 {
			holds = "1 hold"
		}
		if s.Row.UsualHold > 0 {
			usual = s.HoldTime(s.Row.UsualHold)
		}
		body = append(body, row("", "earlier", bold(holds), usual, p.past(7, 14)))
	}
	kind := ""
	if s.Row.Severity == watch.Stuck {
		kind = "stuck"
	}
	for _, b := range p.Current[:min(len(p.Current), 20)] {
		body = append(body, row(kind, "holder", who(b.Who), s.Ago(b.Who.Since), rect(b, 5, 20, class("has"))))
	}
	for i, w := range s.Row.Queue {
		body = append(body, row("", fmt.Sprint(i+1), who(w), s.Ago(w.Since),
			el("g", class("waits"), waits(p.bar(w, w.Since, p.to), 13))))
	}
	return el("div", append(out, el("table", class("queue"), attr("aria-label", "Queue"),
		el("thead", el("tr", el("th", class("place"), text("Position")), el("th", class("who"), text("Who")),
			el("th", class("age"), text("For")),
			el("th", class("time"), svg(16, hidden, p.ticks())))),
		el("tbody", body...)))...)
}

// who names a holder or waiter in a table.
func who(h pawl.Holder) g.Node { return nodes{bold(watch.Who(h)), text(" " + watch.Where(h))} }

func (s *pageData) more() g.Node {
	out := nodes{id("more"), class("more")}
	before := nodes{}
	if len(s.Past) > 0 {
		before = nodes{el("h2", text("Previous holders")), el("table",
			el("thead", el("tr", el("th", class("place"), text("From")), el("th", class("who"), text("Who")),
				el("th", class("age"), text("Held for")),
				el("th", class("end"), text("Ended")))),
			el("tbody", g.Map(s.History(), func(p watch.Past) g.Node {
				return el("tr", el("td", text(s.Clock(p.From))), el("td", who(p.Who)),
					el("td", class("age"), s.Took(p)), el("td", text(watch.Plain(p.End))))
			})))}
	}
	out = append(out, el("section", before...))
	if s.Row != nil && s.Row.Oldest() != nil {
		out = append(out, el("section", el("h2", text("Force-release from a terminal")),
			el("pre", text(s.UnlockCommand(s.Row.Lock, s.Row.Oldest()))),
			when(s.Backend.URL == "", func() g.Node {
				return el("p",
					text("Add --backend with the URL of "+s.Backend.Name))
			})))
	}
	return el("div", out...)
}

// dialog asks for the confirmation of a force-release.
func (s *pageData) dialog() g.Node {
	h, sign := s.Hold, s.Identifier()
	label, what := "Hold ID", "hold ID"
	if h.Token != 0 {
		label, what = "Token", "token"
	}
	renewed := nodes{text("not seen yet")}
	switch h.Liveness(s.At) {
	case watch.Alive:
		renewed = nodes{el("b", s.Ago(h.Renewed), text(" ago")), text(": it is alive")}
	case watch.Session:
		renewed = nodes{text("its session is "), bold("alive")}
	case watch.Minimum:
		renewed = nodes{text("no: its holder has finished, and this is its minimum hold")}
	case watch.Detached:
		renewed = nodes{text("never: it is from pawl acquire, and expires in "), s.Left(h.Until)}
	case watch.Never:
		renewed = nodes{text("never: it does not expire")}
	case watch.Overdue:
		renewed = nodes{bold("not in time"), text(": it expires in "), s.Left(h.Until), text(" anyway")}
	}
	warning := nodes{text(watch.Who(h.Holder) + " is not stopped. It finds out by its next renewal, and until then "),
		bold("both may write"), text(".")}
	if watch.Kept(h.Holder) {
		warning = nodes{text("The work that the minimum hold protects "), bold("may run again early"), text(".")}
	}
	if h.Liveness(s.At) == watch.Detached {
		warning = nodes{text("Its pipeline is not stopped. It finds out at pawl release, and until then "),
			bold("both may write"), text(".")}
	}
	next := none()
	if n := s.NextIn(); n != nil {
		next = bold(watch.Who(*n))
		if host := watch.Host(*n); host != "" {
			next = nodes{next, text(" on " + host)}
		}
		next = nodes{next, text(" gets the lock at once. ")}
	}
	// The lock is named in the URL: a hidden field would not carry every byte of a name unchanged.
	return el("dialog", attr("open"), attr("aria-labelledby", "breaking"),
		el("form", attr("method", "post"), attr("action", s.To("break", s.Row.Lock, h.ID)),
			el("h1", id("breaking"), text("Force-release "), code(s.Abbreviate(s.Name)), text("?")),
			s.formError(),
			el("dl", fact("Held by", person(h.Holder)), fact("Renewed", renewed...),
				fact(label,
					el("code", text(sign[0]), el("mark", text(sign[1]))))),
			el("p", class("danger"), next,
				warning),
			el("label", text("The last four characters of the "+what+" "),
				el("input", attr("name", "digits"), attr("required"), attr("autocomplete", "off"),
					attr("maxlength", "4"), attr("autofocus"))),
			el("label", text("Reason, logged with your user name "), code(s.Breaker), text(" "),
				el("input", attr("name", "reason"), attr("autocomplete", "off"), attr("maxlength", "500"))),
			el("p", class("actions"), button(s.To("lock", s.Row.Lock, ""), "Cancel"), text(" "),
				el("button", class("break"), text("Force-release")))))
}

func (s *pageData) formError() g.Node {
	return when(s.FormError != "", func() g.Node { return el("p", class("danger"), attr("role", "alert"), bold(s.FormError)) })
}
