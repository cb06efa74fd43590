package admin

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// An action ends with a redirect, and the page that follows says what it did. The outcome is passed in the URL, because
// another replica may serve that page. Anybody can write a URL, so a cookie confirms that this browser was sent there.
//
// These are the outcomes of a force-release. That of a job's action is its name.
const (
	outcomeReleased = "released"
	outcomeEnded    = "ended"
	outcomeUnread   = "unread"
	outcomeRefused  = "refused"
	outcomeGone     = "gone" // no action: the dialog was requested for a hold that has ended
)

// The further outcomes of a rerun or a dismissal.
const (
	outcomeWithdrawn = "withdrawn" // the tick had a request, but was not outstanding
	outcomeStarted   = "started"   // the dismissal of a tick has come too late

	outcomeRequestedAll  = "requested-all"
	outcomeRequestedNone = "requested-none"
	outcomeDismissedAll  = "dismissed-all"
	outcomeDismissedRest = "dismissed-rest"
)

var outcomeTexts = map[pageKind]map[string]struct{ headline, detail string }{
	oneLock: {
		outcomeReleased: {"You force-released the hold.", "If its holder is alive, it may keep working until it notices."},
		outcomeEnded:    {"Nothing was released.", "That hold had already ended. The lock may have a new holder."},
		outcomeUnread:   {"Nothing was released.", "The lock could not be read."},
		outcomeRefused:  {"Nothing was released.", "It may be an application's data."},
		outcomeGone:     {headline: "That hold has ended."},
	},
	oneJob: {
		actionRerun:      {headline: "You requested a rerun."},
		actionDismiss:    {headline: "You dismissed the tick."},
		outcomeWithdrawn: {headline: "You withdrew the request."},
		actionPause:      {headline: "You paused the job."},
		actionResume:     {headline: "You resumed the job."},
		outcomeStarted:   {"You were too late.", "A rerun of the tick had already started, and nothing stops it."},

		outcomeRequestedAll:  {headline: "You requested reruns of the outstanding ticks."},
		outcomeRequestedNone: {"Nothing was requested.", "A node may have run these ticks without reporting that. Check them one by one."},
		outcomeDismissedAll:  {headline: "You dismissed all outstanding ticks."},
		outcomeDismissedRest: {"You dismissed the ticks whose rerun had not started.", "Nothing stops a rerun that has."},
	},
}

// redirect leads to the relative URL of a lock or a job. http.Redirect would make it absolute, and so lose a prefix that
// was stripped.
func redirect(w http.ResponseWriter, page string) {
	w.Header().Set("Location", page)
	w.WriteHeader(http.StatusSeeOther)
}

const outcomeCookie = "pawl-outcome"

// showOutcome is redirect with an outcome. The script removes that from the address, with all that follows it.
func showOutcome(w http.ResponseWriter, page, outcome string) {
	page += "&outcome=" + outcome
	_, query, _ := strings.Cut(page, "?")
	q, _ := url.ParseQuery(query) // It is made of escaped values.
	// Without a Path, the cookie is for the directory that the browser sees, whatever prefix a proxy strips.
	http.SetCookie(w, &http.Cookie{Name: outcomeCookie, Value: digest(q), MaxAge: 60, HttpOnly: true, SameSite: http.SameSiteLaxMode})
	redirect(w, page)
}

// followsAction reports whether showOutcome has recently sent the browser to the address of r.
func followsAction(r *http.Request) bool {
	want := digest(r.URL.Query())
	return slices.ContainsFunc(r.CookiesNamed(outcomeCookie), func(c *http.Cookie) bool { return c.Value == want })
}

func digest(q url.Values) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(q.Encode()))) }

// outcomeOfAction returns the outcome of the job's action, with its subject if that is one tick. ticks are those that the
// action has returned, and s.Job is from before it.
func (s *pageData) outcomeOfAction(ticks []pawl.JobRun) string {
	hasStarted := slices.ContainsFunc(ticks, func(r pawl.JobRun) bool {
		before, _ := s.Job.RerunnableTick(r.Tick)
		return !r.Dismissed && (r.Outcome == pawl.OutcomeRunning || r.Attempt > before.Attempt)
	})
	if s.Subject == subjectAll {
		return outcomeForAll(s.Action, ticks, hasStarted || s.Job.Running != nil && s.Job.Running.Outstanding)
	}

	of := "&of=" + url.QueryEscape(s.Subject)
	switch {
	case !isOnTick(s.Action):
		return s.Action
	case s.Action == actionDismiss && hasStarted:
		return outcomeStarted + of
	case s.Action == actionDismiss && !s.Tick.Outstanding:
		return outcomeWithdrawn + of
	}
	return s.Action + of
}

func outcomeForAll(action string, ticks []pawl.JobRun, hasStarted bool) string {
	switch {
	case action == actionRerun && len(ticks) == 0:
		return outcomeRequestedNone
	case action == actionRerun:
		return outcomeRequestedAll
	case hasStarted:
		return outcomeDismissedRest
	}
	return outcomeDismissedAll
}

// isUndone reports whether the state of j contradicts the outcome of an action. A rerun that has started does not.
func isUndone(j *watch.Job, outcome, subject string) bool {
	switch tick, isUnchanged := findTick(j, subject); outcome {
	case actionPause:
		return j.Pause == nil
	case actionResume:
		return j.Pause != nil
	case actionRerun:
		return isUnchanged && !tick.RerunRequested
	case actionDismiss:
		return !tick.Dismissed
	case outcomeWithdrawn:
		return tick.RerunRequested
	}
	return false
}

// outcome says what the action did that has led to this page, if one has, and to what.
func (s *pageData) outcome() g.Node {
	outcome, of := s.Query.Get("outcome"), s.Query.Get("of")
	words, ok := outcomeTexts[s.kind][outcome]
	if !ok {
		return none()
	}
	if s.Job != nil && isUndone(s.Job, outcome, of) { // Or another replica has not read the job since, and soon will.
		return el("div", id("outcome"), attr("role", "status"), attr("hidden"))
	}

	subject := nodes{code(watch.Abbreviate(s.Name)), text(" in " + s.Backend.Name)}
	if tick, ok := tickOfSubject(of); ok {
		subject = append(subject, text(", tick "+s.tickTime(tick)))
	}
	for _, p := range s.History() { // Another replica may not have seen the hold.
		if p.Who.ID == of {
			subject = append(subject, text(", from "), person(p.Who))
			break
		}
	}
	return el("div", id("outcome"), attr("role", "status"),
		el("p", bold(words.headline), text(" "+words.detail+" ")), el("p", subject))
}
