package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

func TestDismissedTickCanStillBeRerun(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failingAt(0, 0))()
		time.Sleep(90 * time.Minute)
		s.wants(reportPage, "pawl job --rerun --all report")
		form := s.press("dismiss", "Dismiss a tick of report in main?", "00:00:00", "no paper", "no longer outstanding")
		s.wants(s.submit(form, "dismiss", "billed by hand", asAnn, http.StatusSeeOther), "tick 00:00:00", "faileddismissed")
		s.lacks(reportPage, "Outstanding", "dismiss?", "--all")
		s.submit(form, "dismiss", "", asAnn, http.StatusConflict)
		const logged = `dismiss a tick of a job" store=main name=report by=ann reason="billed by hand" ` +
			`tick=2000-01-01T00:00:00.000Z attempt=1 err=<nil>`
		if !strings.Contains(s.log.String(), logged) {
			t.Errorf("the log has: %s", &s.log)
		}

		s.submit(s.press("rerun"), "rerun", "", asAnn, http.StatusSeeOther)
		time.Sleep(time.Minute)
		s.wants(reportPage, "00:00:00succeeded2")
	})
}

func TestDismissalAppliesOnlyToTheAttemptThatWasShown(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(time.Minute)
		s.wants(reportPage, "pawl job --dismiss --tick 2000-01-01T00:00:00Z report")
		form := s.press("dismiss", "stays failing")
		s.change(s.locks.RerunTicks, pawl.TickSelection{All: true})
		time.Sleep(time.Minute)
		s.submit(form, "dismiss", "", asAnn, http.StatusConflict)
		s.wants(reportPage, "Outstanding1 tick")
	})
}

// A further attempt ends after the page has checked the form, and before it acts.
func TestActionIsRefusedAfterAFurtherAttempt(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(time.Minute)
		checked := s.page.pageData(httptest.NewRequest("GET", reportPage, nil), oneJob)
		checked.Tick = *checked.Job.Rerunnable
		s.change(s.locks.RerunTicks, pawl.TickSelection{All: true})
		time.Sleep(time.Minute)
		for _, action := range []string{actionRerun, actionDismiss} {
			checked.Action = action
			if err := s.page.act(s.t.Context(), checked); !errors.Is(err, pawl.ErrInvalid) {
				t.Errorf("%s of an earlier attempt: %v, want ErrInvalid", action, err)
			}
		}
	})
}

func TestDismissalWithdrawsARequestAlsoDuringAPause(t *testing.T) {
	for tick, c := range map[string]struct {
		request       pawl.TickSelection
		says, outcome string
	}{
		"failed":    {pawl.TickSelection{Tick: tickAt(0)}, "no longer outstanding", "You dismissed the tick"},
		"succeeded": {pawl.TickSelection{Tick: tickAt(1), Succeeded: true}, "succeeded", "You withdrew the request"},
	} {
		t.Run(tick, func(t *testing.T) {
			inShop(t, func(s *shop) {
				stop := s.hourly("report", failingAt(0, 0))
				time.Sleep(90 * time.Minute)
				stop()
				s.change(s.locks.RerunTicks, c.request)
				s.submit(s.press("pause"), "pause", "a mistake", asAnn, http.StatusSeeOther)
				s.wants(reportPage, "it waits for the end of the pause")
				s.lacks(reportPage, "rerun?")

				form := s.press("dismiss", "The request for its rerun is withdrawn", c.says)
				s.wants(s.submit(form, "dismiss", "", asAnn, http.StatusSeeOther), c.outcome)
				s.submit(s.press("resume"), "resume", "", asAnn, http.StatusSeeOther)
				defer s.hourly("report", working(0))()
				time.Sleep(10 * time.Minute)
				if recent := s.jobs("").Jobs[0].Recent; len(recent) != 2 {
					t.Errorf("the job has had %d runs, want 2", len(recent))
				}
			})
		})
	}
}

func TestTickOfAPauseIsRerunOnlyByItsOwnLink(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", working(0))()
		time.Sleep(time.Minute)
		s.submit(s.press("pause"), "pause", "upgrade", asAnn, http.StatusSeeOther)
		time.Sleep(time.Hour)
		s.submit(s.press("resume"), "resume", "", asAnn, http.StatusSeeOther)
		if links := s.links(reportPage, "rerun"); len(links) != 1 {
			t.Errorf("the page offers %q, want only the link of the tick's row", links)
		}
		s.lacks(reportPage, "--rerun", "Dismiss", "Outstanding")

		s.submit(s.press("rerun", "the job was paused"), "rerun", "", asAnn, http.StatusSeeOther)
		time.Sleep(time.Minute)
		s.wants(reportPage, "01:00:00succeeded")
	})
}

func TestOutcomeEndsWhenTheActionIsUndone(t *testing.T) {
	inShop(t, func(s *shop) {
		stop := s.hourly("report", failing)
		time.Sleep(time.Minute)
		stop()
		for _, c := range []struct {
			action string
			undo   func()
		}{
			{"rerun", func() { s.change(s.locks.DismissTicks, pawl.TickSelection{All: true}) }},
			{"pause", func() { s.submit(s.press("resume"), "resume", "", asAnn, http.StatusSeeOther) }},
			{"rerun", nil},
			{"dismiss", func() { s.change(s.locks.RerunTicks, pawl.TickSelection{Tick: tickAt(0)}) }},
			{"pause", nil},
			{"resume", func() { s.submit(s.press("pause"), "pause", "again", asAnn, http.StatusSeeOther) }},
		} {
			page := s.submit(s.press(c.action), c.action, "why", asAnn, http.StatusSeeOther)
			if c.undo != nil {
				c.undo()
				s.lacks(page, "You ")
			}
		}
	})
}
