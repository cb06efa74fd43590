package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// listRarely replaces the page by one that has just listed its backend, and will not do so again for a minute.
func (s *shop) listRarely() *crowded {
	d := &crowded{Driver: s.backend.Share(), takes: time.Second}
	s.reopen(d)
	time.Sleep(4500 * time.Millisecond) // One listing alone does not set the pace.
	return d
}

func TestSearchFindsANewLockOrJobByItsExactName(t *testing.T) {
	inShop(t, func(s *shop) {
		s.lock("backup:export")
		defer s.stick("a-stuck-export")()
		defer s.hourly("a-failing-report", failing)()
		s.listRarely()
		s.lock("export")
		defer s.hourly("report", working(0))()
		time.Sleep(20 * time.Second)
		s.wants("/?q=refund", "No lock or job matched at the last listing, 21 s ago. A newer one is found by its exact name.")
		s.wants("/?q=expor", "1 to 2 of 2", "The last listing was 21 s ago")

		s.view(2*time.Second, "/?q=export", "/?q=report")
		s.wants("/?q=export", "Statusexportexclusive", "1 to 3 of 3")
		s.wants("/?q=report", "Backendreportok", "a-failing-report")
		s.lacks("/", "last listing")

		s.listRarely().Break(errors.New("connection refused"))
		time.Sleep(2 * time.Second)
		s.wants("/?q=export", "1 to 3 of 3", "There may be others")
		s.lacks("/?q=export", "last listing")
	})
}

func TestSearchStatesTheAgeOfTheOlderListing(t *testing.T) {
	inShop(t, func(s *shop) {
		s.reopen(lateListing{s.backend.Share()})
		time.Sleep(11 * time.Second)
		s.wants("/?q=refund", "at the last listing, 11 s ago")
	})
}

func TestViewedJobIsReadEverySecond(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", working(0))()
		s.listRarely()
		s.view(2*time.Second, reportPage)
		if err := s.locks.PauseJob(s.t.Context(), "report", "ann", "upgrade"); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(time.Second)
		s.wants(reportPage, "report is paused")
	})
}

func TestSearchCostsLittleHoweverManySearch(t *testing.T) {
	inShop(t, func(s *shop) {
		s.lock("cart")
		d := s.listRarely()
		cost := func(targets ...string) int {
			count := func() int { return d.Calls("Inspect") + d.Calls("Result") + int(d.listings.Load()) }
			before := count()
			s.view(10*time.Second, targets...)
			return count() - before
		}
		without := cost("/")
		if extra := cost("/?q=export", "/?q=export", "/locks.json?q=export") - without; extra > 10*2 {
			s.t.Errorf("a search costs %d requests in 10 s", extra)
		}
		time.Sleep(5 * time.Second)
		if extra := cost("/") - without; extra != 0 {
			s.t.Errorf("a search that nobody views costs %d requests in 10 s", extra)
		}
	})
}

func TestUnknownBackendIsRefused(t *testing.T) {
	inShop(t, func(s *shop) {
		for _, route := range []string{"/", "/lock", "/job", "/live", "/locks.json", "/jobs.json", "/break", "/pause"} {
			ctx, stop := context.WithTimeout(s.t.Context(), time.Second) // It would end a stream.
			defer stop()
			w := s.request("GET", route+"?store=mian&name=stock", func(r *http.Request) {
				*r = *r.WithContext(ctx)
				asAnn(r)
			})
			if want := `No backend is called "mian". Choose one of these: main.`; w.Code != http.StatusNotFound ||
				strings.TrimSpace(w.Body.String()) != want {
				s.t.Errorf("%s: %d %.100s", route, w.Code, w.Body)
			}
		}
		s.get("/?store=")
	})
}

func TestNextPageStillShowsAllJobs(t *testing.T) {
	inShop(t, func(s *shop) {
		for i := range rows + 1 {
			if _, err := s.locks.With(pawl.Options{TTL: time.Hour}).Mutex(fmt.Sprint(i)).Lock(s.t.Context()); err != nil {
				s.t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		if page := s.get("/?jobs=all"); !strings.Contains(page, `href=".?from=50&amp;jobs=all"`) {
			s.t.Errorf("the link to the next page forgets the jobs: %s", page)
		}
	})
}
