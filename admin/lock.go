package admin

import (
	"fmt"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/watch"
)

func rect(b bar, y, height int, more ...g.Node) g.Node {
	return el("rect", append(nodes{attr("x", b.X), attr("width", b.W), attr("y", fmt.Sprint(y)),
		attr("height", fmt.Sprint(height))}, more...)...)
}

func svg(height int, inside ...g.Node) g.Node {
	return el("svg", append(nodes{attr("height", fmt.Sprint(height))}, inside...)...)
}

// waits returns the line of somebody who waits.
func waits(b bar, y int) g.Node {
	return nodes{rect(b, y, 2), el("circle", attr("cx", b.X), attr("cy", fmt.Sprint(y+1)), attr("r", "3"))}
}

func (p *picture) ticks() g.Node {
	return nodes{g.Map(p.Ticks, func(t tick) g.Node {
		return el("text", attr("x", t.X), attr("y", "13"), flag(t.Extra, "class", "extra"), text(t.Text))
	}), el("text", class("now"), attr("x", "100%"), attr("y", "13"), text("now"))}
}

func (p *picture) had(y, height int) g.Node {
	return el("g", class("had"), g.Map(p.Had, func(b bar) g.Node { return rect(b, y, height) }))
}

// node returns the picture beside the answer.
func (p *picture) node() g.Node {
	has := p.Has[0]
	return el("figure", svg(p.Height(), attr("role", "img"),
		attr("aria-label", "Who had it, who has it and who waits, over time"),
		p.ticks(), p.had(22, 18), rect(has, 22, 18, class("has")),
		el("text", class("on"), attr("x", has.X), attr("dx", "8"), attr("y", "35"), text(watch.Who(has.Who)+" has it")),
		el("g", class("waits"), g.Map(p.Waits, func(b bar) g.Node {
			return nodes{el("text", attr("x", b.X), attr("dx", "-7"), attr("y", fmt.Sprint(b.Y)), attr("dy", "5"),
				text(watch.Who(b.Who))), waits(b, b.Y)}
		}))), when(p.More > 0, func() g.Node { return el("figcaption", text(fmt.Sprintf("and %d more", p.More))) }))
}

// queue returns who had the lock, who has it and who waits for it, each in a line.
func (s *scene) queue() g.Node {
	out := nodes{id("queue"), class("rows")}
	var p *picture
	if s.Row != nil {
		p = s.Picture(s.Row.Lock)
	}
	if p == nil {
		return el("div", out...)
	}
	hidden := attr("aria-hidden", "true")
	line := func(kind, place string, who, age g.Node, drawn ...g.Node) g.Node {
		return el("tr", flag(kind != "", "class", kind), el("td", class("place"), text(place)),
			el("td", class("who"), who), el("td", class("age"), age),
			el("td", class("time"), svg(30, append(nodes{hidden}, drawn...)...)))
	}
	body := nodes{}
	if n := len(p.Had); n > 0 {
		holds, usual := fmt.Sprint(n, " holds"), none()
		if n == 1 {
			holds = "1 hold"
		}
		if s.Row.Usual > 0 {
			usual = s.Span(s.Row.Usual)
		}
		body = append(body, line("", "before", bold(holds), usual, p.had(7, 14)))
	}
	kind := ""
	if s.Row.Trouble == watch.Stuck {
		kind = "stuck"
	}
	for _, b := range p.Has[:min(len(p.Has), 20)] {
		body = append(body, line(kind, "has it", who(b.Who), s.Ago(b.Who.Since), rect(b, 5, 20, class("has"))))
	}
	for i, w := range s.Row.Line {
		body = append(body, line("", fmt.Sprint(i+1), who(w), s.Ago(w.Since),
			el("g", class("waits"), waits(p.bar(w, w.Since, p.to), 13))))
	}
	return el("div", append(out, el("table", class("queue"), attr("aria-label", "Queue"),
		el("thead", el("tr", el("th", class("place"), text("Line")), el("th", class("who"), text("Who")),
			el("th", class("age"), text("For")),
			el("th", class("time"), svg(16, hidden, p.ticks())))),
		el("tbody", body...)))...)
}

