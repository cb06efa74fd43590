package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// lacks checks that a response to an operator has none of the texts, in its HTML or in its words.
func (s *shop) lacks(target string, all ...string) {
	s.t.Helper()
	body := s.request("GET", target, asAnn).Body.String()
	for _, w := range all {
		if strings.Contains(body, w) || strings.Contains(words(body), w) {
			s.t.Errorf("%s has %q: %.600s", target, w, words(body))
		}
	}
}

// reopen replaces the page by one that reads through d.
func (s *shop) reopen(d driver.Driver) {
	reader := pawl.New(d)
	s.t.Cleanup(func() { reader.Close() })
	s.page.Close()
	s.page = New(&s.page.opts, Store{Name: "main", Client: reader})
}

// stick makes a lock stuck.
func (s *shop) stick(name string) (stop func()) {
	s.lock(name)
	stop = s.replica(func(ctx context.Context, c *pawl.Client) { c.Mutex(name).Do(ctx, working(0)) })
	time.Sleep(3 * time.Minute)
	return stop
}

// view keeps pages open for d.
func (s *shop) view(d time.Duration, targets ...string) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		for _, target := range targets {
			s.get(target)
		}
	}
}

// lockGauges begin the series that count locks.
var lockGauges = []string{"pawl_store_locks{", "pawl_store_stuck{", "pawl_store_waiting{", "pawl_store_unrenewed{",
	"pawl_store_first_wait_seconds{"}

func TestOutageLeavesNoClaimAndNoAction(t *testing.T) {
	inShop(t, func(s *shop) {
		const held, free = "/lock?store=main&name=stock", "/lock?store=main&name=cart"
		defer s.stick("stock")()
		s.view(2*time.Second, held, free)
		s.wants(free, "cart is free")
		dialog := s.link(held, "break")

		s.backend.Break(errors.New("connection refused"))
		s.lock("cart")
		s.view(time.Minute, held, free)
		s.wants("/", "main cannot be read. The last reading was at 12:03:02", "3 min1", "unknown since 12:03:02")
		s.wants(held, "main cannot be read, so the state of stock is not known. The last reading was at 12:03:02")
		s.wants(free, "the state of cart is not known")
		for _, target := range []string{"/", held, free} {
			s.lacks(target, "is stuck", "is held", "is free", "1 held", "Force-release", "pawl unlock", "data-since", "data-until")
		}
		if w := s.request("GET", dialog, asAnn); w.Header().Get("Location") != "lock?name=stock&store=main" {
			t.Errorf("the dialog is answered with %d %v", w.Code, w.Header())
		}
		s.lacks("/?q=cart", "No lock or job match")
		s.lacks("/metrics", lockGauges...)
		s.lacks("/locks.json", `"held"`, `"state":"stuck"`, `"stuck":1`, `"waiting":1`)
		if text := s.get("/locks.json"); !strings.Contains(text, `"state":"unknown"`) {
			t.Errorf("locks.json: %s", text)
		}

		s.backend.Break(nil)
		for range 60 {
			time.Sleep(100 * time.Millisecond)
			s.lacks(free, "is free")
			s.lacks("/", "main 1 held")
		}
		s.wants("/", "stock is stuck", "main 2 held")
		s.wants(free, "cart is held")
		s.wantsMetrics(`pawl_store_stuck{store="main"} 1`, `pawl_store_listed{store="main"} 1`)
	})
}

func TestUnfinishedListingClaimsNoAbsence(t *testing.T) {
	inShop(t, func(s *shop) {
		s.lock("stock")
		s.reopen(&crowded{Driver: s.backend.Share(), takes: 30 * time.Second})
		time.Sleep(20 * time.Second)
		s.wants("/", "main listing", "Listing the locks in main", "Listing the jobs in main")
		s.lacks("/?q=stock", "Nothing is", "0 held", "No lock or job match")
		s.lacks("/metrics", append(lockGauges, "pawl_store_jobs_unread{")...)
		s.wantsMetrics(`pawl_store_up{store="main"} 1`, `pawl_store_listed{store="main"} 0`)
		s.lacks("/locks.json", `"held"`)
		for _, target := range []string{"/locks.json", "/jobs.json"} {
			if text := s.get(target); !strings.Contains(text, "the listing is not finished") {
				t.Errorf("%s: %s", target, text)
			}
		}

		s.view(3*time.Second, "/lock?store=main&name=stock")
		s.wants("/lock?store=main&name=stock", "stock is held") // One lock needs no listing.
		s.wants("/", "Listing the locks in mainAt least 1 held")

		time.Sleep(10 * time.Second)
		s.wants("/", "Nothing is stuck", "main 1 held")
		s.wantsMetrics(`pawl_store_stuck{store="main"} 0`, `pawl_store_jobs_unread{store="main"} 0`)
	})
}

