package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// hourly runs a job on a replica of its own.
func (s *shop) hourly(name string, fn func(context.Context) error) (stop func()) {
	return s.replica(func(ctx context.Context, c *pawl.Client) {
		c.With(pawl.Options{Holder: "shop@web-1"}).Schedule(name, time.Hour).Run(ctx, fn)
	})
}

func (s *shop) jobs(query string) (out jobsJSON) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.get("/jobs.json"+query)), &out); err != nil {
		s.t.Fatal(err)
	}
	return out
}

func TestShowsWhenAJobLastSucceeded(t *testing.T) {
	inShop(t, func(s *shop) {
		midnight := time.Now().Truncate(time.Hour)
		stop := s.hourly("report", func(ctx context.Context) error {
			time.Sleep(5 * time.Minute)
			if pawl.Tick(ctx).After(midnight) {
				return errors.New("no paper")
			}
			return nil
		})
		time.Sleep(3 * time.Minute)
		s.wants("/", "Nothing is stuck", "reportrunningstarted 3 min ago on shop@web-1 (pid")
		s.wantsMetrics(`pawl_job_running{store="main",name="report"} 1`,
			`pawl_job_last_success_timestamp_seconds{store="main",name="report"} 0`)

		time.Sleep(7 * time.Minute)
		s.wants("/", "reportok5 min ago, took 5 min", "in 50 min")
		s.wants(reportPage, "succeeded after 5 min on shop@web-1", "Schedule@every 1h")

		time.Sleep(time.Hour)
		s.wants("/", "1 job needs attention", "reportfailing1failed: no paper65 min ago")
		s.wants(reportPage, "report is failing", "failed after 5 min")
		s.wantsMetrics(`pawl_job_failing{store="main",name="report"} 1`, `pawl_job_overdue{store="main",name="report"} 0`,
			`pawl_job_running{store="main",name="report"} 0`, `pawl_job_last_duration_seconds{store="main",name="report"} 300`,
			fmt.Sprint(`pawl_job_last_success_timestamp_seconds{store="main",name="report"} `, midnight.Unix()+300),
			fmt.Sprint(`pawl_job_next_tick_timestamp_seconds{store="main",name="report"} `, midnight.Unix()+7200))
		jobs := s.jobs("").Jobs
		if len(jobs) != 1 || jobs[0].State != "failing" || jobs[0].Backend != "main" || jobs[0].Last.Error != "no paper" ||
			!jobs[0].LastSuccess.Tick.Equal(midnight) {
			t.Errorf("jobs.json: %s", s.get("/jobs.json"))
		}

		stop()
		time.Sleep(61 * time.Minute)
		s.wants("/", "reportoverdue", "due 11 min ago", "no node has started the tick that is due")
		if err := s.locks.DeleteJob(s.t.Context(), "report"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if text := s.get("/") + s.get("/metrics"); strings.Contains(text, `name="report"`) || strings.Contains(text, "overdue<") {
			t.Errorf("a deleted job is still shown: %s", text)
		}
	})
}

func TestOutageMakesJobsUnknown(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("good", working(0))()
		defer s.hourly("bad", func(context.Context) error { return errors.New("no paper") })()
		time.Sleep(55 * time.Minute)
		s.backend.Break(errors.New("connection refused"))
		time.Sleep(20 * time.Minute)
		s.wants("/", "main cannot be read", "Rows in italics", "badnot knownit was failing at 12:55:00")
		s.wants("/job?store=main&name=good", "the state of good is not known", "At that time it was ok", "Next tickin 5 min")
		s.wantsMetrics(`pawl_job_last_success_timestamp_seconds{store="main",name="good"} 946684800`,
			`pawl_store_jobs_unread{store="main"} 0`)
		s.lacks("/metrics", "pawl_job_failing{", "pawl_job_overdue{", "pawl_job_paused{", "pawl_job_running{")
		s.lacks("/job?store=main&name=bad", "is failing", "pawl job", "Pause…", "data-since", "data-until")
		if j := s.jobs("").Jobs[0]; j.State != "unknown" || j.Failing {
			t.Errorf("jobs.json has %+v", j)
		}
		if got := s.jobs("").Errors["main"]; !strings.Contains(got, "connection refused") {
			t.Errorf("jobs.json has the error %q", got)
		}

		s.backend.Break(nil)
		for range 60 {
			time.Sleep(100 * time.Millisecond)
			s.lacks("/", "some jobs cannot be read", "some locks cannot be read")
		}
		s.wants("/", "badfailing", "goodok")
		s.wantsMetrics(`pawl_job_failing{store="main",name="bad"} 1`)
	})
}