// who names somebody in a table.
func who(h pawl.Holder) g.Node { return nodes{bold(watch.Who(h)), text(" " + watch.Where(h))} }

func (s *scene) more() g.Node {
	out := nodes{id("more"), class("more")}
	before := nodes{}
	if len(s.Past) > 0 {
		before = nodes{el("h2", text("Who had it before")), el("table",
			el("thead", el("tr", el("th", class("place"), text("From")), el("th", class("who"), text("Who")),
				el("th", class("age"), text("Held for")),
				el("th", class("end"), text("Ended")))),
			el("tbody", g.Map(s.Ended(), func(p watch.Past) g.Node {
				return el("tr", el("td", text(s.Clock(p.From))), el("td", who(p.Who)),
					el("td", class("age"), s.Took(p)), el("td", text(watch.Plain(p.End))))
			})))}
	}
	out = append(out, el("section", before...))
	if s.Row != nil && s.Row.Oldest() != nil {
		out = append(out, el("section", el("h2", text("From a terminal")),
			el("pre", text(s.Unlock(s.Row.Lock, s.Row.Oldest())))))
	}
	return el("div", out...)
}

// dialog asks whether to break a hold.
func (s *scene) dialog() g.Node {
	h, sign := s.Hold, s.Sign()
	what := "hold"
	if h.Token != 0 {
		what = "token"
	}
	renewed := nodes{text("not seen yet")}
	switch h.Life(s.At) {
	case watch.Alive:
		renewed = nodes{el("b", s.Ago(h.Renewed), text(" ago")), text(": it is alive")}
	case watch.Session:
		renewed = nodes{text("its session with the store is "), bold("alive")}
	case watch.Never:
		renewed = nodes{text("never: it does not expire")}
	case watch.Fading:
		renewed = nodes{bold("not in time"), text(": it is free in "), s.Left(h.Until), text(" anyway")}
	}
	next := none()
	if n := s.NextIn(); n != nil {
		next = bold(watch.Who(*n))
		if n.Host != "" {
			next = nodes{next, text(" on " + watch.Plain(n.Host))}
		}
		next = nodes{next, text(" gets the lock at once. ")}
	}
	hidden := func(name, value string) g.Node {
		return el("input", attr("type", "hidden"), attr("name", name), attr("value", value))
	}
	return el("dialog", attr("open"), attr("aria-labelledby", "breaking"),
		el("form", attr("method", "post"), attr("action", "break"),
			hidden("store", s.Store.Name), hidden("name", s.Name), hidden("hold", h.ID),
			el("h1", id("breaking"), text("Break the hold on "), code(s.Brief(s.Name)), text("?")),
			when(s.Wrong != "", func() g.Node {
				return el("p", class("danger"), attr("role", "alert"), bold(s.Wrong))
			}),
			el("dl", fact("Held by", person(h.Holder)), fact("Renewed", renewed...),
				fact(map[string]string{"hold": "Hold", "token": "Token"}[what],
					el("code", text(sign[0]), el("mark", text(sign[1]))))),
			el("p", class("danger"), next,
				text(watch.Who(h.Holder)+" is not stopped: it learns of it when it renews next, and until then "),
				bold("both may write"), text(".")),
			el("label", text("The last four characters of the "+what+" "),
				el("input", attr("name", "digits"), attr("required"), attr("autocomplete", "off"),
					attr("maxlength", "4"), attr("autofocus"))),
			el("label", text("Why? It is logged, with your login "), code(s.Breaker), text(" "),
				el("input", attr("name", "reason"), attr("autocomplete", "off"), attr("maxlength", "500"))),
			el("p", class("actions"), button(s.To("lock", s.Row.Lock, ""), "Leave it"), text(" "),
				el("button", class("break"), text("Break the hold")))))
}