// unlistable is a backend that responds to everything but listings while it is told so.
type unlistable struct {
	*memlock.Driver
	fails *atomic.Bool
}

func (d unlistable) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	if d.fails.Load() {
		return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, errors.New("no SCAN")) }
	}
	return d.Driver.List(ctx, prefix)
}

func TestFailingListingStaysInViewAndHidesNoStuckLock(t *testing.T) {
	inShop(t, func(s *shop) {
		var fails atomic.Bool
		s.reopen(unlistable{s.backend.Share(), &fails})
		defer s.stick("stock")()
		fails.Store(true)
		time.Sleep(3 * time.Second)
		for range 20 {
			s.wants("/", "no SCAN", "stock is stuck", "at least 1 held")
			s.wantsMetrics(`pawl_store_stuck{store="main"} 1`, `pawl_store_up{store="main"} 1`, `pawl_store_listed{store="main"} 0`)
			time.Sleep(700 * time.Millisecond)
		}
	})
}

// Without a viewer, a costly listing is otherwise repeated only after five minutes.
func TestMetricsReturnSoonAfterAShortOutage(t *testing.T) {
	inShop(t, func(s *shop) {
		d := &crowded{Driver: s.backend.Share(), takes: time.Second}
		s.reopen(d)
		time.Sleep(20 * time.Second)
		d.Break(errors.New("connection refused"))
		time.Sleep(2 * time.Second)
		d.Break(nil)
		time.Sleep(time.Minute)
		s.wantsMetrics(`pawl_store_locks{store="main"} 0`)
	})
}

func TestReadThatIgnoresItsTimeoutIsAnOutage(t *testing.T) {
	inShop(t, func(s *shop) {
		var delay atomic.Int64
		s.reopen(lateInspect{s.backend.Share(), &delay})
		time.Sleep(3 * time.Second)
		delay.Store(int64(time.Minute))
		time.Sleep(15 * time.Second)
		s.wants("/", "main cannot be read")
		time.Sleep(time.Minute)
		s.wants("/", "Nothing is held")
	})
}

func TestHeadlineFollowsTheSelectedBackend(t *testing.T) {
	inShop(t, func(s *shop) {
		other := pawl.New(memlock.New())
		defer other.Close()
		s.page.Close()
		s.page = New(nil, Store{Name: "eu", Client: s.locks}, Store{Name: "us", Client: other})
		defer s.stick("stock")()
		s.wants("/?store=eu", "stock is stuck", "Only eu")
		s.wants("/?store=us", "Nothing is held in us", "Only us", "eu 1 held")
	})
}

func TestDurationsAreRoundedToTheNearest(t *testing.T) {
	inShop(t, func(s *shop) {
		l, err := s.locks.With(pawl.Options{TTL: 3 * time.Hour}).Mutex("stock").Lock(s.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3*time.Minute - time.Second)
		s.wants("/lock?store=main&name=stock", "Since3 min", "TTL3 h or more (estimated), 3 h left", fmt.Sprint(l.Token()))
	})
}

// Otherwise a backend that fails one poll a minute would never let an alert fire.
func TestOnlyAnOutageOutdatesTheMetrics(t *testing.T) {
	gauges := []string{`pawl_store_locks{store="main"} 150`, `pawl_store_listed{store="main"} 1`,
		`pawl_job_paused{store="main",name="report"} 1`}
	for failure, isOutage := range map[time.Duration]bool{time.Second: false, 6 * time.Second: true} {
		inShop(t, func(s *shop) {
			for i := range 150 { // more than one poll reads
				s.lock(fmt.Sprint("order:", i))
			}
			if err := s.locks.PauseJob(s.t.Context(), "report", "ann", "upgrade"); err != nil {
				s.t.Fatal(err)
			}
			d := &crowded{Driver: s.backend.Share(), takes: 10 * time.Second}
			s.reopen(d)
			time.Sleep(90500 * time.Millisecond) // The second listing has ended.
			s.wantsMetrics(gauges...)

			d.Break(errors.New("connection refused"))
			time.Sleep(failure)
			s.lacks("/metrics", gauges...)
			d.Break(nil)
			time.Sleep(time.Second)
			if isOutage {
				s.lacks("/metrics", gauges...)
			} else {
				s.wantsMetrics(gauges...)
			}
		})
	}
}