func TestSelectsJobs(t *testing.T) {
	inShop(t, func(s *shop) {
		for i := range 11 {
			defer s.hourly(fmt.Sprint("tenant:", i), working(0))()
		}
		defer s.hourly("zip", func(context.Context) error { return errors.New("no paper") })()
		time.Sleep(3 * time.Second)
		s.wants("/", "Backendzipfailing", "5 of 12 jobs, 1 with outstanding ticks. Show all")
		s.wants("/?jobs=all", "tenant:9")
		if !strings.Contains(stream(s, "/live?jobs=all"), "tenant:9") {
			t.Error("the stream lacks a job of its page")
		}
		for query, want := range map[string]int{"": 12, "?in=tenant:1": 2, "?q=ZIP": 1, "?q=web-1": 12, "?q=web-2": 0} {
			if got := len(s.jobs(query).Jobs); got != want {
				t.Errorf("%q selects %d jobs, want %d", query, got, want)
			}
		}
	})
}

func TestTrustsNoTextOfAJob(t *testing.T) {
	inShop(t, func(s *shop) {
		const hostile = "<script>\"\\\x1b[2J\u202e\xff\r\ndata: x"
		defer s.replica(func(ctx context.Context, c *pawl.Client) {
			c.With(pawl.Options{Holder: hostile}).Schedule(hostile, time.Hour).Run(ctx, func(context.Context) error {
				return errors.New(hostile)
			})
		})()
		time.Sleep(3 * time.Second)
		ownPage := s.get("/job?store=main&name=" + url.QueryEscape(hostile))
		for _, text := range []string{s.get("/"), ownPage, s.get("/jobs.json"), stream(s, "/live")} {
			if !strings.Contains(text, "failing") || strings.Contains(text, "<script>") ||
				strings.ContainsAny(text, "\x1b\u202e\r") {
				t.Errorf("got %q", text)
			}
		}
		s.wantsMetrics(`pawl_job_failing{store="main",name="<script>\"\\\\x1b[2J\\u202e\\xff\\x0d\\x0adata: x"} 1`)
	})
}

func TestSaysThatAJobCannotBeRead(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("good", working(0))()
		if err := s.backend.PutResult(s.t.Context(), "@job:bad", []byte("?"), time.Hour); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		s.wants("/", "main: some jobs cannot be read", `"bad"`, "goodok")
		s.wantsMetrics(`pawl_store_jobs_unread{store="main"} 1`, `pawl_store_up{store="main"} 1`)
		if err := s.locks.DeleteJob(s.t.Context(), "good"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if jobs := s.jobs("").Jobs; len(jobs) != 0 {
			t.Errorf("a deleted job is still shown: %+v", jobs)
		}
	})
}

func TestBackendWithoutHistoryIsHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		locks := pawl.New(struct {
			driver.Driver
			driver.Inspector
		}{d, d})
		defer locks.Close()
		s := &shop{t: t, page: New(nil, Store{Name: "main", Client: locks})}
		defer s.page.Close()
		time.Sleep(3 * time.Second)
		s.wantsMetrics(`pawl_store_jobs_unread{store="main"} 0`, `pawl_store_up{store="main"} 1`)
	})
}
