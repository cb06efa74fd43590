package admin

import (
	"context"
	"errors"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const reportPage = "/job?store=main&name=report"

func failing(context.Context) error { return errors.New("no paper") }

// press follows a button on the page of the job "report", checks the text of its dialog, and returns the form's target.
func (s *shop) press(action string, says ...string) string {
	s.t.Helper()
	find := func(attribute, page string) string {
		m := regexp.MustCompile(attribute + `="(` + action + `\?[^"]+)"`).FindStringSubmatch(page)
		if m == nil {
			s.t.Errorf("no %s in: %s", action, words(page))
			return "/"
		}
		return "/" + html.UnescapeString(m[1])
	}
	page := s.request("GET", reportPage, asAnn).Body.String()
	_, dialog, _ := strings.Cut(s.request("GET", find("href", page), asAnn).Body.String(), "<dialog")
	for _, want := range says {
		if !strings.Contains(words(dialog), want) {
			s.t.Errorf("%q is missing in: %s", want, words(dialog))
		}
	}
	return find("action", dialog)
}

// submit posts the form of an action, and returns the page to which that leads.
func (s *shop) submit(target, confirm, reason string, as func(*http.Request), status int) (page string) {
	s.t.Helper()
	w := s.request("POST", target, func(r *http.Request) {
		r.Body = io.NopCloser(strings.NewReader(url.Values{"confirm": {confirm}, "reason": {reason}}.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		as(r)
	})
	if w.Code != status {
		s.t.Errorf("%s: status %d, want %d: %s", target, w.Code, status, words(w.Body.String()))
	}
	page = "/" + w.Header().Get("Location")
	if w.Code == http.StatusSeeOther {
		says := map[string]string{"rerun": "You requested ", "dismiss": "You ", "pause": "You paused", "resume": "You resumed"}
		s.wants(page, says[confirm])
	}
	return page
}

func TestRerunsTheAttemptThatWasShown(t *testing.T) {
	inShop(t, func(s *shop) {
		var runs atomic.Int64
		for range 3 {
			defer s.hourly("report", func(ctx context.Context) error {
				if runs.Add(1) <= 2 {
					return failing(ctx)
				}
				return nil
			})()
		}
		time.Sleep(time.Minute)
		form := s.press("rerun", "no paper", "within seconds")
		s.submit(form, "rerun", "refilled", asAnn, http.StatusSeeOther)
		s.wants(reportPage, "Rerunof the tick 12:00:00, requested")
		s.submit(form, "rerun", "", asAnn, http.StatusConflict)
		time.Sleep(time.Minute)
		s.submit(form, "rerun", "", asAnn, http.StatusConflict)
		time.Sleep(time.Minute)
		if n := runs.Load(); n != 2 {
			t.Errorf("%sone form has caused %d reruns", testkit.ViolationIf(n > 2), n-1)
		}
		s.submit(s.press("rerun"), "rerun", "", asAnn, http.StatusSeeOther)
		time.Sleep(time.Minute)
		s.wants(reportPage, "report is ok", "attempt 2no paper", "succeeded3", "failed2", "failed1")
		s.wants("/", "reportoklast failure")
		if !strings.Contains(s.log.String(), `rerun a job" store=main name=report by=ann reason=refilled`) {
			t.Errorf("the log has: %s", &s.log)
		}
	})
}

// Behind http.StripPrefix or a proxy, the page does not see the path that the browser has requested.
func TestActionsReturnToThePageUnderAStrippedPrefix(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(time.Minute)
		for target, want := range map[string]string{
			s.press("rerun"):                      "/locks/job",
			"/break?store=main&name=x&hold=ended": "/locks/lock",
		} {
			w := s.request("POST", target, func(r *http.Request) {
				r.PostForm = url.Values{"confirm": {"rerun"}}
				asAnn(r)
			})
			got, err := (&url.URL{Path: "/locks/"}).Parse(w.Header().Get("Location"))
			if err != nil || got.Path != want {
				t.Errorf("%s leads to %v (%v), want %s", target, got, err, want)
			}
		}
	})
}

func TestPausedJobIsNeitherFailingNorOverdue(t *testing.T) {
	inShop(t, func(s *shop) {
		node := func(ctx context.Context, c *pawl.Client) { c.Schedule("report", time.Minute).Run(ctx, failing) }
		stop := s.replica(node)
		time.Sleep(5 * time.Second)
		s.submit(s.press("pause"), "pause", "<b>upgrade", asAnn, http.StatusSeeOther)
		s.wants(reportPage, "report is paused", "by ann, 0 s ago: “<b>upgrade”")
		time.Sleep(3 * time.Minute)
		s.wants(reportPage, "skipped3 ticks up to this one: the job was paused")
		stop()
		time.Sleep(15 * time.Minute)
		s.wants("/", "reportpaused1by ann")
		s.wantsMetrics(`pawl_job_paused{store="main",name="report"} 1`, `pawl_job_failing{store="main",name="report"} 0`,
			`pawl_job_overdue{store="main",name="report"} 0`)
		if text := stream(s, "/live?job=1&store=main&name=report"); !strings.Contains(text, "is paused") {
			t.Errorf("the stream has: %s", text)
		}

		defer s.replica(node)()
		form := s.press("resume", "stay skipped")
		s.submit(form, "resume", "", asAnn, http.StatusSeeOther)
		time.Sleep(5 * time.Second)
		s.wants(reportPage, "report is failing")
		s.submit(s.press("pause"), "pause", "another upgrade", asAnn, http.StatusSeeOther)
		s.submit(form, "resume", "", asAnn, http.StatusConflict)
	})
}

func TestJobActionsAreProtected(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(5 * time.Second)
		if page := words(s.get(reportPage)); strings.Contains(page, "…") {
			t.Errorf("a reader is offered an action: %s", page)
		}
		for _, action := range []string{"rerun", "dismiss", "pause", "resume"} {
			form := s.press(action)
			before := s.log.Len()
			s.submit(form, action, "why", func(*http.Request) {}, http.StatusForbidden)
			s.submit(form, action, "why", func(r *http.Request) {
				asAnn(r)
				r.Header.Set("Sec-Fetch-Site", "cross-site")
			}, http.StatusForbidden)
			s.submit(form, "", "why", asAnn, http.StatusUnprocessableEntity)
			s.request("GET", form+"&reason=why&confirm="+action, asAnn)
			s.backend.Break(errors.New("connection refused"))
			s.submit(form, action, "why", asAnn, http.StatusBadGateway)
			s.backend.Break(nil)
			if s.log.Len() != before {
				t.Errorf("a refused action was performed: %s", &s.log)
			}
			s.submit(form, action, "why", asAnn, http.StatusSeeOther)
		}
		for _, reason := range []string{" ", strings.Repeat("停", 500)} {
			s.submit(s.press("pause"), "pause", reason, asAnn, http.StatusUnprocessableEntity)
		}
		s.submit("/pause?store=main&name=typo", "pause", "why", asAnn, http.StatusConflict)
		s.submit("/pause?store=other&name=report", "pause", "why", asAnn, http.StatusNotFound)
		s.wants("/job?store=main&name=typo", "typo has no history")
	})
}