func TestShortFailureOutdatesLocksAndJobsUntilTheyAreRead(t *testing.T) {
	inShop(t, func(s *shop) {
		for i := range 250 { // three polls read them
			s.lock(fmt.Sprint("order:", i))
		}
		for i := range 25 { // likewise
			if err := s.locks.PauseJob(s.t.Context(), fmt.Sprint("report:", i), "ann", "upgrade"); err != nil {
				s.t.Fatal(err)
			}
		}
		d := &crowded{Driver: s.backend.Share(), takes: 10 * time.Second}
		s.reopen(d)
		time.Sleep(90500 * time.Millisecond) // The second listing has ended.
		s.wants("/", "main 250 held")

		d.Break(errors.New("connection refused"))
		time.Sleep(time.Second)
		d.Break(nil)
		time.Sleep(time.Second)
		s.wants("/?jobs=all", "main at least 100 held", "not known")

		time.Sleep(3 * time.Second) // No listing has begun.
		s.wants("/?jobs=all", "main at least 250 held")
		s.lacks("/?jobs=all", "not known", "unknown since")
	})
}

// lateStock is lateInspect for the lock "stock" alone.
type lateStock struct{ lateInspect }

func (d lateStock) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if name == "stock" {
		return d.lateInspect.Inspect(ctx, name)
	}
	return d.Driver.Inspect(ctx, name)
}

func TestLateResponseIsNotCurrent(t *testing.T) {
	inShop(t, func(s *shop) {
		const page = "/lock?store=main&name=stock"
		var delay atomic.Int64
		s.reopen(lateStock{lateInspect{s.backend.Share(), &delay}})
		time.Sleep(500 * time.Millisecond)
		s.wantsFree("stock")
		delay.Store(int64(time.Minute))
		s.view(time.Second, page)
		s.lock("stock")
		s.view(20*time.Second, page)
		for range 450 {
			time.Sleep(100 * time.Millisecond)
			s.lacks(page, "is free")
		}
		s.wants(page, "stock is held")
	})
}

// picky is a backend that cannot read the locks and jobs whose names contain "?" while it is told so.
type picky struct {
	*memlock.Driver
	fails *atomic.Bool
}

func (d picky) check(name string) error {
	if d.fails.Load() && strings.Contains(name, "?") {
		return fmt.Errorf("no such key is allowed: %w", driver.ErrDenied)
	}
	return nil
}

func (d picky) Inspect(ctx context.Context, name string) (driver.Record, error) {
	if err := d.check(name); err != nil {
		return driver.Record{}, err
	}
	return d.Driver.Inspect(ctx, name)
}

func (d picky) Result(ctx context.Context, name string) (driver.Result, error) {
	if err := d.check(name); err != nil {
		return driver.Result{}, err
	}
	return d.Driver.Result(ctx, name)
}

func TestNameThatCannotBeReadIsNoOutage(t *testing.T) {
	inShop(t, func(s *shop) {
		const lock, job = "/lock?store=main&name=why%3F", "/job?store=main&name=why%3F"
		var fails atomic.Bool
		d := picky{s.backend.Share(), &fails}
		s.reopen(d)
		s.view(3*time.Second, lock, job)
		s.wants(lock, "why? is free")
		s.wants(job, "why? has no history")

		fails.Store(true)
		s.view(10*time.Second, lock, job, "/?q=why%3F")
		for _, page := range []string{lock, job} {
			s.wants(page, "why? cannot be read, so its state is not known", "no such key is allowed")
		}
		s.wantsMetrics(`pawl_store_up{store="main"} 1`, `pawl_store_locks{store="main"} 0`)

		fails.Store(false)
		s.view(2*time.Second, lock, job)
		s.wants(lock, "why? is free")
		s.wants(job, "why? has no history")

		d.Break(errors.New("connection refused")) // No lock is known that would show this.
		s.view(2*time.Second, lock)
		s.wantsMetrics(`pawl_store_up{store="main"} 0`)
	})
}

// unlistableJobs is a backend that responds to everything but listings of jobs while it is told so.
type unlistableJobs unlistable

func (d unlistableJobs) ListResults(ctx context.Context, prefix string) iter.Seq2[driver.Result, error] {
	if d.fails.Load() {
		time.Sleep(250 * time.Millisecond) // so that it ends between two polls
		return func(yield func(driver.Result, error) bool) { yield(driver.Result{}, errors.New("no SCAN")) }
	}
	return d.Driver.ListResults(ctx, prefix)
}

func TestJobThatTheListingMissesIsNotCurrent(t *testing.T) {
	inShop(t, func(s *shop) {
		var fails atomic.Bool
		s.reopen(unlistableJobs{s.backend.Share(), &fails})
		defer s.hourly("report", failing)()
		time.Sleep(3 * time.Second)
		s.wants("/", "reportfailing")

		fails.Store(true)
		time.Sleep(3 * time.Second)
		s.wants("/", "reportnot known", "no SCAN")
		s.view(2*time.Second, reportPage)
		for range 100 { // Its own page reads it, whatever the listings do.
			s.wants(reportPage, "report is failing")
			time.Sleep(100 * time.Millisecond)
		}
	})
}
