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
	holder := p.Current[0]
	bars := nodes{labelAbove(holderY, "holder", holder.Who), p.past(holderY, holderHeight),
		rect(holder, holderY, holderHeight, class("has"))}
	for i, b := range p.Waits {
		bars = append(bars, labelAbove(b.Y, fmt.Sprint("waiter ", i+1), b.Who), el("g", class("waits"), waits(b, b.Y)))
	}
	return el("figure", svg(p.Height(), attr("role", "img"), attr("aria-label", "Timeline of holders and waiters"), p.ticks(), bars),
		when(p.More > 0, func() g.Node { return el("figcaption", text(fmt.Sprintf("and %d more", p.More))) }))
}

// labelAbove names the holder or waiter of the bar at y. It is HTML, which can shorten the label and keep its end in view.
func labelAbove(y int, role string, h pawl.Holder) g.Node {
	return el("foreignObject", attr("width", "100%"), attr("y", fmt.Sprint(y-labelHeight)), attr("height", fmt.Sprint(labelHeight)),
		el("p", text(role+": "), bold(watch.Who(h)), text(" "+watch.Where(h))))
}

// queue returns a table of the previous holders, the current ones and the waiters.
func (s *pageData) queue() g.Node {
	out := nodes{id("queue"), class("rows")}
	var p *timeline
	if s.Row != nil && s.Current {
		p = s.Timeline(s.Row.Lock)
	}
	if p == nil {
		return el("div", out...)
	}
	hidden := attr("aria-hidden", "true")
	shared := len(s.Row.Holds) > 1
	row := func(attrs g.Node, position string, who, age g.Node, shapes ...g.Node) g.Node {
		return el("tr", attrs, el("td", class("place"), text(position)),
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
		body = append(body, row(none(), "earlier", bold(holds), usual, p.past(7, 14)))
	}
	shown := p.Current
	if !s.showsAllHolders() {
		shown = shown[:min(len(shown), rows)]
	}
	for i, b := range shown {
		attrs := nodes{id(elementID(s.Backend, b.Who.ID)), flag(s.Row.Severity == watch.Stuck, "class", "stuck")}
		holder := who(b.Who)
		if shared {
			holder = s.oneOfSeveral(&s.Row.Holds[i])
		}
		body = append(body, row(attrs, "holder", holder, s.HeldFor(&s.Row.Holds[i]), rect(b, 5, 20, class("has"))))
	}
	for i, w := range s.Row.Queue {
		body = append(body, row(none(), fmt.Sprint(i+1), who(w), s.Ago(w.Since),
			el("g", class("waits"), waits(p.bar(w, w.Since, p.to), 13))))
	}

	more := when(len(shown) < len(p.Current), func() g.Node {
		return el("p", text(fmt.Sprintf("%d of %d holders. ", len(shown), len(p.Current))),
			anchor(s.To("lock", s.Row.Lock, "")+"&holders=all", text("Show all")))
	})
	kind := "queue"
	if shared {
		kind += " shared"
	}
	return el("div", append(out, el("table", class(kind), attr("aria-label", "Queue"),
		el("thead", el("tr", el("th", class("place"), text("Position")), el("th", class("who"), text("Who")),
			el("th", class("age"), text("For")),
			el("th", class("time"), svg(16, hidden, p.ticks())))),
		el("tbody", body...)), more)...)
}

// oneOfSeveral describes a holder of a semaphore or a read lock, and offers to force-release it alone.
func (s *pageData) oneOfSeveral(h *watch.Hold) g.Node {
	about := nodes{who(h.Holder), note(h.Holder), el("br"), text(h.IdentifierName() + " "), code(h.Identifier())}
	if h.Liveness() == watch.Overdue {
		about = append(about, text(", "), bold("not renewed"))
	}
	return el("div", el("p", about), el("p", class("actions"), s.forceReleaseButton(s.Row.Lock, h)))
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
				return el("tr", el("td", text(s.Clock(p.From))), el("td", class("who"), who(p.Who)),
					el("td", class("age"), s.Took(p)), el("td", class("end"), text(watch.Plain(p.End))))
			})))}
	}
	out = append(out, el("section", before...))
	if s.Current && s.Row != nil && s.Row.Oldest() != nil && s.Row.Oldest().Refusal == nil {
		out = append(out, s.unlockCommand(s.Row.Oldest()))
	}
	return el("div", out...)
}

// unlockCommand offers the force-release of the oldest hold as a command.
func (s *pageData) unlockCommand(h *watch.Hold) g.Node {
	return el("section", class("command"), el("h2", text("Force-release from a terminal")),
		dataWarning(h),
		el("pre", text(s.UnlockCommand(s.Row.Lock, h))),
		when(len(s.Row.Holds) > 1, func() g.Node {
			return el("p", text("This is for the oldest holder. For another, pass its "+h.IdentifierName()+" from the queue"))
		}),
		when(s.Backend.URL == "", func() g.Node { return el("p", text("Add --backend with the URL of "+s.Backend.Name)) }))
}

func (s *pageData) formError() g.Node {
	return when(s.FormError != "", func() g.Node { return el("p", class("danger"), attr("role", "alert"), bold(s.FormError)) })
}

// question is the heading of a dialog. It names the action, the lock or job, and its backend.
func (s *pageData) question(action string) g.Node {
	return nodes{text(action + " "), code(watch.Abbreviate(s.Name)), text(" in " + s.Backend.Name + "?")}
}

// confirmButtons ends a dialog. While the page has no current state, the script disables the action and says why.
func confirmButtons(back, action string) g.Node {
	return nodes{
		el("p", id("unknown"), class("danger"), attr("role", "alert"), attr("hidden"),
			bold("Wait until the present state can be read.")),
		el("p", class("actions"), button(back, "Cancel"), text(" "), el("button", class("break"), text(action)))}
}
