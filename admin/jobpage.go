package admin

import (
	"fmt"
	"net/url"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// jobLink returns the URL of a job's page, or of an action. An action names the run or the pause that the user has seen.
func jobLink(route string, j *watch.Job) string { return actionLink(route, j, subjectOf(route, j)) }

func actionLink(route string, j *watch.Job, subject string) string {
	q := url.Values{"store": {j.Backend.Name}, "name": {j.Name}}
	if subject != "" {
		q.Set("of", subject)
	}
	return link(route, q)
}

// jobSummary is the top of a job's page: its state, and what can be done about it.
func (s *pageData) jobSummary() g.Node {
	kind, name := "answer", code(watch.Abbreviate(s.Name))
	var body g.Node
	switch j := s.Job; {
	case !s.Current && j == nil:
		kind += " stale"
		body = el("div", s.notKnown())
	case !s.Current:
		kind += " stale"
		old := s.asOf(s.Read.At)
		body = nodes{el("div", s.notKnown(), el("p", text("At that time it was "+j.State())), old.jobPresent(j)), old.jobPast(j)}
	case j == nil:
		body = el("div", el("h1", name, text(" has no history")),
			el("p", text("No node has run it in "+s.Backend.Name+", or its history was deleted or has expired")))
	default:
		state := text("is " + j.State())
		if j.State() == "ended" {
			state = text("has ended")
		}
		if j.Troubled() {
			kind += " hurts"
			state = el("em", state)
		}
		body = nodes{el("div", el("h1", name, text(" "), state), s.jobPresent(j), s.jobButtons(j)), s.jobPast(j)}
	}
	return el("section", id("answer"), class(kind), up(link("", url.Values{"jobs": {"all"}}), "All jobs"), body)
}

// jobPresent lists what the job is doing, and what it will do.
func (s *pageData) jobPresent(j *watch.Job) g.Node {
	out := nodes{}
	if j.Pause != nil {
		out = append(out, fact("Paused", s.pause(j.Pause)))
	}
	if why := j.Explanation(); why != "" {
		out = append(out, fact("Problem", text(why)))
	}
	if r := j.Running; r != nil {
		out = append(out, fact("Running", when(r.RerunRequested, func() g.Node { return text("a rerun ") }),
			text("for "), el("b", s.Ago(r.Started)), text(s.runDetails(r)+". "),
			anchor(s.To("lock", &watch.Lock{Backend: j.Backend, Name: j.Name}, ""), text("See its lock"))))
	}
	if warning := s.lockWarning(j); warning != nil {
		out = append(out, fact("Its lock", warning))
	}
	if j.Last != nil {
		out = append(out, fact("Last run", bold(j.Last.Outcome), text(s.runDetails(j.Last)), runError(j.Last)))
	}
	out = append(out, s.outstanding(j))
	if len(j.Requested) > 0 {
		first := j.Requested[0]
		out = append(out, fact("Rerun", text("of "+j.DescribeRequested(s.tickTime)+", requested "),
			el("b", s.Ago(first.RequestedAt), text(" ago")), text(": "+j.RerunTiming(first))))
	}
	next := nodes{s.nextTick(j)}
	if !j.Next.IsZero() {
		next = append(next, text(", at "+s.zonedTick(j.Next)))
	}
	if !j.Next.IsZero() && j.Pause != nil {
		next = append(next, text(". It is skipped unless the job is resumed"))
	}
	return el("dl", out, fact("Next tick", next))
}

// outstanding counts the outstanding and the dropped ticks, and offers the actions on all of them.
func (s *pageData) outstanding(j *watch.Job) g.Node {
	out := nodes{}
	if j.Outstanding > 0 {
		count := text(j.DescribeOutstanding(s.tickTime))
		if s.Current && listsOutstanding(j) {
			count = anchor("#ticks", count)
		}
		out = append(out, fact("Outstanding", count))
	}
	if j.Ticks.Dropped > 0 {
		out = append(out, fact("Dropped", text(j.DescribeDropped(s.tickTime)+
			". They have not succeeded and cannot be rerun, because the job's history had no room for them")))
	}

	isMoreThanOneRow := j.Outstanding > 1 || j.Ticks.Dropped > 0
	if actions := actionsForAll(j); isMoreThanOneRow && len(actions) > 0 && s.Current && s.Breaker != "" {
		out = append(out, el("dd", class("actions all"), g.Map(actions, func(action string) g.Node {
			label := fmt.Sprint(actionLabels[action], " all ", countForAll(action, j), "…")
			return nodes{button(actionLink(action, j, subjectAll), label), text(" ")}
		})))
	}
	return out
}

// jobPast lists the last success and the last failure, which may be older than the recent runs, and the plan.
func (s *pageData) jobPast(j *watch.Job) g.Node {
	failure := nodes{text("none")}
	if r := j.LastFailure; r != nil {
		failure = nodes{el("b", s.timeOfFailure(r))}
		if j.Last == nil || !j.Last.Started.Equal(r.Started) {
			failure = append(failure, text(", "+r.Outcome+s.runDetails(r)), runError(r))
		}
	}
	return el("dl", fact("Last success", s.lastSuccess(j)), fact("Last failure", failure),
		when(j.Expression != "", func() g.Node { return fact("Schedule", code(j.Expression)) }),
		when(j.Zone != "", func() g.Node { return fact("Time zone", text(j.Zone)) }),
		fact("Backend", text(j.Backend.Name)))
}

func runError(r *pawl.JobRun) g.Node {
	return when(r.Error != "", func() g.Node { return el("p", class("error"), fullError(r.Error)) })
}

// pause says who has paused a job, when and why.
func (s *pageData) pause(p *pawl.JobPause) g.Node {
	return nodes{text("by "), bold(p.By), text(", "), s.Ago(p.Since), text(" ago"),
		when(p.Reason != "", func() g.Node { return text(": “" + p.Reason + "”") })}
}

func (s *pageData) jobButtons(j *watch.Job) g.Node {
	return when(s.Breaker != "", func() g.Node {
		return el("p", class("actions"), g.Map(actionsFor(j), func(action string) g.Node {
			label := actionLabels[action]
			if isOnTick(action) {
				label += " latest tick"
			}
			return nodes{button(jobLink(action, j), label+"…"), text(" ")}
		}))
	})
}

// recentRuns is the rest of a job's page: its runs and skipped ticks, its actions as commands, and the ticks to rerun.
func (s *pageData) recentRuns() g.Node {
	j := s.Job
	if j == nil {
		return el("div", id("runs"))
	}
	head := nodes{}
	for _, c := range [][2]string{{"tick", "Tick"}, {"state", "Outcome"}, {"attempt", "Attempt"}, {"started", "Started"},
		{"took", "Took"}, {"node", "Node"}, {"why", "Details"}} {
		head = append(head, el("th", class(c[0]), text(c[1])))
	}
	recent := j.Recent()
	runs := el("p", text("No run is known to have ended."))
	if len(recent) > 0 {
		runs = el("table", class("runs"), attr("aria-label", "Recent runs"), el("thead", el("tr", head)),
			el("tbody", flag(!s.Current, "class", "stale"), g.Map(recent, s.recentRun)))
	}
	return el("div", id("runs"), class("rows"), el("h2", text("Recent runs")), runs,
		when(s.Current, func() g.Node { return nodes{jobCommands(j), s.rerunnableTicks(j)} }))
}

func (s *pageData) recentRun(r pawl.JobRun) g.Node {
	var attempt, started, took string
	if !r.Started.IsZero() {
		attempt, started = fmt.Sprint(r.Attempt), s.Clock(r.Started)
	}
	if r.Duration > 0 {
		took = runTime(&r)
	}
	return el("tr", flag(watch.IsFailure(&r), "class", "failing"),
		el("td", class("tick"), attr("title", exactTick(r.Tick)), bold(s.tickTime(r.Tick))),
		el("td", class("state"), text(r.Outcome)), el("td", class("attempt"), text(attempt)),
		el("td", class("started"), text(started)), el("td", class("took"), text(took)),
		el("td", class("node"), text(r.Node)),
		el("td", class("why"), briefError(watch.RunDetails(&r))))
}
