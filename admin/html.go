package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// The page is built with functions instead of templates. Templates call methods by name, which stops the linker from
// removing unused methods and makes a program half as large again.
var el = g.El

// text and attr are the only ways for a string into the page. They escape HTML and make control characters visible.
func text(s string) g.Node { return g.Text(watch.Plain(s)) }

func attr(name string, value ...string) g.Node {
	if len(value) == 0 {
		return g.Attr(name)
	}
	return g.Attr(name, watch.Plain(value[0]))
}

type nodes = g.Group

func class(name string) g.Node { return attr("class", name) }
func id(name string) g.Node    { return attr("id", name) }
func code(s string) g.Node     { return el("code", text(s)) }
func bold(s string) g.Node     { return el("b", text(s)) }
func none() g.Node             { return nodes{} }

// when is n if yes, and nothing else.
func when(yes bool, n func() g.Node) g.Node {
	if yes {
		return n()
	}
	return none()
}

func flag(yes bool, name string, value ...string) g.Node {
	return when(yes, func() g.Node { return attr(name, value...) })
}

func anchor(href string, inside ...g.Node) g.Node {
	return el("a", append([]g.Node{attr("href", href)}, inside...)...)
}

func button(href, words string) g.Node { return anchor(href, class("button"), text(words)) }

// fact is an entry of a definition list.
func fact(name string, value ...g.Node) g.Node {
	return nodes{el("dt", text(name)), el("dd", value...)}
}

