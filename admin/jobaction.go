package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/client/history"
	"github.com/pawl-lock/pawl/internal/client/plan"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// The actions on a job. Each is a route, and a flag of pawl job.
const (
	actionRerun  = "rerun"
	actionPause  = "pause"
	actionResume = "resume"
)

var actionLabels = map[string]string{actionRerun: "Rerun", actionPause: "Pause", actionResume: "Resume"}

// actionsFor returns the actions that j allows now.
func actionsFor(j *watch.Job) []string {
	switch {
	case j.Pause != nil:
		return []string{actionResume}
	case j.Rerunnable != nil && !j.RerunRequested:
		return []string{actionRerun, actionPause}
	}
	return []string{actionPause}
}

// subjectOf identifies the attempt or the pause that an action applies to, so that an old form affects no later one.
func subjectOf(action string, j *watch.Job) string {
	switch {
	case action == actionRerun && j.Rerunnable != nil:
		return subjectOfRerun(*j.Rerunnable)
	case action == actionResume && j.Pause != nil:
		return j.Pause.Since.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

func subjectOfRerun(r pawl.JobRun) string { return fmt.Sprint(plan.Format(r.Tick), "/", r.Attempt) }

// mayRerun reports whether j allows a request for one of its rerunnable ticks now.
func mayRerun(j *watch.Job, r pawl.JobRun) bool { return j.Pause == nil && !r.RerunRequested }

// findSubject reports whether the job still allows the action on s.Subject. For a rerun, it sets s.Rerun.
func (s *pageData) findSubject() bool {
	if s.Action != actionRerun {
		return slices.Contains(actionsFor(s.Job), s.Action) && subjectOf(s.Action, s.Job) == s.Subject
	}
	for _, r := range s.Job.RerunnableTicks() {
		if subjectOfRerun(r) == s.Subject {
			s.Rerun = r
			return mayRerun(s.Job, r)
		}
	}
	return false
}

// serveJobAction shows the confirmation of an action (GET), or performs it (POST).
func (p *Page) serveJobAction(w http.ResponseWriter, r *http.Request, action string) {
	s := p.authorize(w, r, oneJob)
	if s == nil {
		return
	}
	ctx, stop := context.WithTimeout(r.Context(), actionTimeout)
	defer stop()
	err := s.Backend.ReadJob(ctx, s.Name)
	s.findJob()
	s.Action, s.Subject = action, r.Form.Get("of")
	outdated := s.Job == nil || !s.findSubject()
	refuse := func(status int, why string) {
		s.FormError = why
		s.write(w, status)
	}
	switch {
	case r.Method != http.MethodPost && (err != nil || outdated): // The user may have gone back after the action.
		redirect(w, s.jobPage())
	case err != nil:
		s.Impossible = true
		refuse(http.StatusBadGateway, "The job cannot be read, so nothing was changed: "+err.Error())
	case outdated:
		s.Impossible = true
		refuse(http.StatusConflict, "The state of the job is different by now. Nothing was changed.")
	case r.Method != http.MethodPost:
		s.write(w, http.StatusOK)
	case !strings.EqualFold(strings.TrimSpace(r.PostForm.Get("confirm")), action):
		refuse(http.StatusUnprocessableEntity, "Type “"+action+"” to confirm. Nothing was changed.")
	case action == actionPause && s.Reason == "":
		refuse(http.StatusUnprocessableEntity, "A pause needs a reason. Nothing was changed.")
	default:
		err := p.act(ctx, s)
		switch {
		case errors.Is(err, pawl.ErrInvalid), errors.Is(err, pawl.ErrNotHeld):
			refuse(http.StatusUnprocessableEntity, "Nothing was changed: "+err.Error())
		case err != nil:
			refuse(http.StatusBadGateway, "The backend has not confirmed the change: "+err.Error())
		default:
			s.Backend.ReadJob(ctx, s.Name) // If this fails, a later poll shows the change.
			showOutcome(w, jobLink("job", s.Job), action)
		}
	}
}

// act performs the confirmed action, and logs it.
func (p *Page) act(ctx context.Context, s *pageData) (err error) {
	locks := s.Backend.Client
	log := p.opts.Logger.With("store", s.Backend.Name, "name", s.Name, "by", s.Breaker, "reason", s.Reason)
	switch s.Action {
	case actionRerun:
		run := s.Rerun
		err = locks.RerunJob(ctx, s.Name, run.Tick, run.Attempt)
		log = log.With("tick", run.Tick, "attempt", run.Attempt)
	case actionPause:
		err = locks.PauseJob(ctx, s.Name, s.Breaker, s.Reason)
	case actionResume:
		err = locks.ResumeJob(ctx, s.Name)
	}
	log.Warn("pawl: request to "+s.Action+" a job", "err", err)
	return err
}

// jobPage returns the URL of the page's job, which need not have a history.
func (s *pageData) jobPage() string {
	return s.To("job", &watch.Lock{Backend: s.Backend, Name: s.Name}, "")
}

// jobDialog asks for the confirmation of an action, or says why it is not possible.
func (s *pageData) jobDialog() g.Node {
	label := actionLabels[s.Action]
	back := s.jobPage()
	head := nodes{el("h1", id("question"), s.question(label)), s.formError()}
	dialog := nodes{attr("open"), attr("aria-labelledby", "question")}
	if s.Impossible {
		return el("dialog", dialog, head, el("p", class("actions"), button(back, "Show the job")))
	}
	return el("dialog", dialog, el("form", attr("method", "post"), attr("action", actionLink(s.Action, s.Job, s.Subject)),
		head, s.consequences(),
		el("label", text("Reason, logged with your user name "), code(s.Breaker), text(" "),
			el("input", attr("name", "reason"), attr("value", s.Reason), flag(s.Action == actionPause, "required"),
				flag(s.Action == actionPause, "data-max-bytes", fmt.Sprint(history.MaxText)),
				attr("autocomplete", "off"), attr("maxlength", "500"), attr("autofocus"))),
		el("label", text("Type "), el("mark", text(s.Action)), text(" to confirm "),
			el("input", attr("name", "confirm"), attr("required"), attr("autocomplete", "off"))),
		confirmButtons(back, label)))
}

// consequences says what an action does.
func (s *pageData) consequences() g.Node {
	j := s.Job
	switch s.Action {
	case actionPause:
		running := "A run in progress continues."
		if j.Running != nil {
			running = "The run on " + j.Running.Node + " continues."
		}
		return el("p", text("Every tick is skipped until the job is resumed, also after a deployment. "+running))
	case actionResume:
		return el("dl", fact("Paused", s.pause(j.Pause)),
			fact("Effect", text("A run that has stopped is taken over. The ticks of the pause stay skipped, and can be rerun")))
	}
	r := &s.Rerun
	warning := j.RerunWarning(*r)
	return nodes{
		el("dl", fact("Tick", bold(s.ZonedClock(r.Tick))),
			fact("Outcome", text(r.Outcome), when(r.Node != "", func() g.Node { return text(" on " + r.Node) }), runError(r)),
			fact("When", text(j.RerunTiming(*r)))),
		when(warning != "", func() g.Node { return el("p", class("danger"), bold("Warning: "), text(warning+".")) })}
}
