package admin

import (
	"net/http"

	g "maragu.dev/gomponents"
)

// An action ends with a redirect, and the page that follows says what it did. The outcome is passed in the URL, because
// another replica may serve that page. These are the outcomes of a force-release. That of a job's action is its name.
const (
	outcomeReleased = "released"
	outcomeEnded    = "ended"
	outcomeUnread   = "unread"
)

var outcomeTexts = map[pageKind]map[string]struct{ headline, detail string }{
	oneLock: {
		outcomeReleased: {"You force-released the hold.", "Its holder was not stopped."},
		outcomeEnded:    {"Nothing was released.", "That hold had already ended. The lock may have a new holder."},
		outcomeUnread:   {"Nothing was released.", "The lock could not be read."},
	},
	oneJob: {
		actionRerun:  {headline: "You requested a rerun."},
		actionPause:  {headline: "You paused the job."},
		actionResume: {headline: "You resumed the job."},
	},
}

// showOutcome redirects to the relative URL of a lock or a job. http.Redirect would make it absolute, and so lose a
// prefix that was stripped.
func showOutcome(w http.ResponseWriter, page, outcome string) {
	w.Header().Set("Location", page+"&outcome="+outcome)
	w.WriteHeader(http.StatusSeeOther)
}

// outcome says what the action did that has led to this page, if one has.
func (s *pageData) outcome() g.Node {
	words, ok := outcomeTexts[s.kind][s.Query.Get("outcome")]
	if !ok {
		return none()
	}
	return el("p", id("outcome"), attr("role", "status"), bold(words.headline), text(" "+words.detail))
}