// fullError shows the text of an error with its line breaks.
func fullError(err string) g.Node {
	var lines nodes
	for line := range strings.Lines(err) {
		if lines != nil {
			lines = append(lines, el("br"))
		}
		lines = append(lines, text(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", " ")))
	}
	return el("code", lines)
}

// briefError shows the text of an error in one line, for a table. Its tooltip has all of a long one.
func briefError(err string) g.Node {
	line := strings.Join(strings.Fields(err), " ")
	return when(line != "", func() g.Node { return el("span", attr("title", line), text(watch.Abbreviate(line))) })
}

// nameLink is the name of a lock or a job in a table. Its end stays visible when space is short.
func (s *pageData) nameLink(href, name string) g.Node {
	parts := s.Split(name)
	return anchor(href, attr("title", parts[0]+parts[1]), el("span", text(parts[0])), bold(parts[1]))
}

// document returns the whole page.
func (s *pageData) document() g.Node {
	main := nodes{s.outcome(), s.failures(), s.summary()}
	switch s.kind {
	case oneJob:
		main = append(main, s.recentRuns())
	case oneLock:
		main = append(main, s.queue(), s.more())
	default:
		main = append(main, s.tools(), s.jobs(), el("div", class("rows"),
			el("table", class("locks"), attr("aria-label", "Locks"), s.head(),
				s.body("hurting", s.Troubled()).node, s.body("quiet", s.Healthy()).node)), s.foot())
	}
	return nodes{g.Raw("<!doctype html>\n"), el("html", attr("lang", "en"), attr("data-live", s.Stream()),
		el("head",
			el("meta", attr("charset", "utf-8")),
			el("meta", attr("name", "viewport"), attr("content", "width=device-width")),
			s.title(),
			el("link", attr("rel", "icon"), attr("href", "icon.svg")),
			el("link", attr("rel", "stylesheet"), attr("href", "page.css")),
			el("script", attr("src", "page.js"), attr("defer")),
			when(s.Hold == nil && s.Action == "", func() g.Node { // A refresh would clear a form.
				return el("noscript", el("meta", attr("http-equiv", "refresh"), attr("content", "5")))
			}),
		),
		el("body", flag(s.hasSeveralBackends(), "class", "several"),
			el("header", anchor(".", class("home"), text("pawl")), s.backends(), s.fresh(),
				el("button", id("pause"), attr("aria-pressed", "false"), attr("hidden"), text("Freeze "),
					el("kbd", text("f")))),
			el("main", main...),
			when(s.Hold != nil, s.dialog),
			when(s.Action != "", s.jobDialog),
		),
	)}
}

func (s *pageData) title() g.Node { return el("title", id("title"), text(s.Title())) }

func (s *pageData) backends() g.Node {
	return el("nav", id("stores"), class("stores"), attr("aria-label", "Backends"),
		g.Map(s.Whole.Backends, func(x *watch.Backend) g.Node {
			return nodes{text(" "), anchor(s.With("store", x.Name), flag(s.Backend == x, "aria-current", "true"),
				flag(s.States[x].Err != nil, "class", "down"), bold(x.Name), el("span", text(" "+s.Whole.Held(x))))}
		}))
}

func (s *pageData) fresh() g.Node {
	return el("span", id("fresh"), text("Live, "),
		el("time", attr("data-now", fmt.Sprint(s.At.UnixMilli())), text(s.At.Format("15:04:05 MST"))))
}

// unread says that a backend which responds has locks that the list lacks.
func (s *pageData) unread(x *watch.Backend) g.Node {
	st := s.States[x]
	return when(st.Locks.Err != nil && st.Err == nil && s.kind == overview, func() g.Node {
		return el("section", class("failure"), attr("role", "alert"),
			el("h2", text(x.Name+": some locks cannot be read")), el("dl", fact("Error", fullError(st.Locks.Err.Error()))))
	})
}

func (s *pageData) failures() g.Node {
	unread := nodes{g.Map(s.Backends, s.unread), g.Map(s.Backends, s.jobsUnread)}
	return el("div", id("failures"), unread, g.Map(s.Failed(), func(x *watch.Backend) g.Node {
		st := s.States[x]
		hasRows := slices.ContainsFunc(s.Rows, func(r watch.Row) bool { return r.Backend == x }) ||
			slices.ContainsFunc(s.Jobs, func(j watch.Job) bool { return j.Backend == x })
		title, advice := x.Name+": "+st.Summary(), "Check that it is running and reachable from here."
		if !st.LastSuccess.IsZero() {
			title += " since " + s.Clock(st.LastSuccess)
		}
		if errors.Is(st.Err, pawl.ErrDenied) {
			advice = "Check the user name, password, certificate and privileges that this page uses."
		}
		return el("section", class("failure"), attr("role", "alert"),
			el("h2", text(title)),
			el("dl",
				fact("Error", fullError(st.Err.Error())),
				fact("What to do", text(advice+" The page retries every few seconds.")),
				when(hasRows && s.kind == overview, func() g.Node {
					return fact("Its data", text("Rows in italics show the last known state."))
				}),
			))
	}))
}

func (s *pageData) tools() g.Node {
	hidden := func(name, value string) g.Node {
		return when(value != "" && watch.Plain(value) == value, func() g.Node {
			return el("input", attr("type", "hidden"), attr("name", name), attr("value", value))
		})
	}
	return el("form", class("tools"), attr("role", "search"), s.names(), hidden("store", s.Query.Get("store")),
		hidden("in", s.In), hidden("jobs", s.Query.Get("jobs")),
		el("label", text("Search "), el("kbd", text("/")), text(" "),
			el("input", attr("type", "search"), attr("name", "q"), attr("value", s.Search),
				attr("placeholder", "name, holder, host, pid"), attr("maxlength", "200"),
				attr("autocomplete", "off")))) // After Back, the browser would restore the text of the later search.
}

func (s *pageData) names() g.Node {
	kind, all, filtered := "names", "All", s.In != "" || s.Backend != nil
	if len(s.Rows) == 0 && len(s.Jobs) == 0 && !filtered {
		kind += " none"
	}
	if !filtered && s.HasAllLocks() && s.hasAllJobs() {
		all = fmt.Sprint("All ", s.countFound())
	}
	below := s.Names()
	branch := func(in string, n int, current bool) g.Node {
		return nodes{text(" "), anchor(s.With("in", in), flag(current, "aria-current", "true"), code(watch.Plain(in)),
			text(fmt.Sprint(" ", n)))}
	}
	out := nodes{id("names"), class(kind), attr("aria-label", "Names"),
		anchor(s.With("in", "", "store", ""), flag(!filtered, "aria-current", "true"), text(all))}
	if s.Backend != nil {
		out = append(out, text(" "), anchor(s.With("in", ""), attr("aria-current", "true"), text("Only "+s.Backend.Name)))
	}
	if s.In != "" {
		out = append(out, branch(s.In, s.countFound(), true))
	}
	for _, b := range below {
		out = append(out, branch(b.In, b.N, false))
	}
	if n := s.More(below); n > 0 && len(below) > 0 {
		out = append(out, text(" "), el("span", text(fmt.Sprint(n, " more"))))
	}
	return el("nav", out...)
}

func (s *pageData) head() g.Node {
	cells := nodes{}
	for _, c := range [][2]string{{"lock", "Lock"}, {"kind", "Kind"}, {"who", "Held by"}, {"age", "Held for"},
		{"waiting", "Waiting"}, {"lease", "TTL"},
		{"token", "Token"}, {"store", "Backend"}, {"remark", "Status"}} {
		cells = append(cells, el("th", class(c[0]), text(c[1])))
	}
	return el("thead", el("tr", cells...))
}

// row is one lock in the table.
func (s *pageData) row(r watch.Row) g.Node {
	state := r.Severity.String()
	if r.Stale {
		s, state = s.asOf(r.Seen), "stale"
	}
	cell := func(kind string, inside ...g.Node) g.Node {
		return el("td", append([]g.Node{class(kind)}, inside...)...)
	}
	who, age, lease, token := nodes{text("nobody")}, none(), none(), ""
	if h := r.Oldest(); h != nil {
		who, age = nodes{bold(watch.Who(h.Holder)), text(" " + watch.Where(h.Holder)), note(h.Holder)}, s.HeldFor(h)
		if len(r.Holds) > 1 {
			who = nodes{bold(r.SharedBy()), text(" " + s.Hosts(r.Lock))}
		}
		if h.Token != 0 {
			token = "…" + h.Suffix()
		}
		if h.Remaining < 0 {
			lease = text("never")
		} else if !h.Until.IsZero() && !r.Stale {
			lease = el("progress", attr("max", fmt.Sprint(h.Lease.Seconds())),
				attr("data-until", fmt.Sprint(h.Until.UnixMilli())),
				flag(!s.Live, "value", fmt.Sprint(max(0, h.Until.Sub(s.At).Seconds()))),
				attr("aria-label", "remaining TTL"))
		}
	}
	waiting := ""
	if r.Waiters > 0 {
		waiting = strconv.Itoa(r.Waiters)
	}
	return el("tr", id(elementID(r.Backend, r.Name)), class(state),
		cell("lock", s.nameLink(s.To("lock", r.Lock, ""), r.Name)),
		cell("kind", text(s.Kind(r.Lock))), cell("who", who...), cell("age", age),
		cell("waiting", text(waiting)), cell("lease", lease),
		cell("token", text(token)), cell("store", text(r.Backend.Name)), cell("remark", s.remark(r.Remark)))
}

// remark is the status of a lock, with a time that the browser keeps counting.
func (s *pageData) remark(r watch.Remark) g.Node {
	out := nodes{text(r.Text)}
	if !r.Since.IsZero() {
		out = append(out, text(" "), s.Ago(r.Since))
	}
	if !r.Until.IsZero() {
		out = append(out, text(" "), s.Left(r.Until))
	}
	return out
}

// searchNote says what a filtered list may lack.
func (s *pageData) searchNote() g.Node {
	var listed time.Time // the oldest listing
	for _, x := range s.Backends {
		for _, at := range []time.Time{s.States[x].Locks.At, s.States[x].Jobs.At} {
			if listed.IsZero() || at.Before(listed) {
				listed = at
			}
		}
	}

	switch isComplete := s.HasAllLocks() && s.hasAllJobs(); {
	case s.Search == "" && s.In == "":
		return none()
	case !isComplete && s.countFound() == 0:
		return text("None of the known locks and jobs matches. There may be others.")
	case !isComplete:
		return text("There may be others.")
	case s.countFound() == 0:
		return nodes{text("No lock or job matched at the last listing, "), s.Ago(listed),
			text(" ago. A newer one is found by its exact name.")}
	}
	return nodes{text("The last listing was "), s.Ago(listed), text(" ago.")}
}

// searchScope says that a search has left out other groups or backends, and offers to search them too.
func (s *pageData) searchScope() g.Node {
	scope := nodes{}
	if s.Backend != nil && s.hasSeveralBackends() {
		scope = append(scope, text(" in "+s.Backend.Name))
	}
	if s.In != "" {
		scope = append(scope, text(" that begin with "), code(s.In))
	}
	return when(s.Search != "" && len(scope) > 0, func() g.Node {
		return nodes{text("Only the names"), scope, text(" were searched. "),
			anchor(s.With("in", "", "store", ""), text("Search all")), text(". ")}
	})
}

func (s *pageData) foot() g.Node {
	if len(s.Found) == 0 {
		return el("p", id("foot"), class("foot"), el("span", s.searchScope(), s.searchNote()))
	}
	order := " Stuck locks and warnings first, then by name. "
	if s.Search != "" {
		order = " An exact name first, then stuck locks and warnings. "
	}
	end := s.From + len(s.Shown)
	pager := func(yes bool, from int, rel, word string) g.Node {
		return when(yes, func() g.Node {
			return nodes{text(" "), anchor(s.With("from", strconv.Itoa(from)), attr("rel", rel), text(word))}
		})
	}
	return el("p", id("foot"), class("foot"),
		el("span", text(fmt.Sprintf("%d to %d of %d.", s.From+1, end, len(s.Found))),
			pager(s.From > 0, max(0, s.From-rows), "prev", "Previous"), pager(end < len(s.Found), end, "next", "Next"),
			text(order), s.searchScope(), s.searchNote()),
		text(" "), el("span", el("kbd", text("j")), text(" "), el("kbd", text("k")), text(" move, "),
			el("kbd", text("Enter")), text(" open, "),
			el("kbd", text("/")), text(" search")))
}

// person names a holder in a sentence.
func person(h pawl.Holder) g.Node {
	out := nodes{bold(watch.Who(h))}
	if host := watch.Host(h); host != "" {
		out = append(out, text(" on "+host))
	}
	if h.PID != 0 {
		out = append(out, text(fmt.Sprint(", pid ", h.PID)))
	}
	return out
}

// personWithNote also says what the holder has acquired the lock for.
func personWithNote(h pawl.Holder) g.Node {
	return nodes{person(h), when(h.Note != "", func() g.Node { return nodes{text(", for"), note(h)} })}
}

// note returns a space and the holder's note, if it has one.
func note(h pawl.Holder) g.Node {
	return when(h.Note != "", func() g.Node { return text(" “" + h.Note + "”") })
}

// groups lists labels with their counts.
func groups(all []watch.Group) g.Node {
	out := nodes{}
	for i, c := range all {
		if i > 0 {
			out = append(out, text(", "))
		}
		out = append(out, bold(watch.Who(c.Who)), text(fmt.Sprint(" ×", c.N)))
	}
	return out
}