func TestWarnsOfAHungRun(t *testing.T) {
	inShop(t, func(s *shop) {
		var runs atomic.Int64
		node := func(ctx context.Context, c *pawl.Client) {
			c.With(pawl.Options{MaxHold: 2 * time.Minute}).Schedule("report", 10*time.Minute).Run(ctx,
				func(context.Context) error {
					switch runs.Add(1) {
					case 1:
						return nil
					case 2:
						<-ctx.Done()
					}
					return failing(ctx)
				})
		}
		defer s.replica(node)()
		time.Sleep(11*time.Minute + 30*time.Second)
		s.wants("/", "reportrunningthe run is taking far longer than usual")
		time.Sleep(3 * time.Minute)
		const warning = "the earlier run may still execute"
		s.submit(s.press("rerun", warning), "rerun", "", asAnn, http.StatusSeeOther)
		s.wants(reportPage, "ago: it needs another node")
		defer s.replica(node)()
		time.Sleep(time.Minute)
		s.press("rerun", "no paper", warning)
	})
}

func TestRerunOfACronJobNeedsACall(t *testing.T) {
	inShop(t, func(s *shop) {
		s.locks.Schedule("report", time.Hour).RunTick(s.t.Context(), time.Now().Truncate(time.Hour), 0, failing)
		time.Sleep(5 * time.Second)
		const advice = "a rerun needs another call of its command"
		s.wants("/", "reportfailing")
		s.submit(s.press("rerun", advice), "rerun", "", asAnn, http.StatusSeeOther)
		s.wants(reportPage, "requested", advice)
	})
}

func TestRerunsAnEarlierTick(t *testing.T) {
	inShop(t, func(s *shop) {
		first := time.Now().Truncate(time.Hour)
		var runsOfFirst atomic.Int64
		defer s.hourly("report", func(ctx context.Context) error {
			if pawl.Tick(ctx).Equal(first) && runsOfFirst.Add(1) == 1 {
				return failing(ctx)
			}
			return nil
		})()
		time.Sleep(90 * time.Minute)
		s.wants(reportPage, "report is ok", "Ticks that can be rerun", "failedoutstandingno paper")
		s.wants("/?jobs=all", "reportok1")
		form := s.press("rerun", "no paper", "within seconds")
		s.submit(form, "rerun", "", asAnn, http.StatusSeeOther)
		s.wants(reportPage, "failedoutstanding, rerun requested")
		s.submit(form, "rerun", "", asAnn, http.StatusConflict)
		time.Sleep(time.Hour)
		s.submit(form, "rerun", "", asAnn, http.StatusConflict)
		if n := runsOfFirst.Load(); n != 2 {
			t.Errorf("%sone form has caused %d reruns", testkit.ViolationIf(n > 2), n-1)
		}
	})
}
