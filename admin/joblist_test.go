package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
)

func TestSearchCoversJobs(t *testing.T) {
	inShop(t, func(s *shop) {
		for i := range 3 {
			defer s.hourly(fmt.Sprint("invoice:", i), working(0))()
		}
		s.lock("cart")
		time.Sleep(3 * time.Second)
		s.wants("/", "All 4 invoice: 3")
		s.wants("/?in=invoice:", "invoice: 3")
		for _, target := range []string{"/?q=invoice:", "/?in=invoice:"} {
			s.wants(target, "invoice:2ok")
			s.lacks(target, "match")
		}
		s.wants("/?q=refund", "No lock or job matched at the last listing")
	})
}

// lateListing is a backend whose listing of jobs takes 10 s, and shows the time of its end.
type lateListing struct{ *memlock.Driver }

func (d lateListing) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	task.Sleep(ctx, 10*time.Second)
	return d.Driver.ListResults(ctx, prefix)
}

func TestCountOfJobsIsALowerBoundAfterAnOutage(t *testing.T) {
	inShop(t, func(s *shop) {
		for _, name := range []string{"export", "import", "report"} {
			defer s.hourly(name, failing)()
		}
		d := lateListing{s.backend.Share()}
		s.reopen(d)
		s.view(13*time.Second, "/")
		s.wants("/", "3 jobs need attention")

		d.Break(errors.New("connection refused")) // It begins and ends during the second listing.
		s.view(7*time.Second, "/")
		d.Break(nil)
		s.view(2*time.Second, reportPage)
		for range 75 {
			s.view(time.Second, reportPage) // Only this job is read before the next listing.
			if page := words(s.get("/")); !strings.Contains(page, "3 jobs need attention") {
				s.wants("/", "At least 1 job needs attention")
			}
		}
		s.wants("/", "3 jobs need attention")
		s.lacks("/", "At least")
	})
}

func TestLineBreakInAnErrorIsShownAsOne(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", func(context.Context) error { return errors.New("no paper\r\n\tin tray 2\nno <ink>") })()
		time.Sleep(3 * time.Second)
		if page := s.get(reportPage); !strings.Contains(page, "no paper<br> in tray 2<br>no &lt;ink&gt;") {
			t.Errorf("the error is not in three lines: %s", page)
		}
		s.wants("/", "no paper in tray 2 no <ink>")
		s.lacks("/", `\x0`)
		s.lacks(reportPage, `\x0`)
	})
}
