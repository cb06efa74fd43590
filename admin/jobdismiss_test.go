package admin

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

func TestDismissedTickCanStillBeRerun(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failingAt(0, 0))()
		time.Sleep(90 * time.Minute)
		s.wants(reportPage, "pawl job --rerun --all report")
		form := s.press("dismiss", "Dismiss a tick of report in main?", "12:00:00", "no paper", "no longer outstanding")
		s.wants(s.submit(form, "dismiss", "billed by hand", asAnn, http.StatusSeeOther), "tick 12:00:00", "faileddismissed")
		s.lacks(reportPage, "Outstanding", "dismiss?", "--all")
		s.submit(form, "dismiss", "", asAnn, http.StatusConflict)
		const logged = `dismiss a tick of a job" store=main name=report by=ann reason="billed by hand" ` +
			`tick=1999-12-31T12:00:00.000-12:00 attempt=1 err=<nil>`
		if !strings.Contains(s.log.String(), logged) {
			t.Errorf("the log has: %s", &s.log)
		}

		s.submit(s.press("rerun"), "rerun", "", asAnn, http.StatusSeeOther)
		time.Sleep(time.Minute)
		s.wants(reportPage, "12:00:00succeeded2")
	})
}

func TestDismissalAppliesOnlyToTheAttemptThatWasShown(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(time.Minute)
		s.wants(reportPage, "pawl job --dismiss --tick 1999-12-31T12:00:00-12:00 report")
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
			if _, err := s.page.act(s.t.Context(), checked); !errors.Is(err, pawl.ErrInvalid) {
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
		s.wants(reportPage, "13:00:00succeeded")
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

// pressAll is press for the action on all ticks.
func (s *shop) pressAll(action string, says ...string) (form string) {
	s.t.Helper()
	if form = s.press(action, says...); !strings.Contains(form, "of=all") {
		s.t.Fatalf("the first form for %s is %s", action, form)
	}
	return form
}

// confirmAll submits the form of an action on all ticks, and returns the page that follows.
func (s *shop) confirmAll(action string, says ...string) string {
	s.t.Helper()
	return s.submit(s.pressAll(action, says...), action, "refilled", asAnn, http.StatusSeeOther)
}

func TestAllFailedTicksAreRerunInOneDialog(t *testing.T) {
	inShop(t, func(s *shop) {
		s.page.Close() // Its polls would take long.
		stop := s.replica(func(ctx context.Context, c *pawl.Client) { c.Schedule("report", time.Minute).Run(ctx, failing) })
		time.Sleep(299*time.Minute + time.Second)
		stop()
		s.reopen(s.backend.Share())
		time.Sleep(time.Second)
		form := s.pressAll("rerun", "300 ticks, the oldest", "within seconds")
		s.submit(form, "rerun", "", func(*http.Request) {}, http.StatusForbidden)
		s.submit(form, "dismiss", "", asAnn, http.StatusUnprocessableEntity)
		s.wants(s.confirmAll("rerun"), "You requested reruns", "and 299 more")
		time.Sleep(time.Second)
		s.wants("/", "300 reruns requested")
		s.lacks(reportPage, "Rerun all", "--rerun --all")
		s.submit(form, "rerun", "", asAnn, http.StatusConflict)
		const logged = `rerun all outstanding ticks of a job" store=main name=report by=ann reason=refilled ticks=300 err=<nil>`
		if !strings.Contains(s.log.String(), logged) {
			t.Errorf("the log has: %s", &s.log)
		}

		var runs atomic.Int64
		defer s.replica(func(ctx context.Context, c *pawl.Client) {
			c.Schedule("report", time.Minute).Run(ctx, func(context.Context) error { runs.Add(1); return nil })
		})()
		time.Sleep(30 * time.Second)
		s.lacks(reportPage, "Outstanding")
		if n := runs.Load(); n != 300 {
			t.Errorf("%s300 ticks have had %d reruns", testkit.ViolationIf(n > 300), n)
		}
	})
}

func TestActionsOnAllDuringAPauseAndARerun(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failingAt(10*time.Minute, 0, 1, 2))()
		time.Sleep(150 * time.Minute)
		s.wants(reportPage, "--rerun --all", "--dismiss --all")
		if page := words(s.get(reportPage)); strings.Contains(page, "all 3") {
			t.Errorf("a user who may not act has the buttons: %s", page)
		}

		s.confirmAll("rerun")
		time.Sleep(time.Minute)
		s.lacks(reportPage, "Rerun all")
		s.wants(s.confirmAll("dismiss"), "You dismissed the ticks whose rerun had not started", "Outstanding1 tick")
		s.lacks(reportPage, "Dismiss all", "--all")
	})
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(150 * time.Minute)
		s.submit(s.press("pause"), "pause", "upgrade", asAnn, http.StatusSeeOther)
		s.lacks(reportPage, "Rerun all", "--rerun")
		s.wants(s.confirmAll("dismiss", "3 ticks"), "You dismissed all outstanding ticks")
		s.lacks(reportPage, "Outstanding")
	})
}

// A node starts the rerun after the page has checked the form, and before the dismissal is written.
func TestDismissalThatComesTooLateSaysSo(t *testing.T) {
	inShop(t, func(s *shop) {
		stop := s.hourly("report", failing)
		time.Sleep(time.Minute)
		stop()
		s.change(s.locks.RerunTicks, pawl.TickSelection{All: true})
		form := s.press("dismiss")

		var startNode atomic.Pointer[func()]
		s.reopen(beforeWrite{s.backend.Share(), &startNode})
		time.Sleep(3 * time.Second)
		startNode.Store(new(func() {
			stop = s.hourly("report", working(time.Minute))
			time.Sleep(time.Second)
		}))
		page := s.submit(form, "dismiss", "", asAnn, http.StatusSeeOther)
		defer stop()
		s.wants(page, "A rerun of the tick had already started", "Runninga rerun")
		s.lacks(page, "You dismissed", "You withdrew")
	})
}

// beforeWrite is a backend that calls a function once, before it stores a result.
type beforeWrite struct {
	*memlock.Driver
	f *atomic.Pointer[func()]
}

func (d beforeWrite) PutResult(ctx context.Context, name string, value []byte, keep time.Duration) error {
	if f := d.f.Swap(nil); f != nil {
		(*f)()
	}
	return d.Driver.PutResult(ctx, name, value, keep)
}
