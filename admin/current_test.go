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
		s.wants("/", "main cannot be read. The last reading was at 00:03:02", "3 min1", "unknown since 00:03:02")
		s.wants(held, "main cannot be read, so the state of stock is not known. The last reading was at 00:03:02")
		s.wants(free, "the state of cart is not known")
		for _, target := range []string{"/", held, free} {
			s.lacks(target, "is stuck", "is held", "is free", "1 held", "Force-release", "pawl unlock", "data-since", "data-until")
		}
		if w := s.request("GET", dialog, asAnn); w.Header().Get("Location") != "lock?name=stock&store=main" {
			t.Errorf("the dialog is answered with %d %v", w.Code, w.Header())
		}
		s.lacks("/?q=cart", "No lock or job matches")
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
		s.lacks("/?q=stock", "Nothing is", "0 held", "No lock or job matches")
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
		s.wants("/lock?store=main&name=stock", "Since3 min", "TTL3 h, 3 h left", fmt.Sprint(l.Token()))
	})
}
