package admin

import (
	"net/http"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl/internal/command/watch"
)

// An action ends with a redirect, and the page that follows says what it did. The outcome is passed in the URL, because
// another replica may serve that page. These are the outcomes of a force-release. That of a job's action is its name.
const (
	outcomeReleased = "released"
	outcomeEnded    = "ended"
	outcomeUnread   = "unread"
	outcomeRefused  = "refused"
	outcomeGone     = "gone" // no action: the dialog was requested for a hold that has ended
)

var outcomeTexts = map[pageKind]map[string]struct{ headline, detail string }{
	oneLock: {
		outcomeReleased: {"You force-released the hold.", "Its holder was not stopped."},
		outcomeEnded:    {"Nothing was released.", "That hold had already ended. The lock may have a new holder."},
		outcomeUnread:   {"Nothing was released.", "The lock could not be read."},
		outcomeRefused:  {"Nothing was released.", "It may be an application's data."},
		outcomeGone:     {headline: "That hold has ended."},
	},
	oneJob: {
		actionRerun:  {headline: "You requested a rerun."},
		actionPause:  {headline: "You paused the job."},
		actionResume: {headline: "You resumed the job."},
	},
}

// redirect leads to the relative URL of a lock or a job. http.Redirect would make it absolute, and so lose a prefix that
// was stripped.
func redirect(w http.ResponseWriter, page string) {
	w.Header().Set("Location", page)
	w.WriteHeader(http.StatusSeeOther)
}

// showOutcome is redirect with an outcome. The script removes that from the address, with all that follows it.
func showOutcome(w http.ResponseWriter, page, outcome string) { redirect(w, page+"&outcome="+outcome) }

// outcome says what the action did that has led to this page, if one has, and to what.
func (s *pageData) outcome() g.Node {
	words, ok := outcomeTexts[s.kind][s.Query.Get("outcome")]
	if !ok {
		return none()
	}
	subject := nodes{code(watch.Abbreviate(s.Name)), text(" in " + s.Backend.Name)}
	for _, p := range s.History() { // Another replica may not have seen the hold.
		if p.Who.ID == s.Query.Get("of") {
			subject = append(subject, text(", from "), person(p.Who))
			break
		}
	}
	return el("div", id("outcome"), attr("role", "status"),
		el("p", bold(words.headline), text(" "+words.detail+" ")), el("p", subject))
}
