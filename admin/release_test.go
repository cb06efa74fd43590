package admin

import (
	"context"
	"errors"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/memlock"
)

// failingRelease is a backend whose releases return err, unless that is nil.
type failingRelease struct {
	*memlock.Driver
	err error
}

func (d failingRelease) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if d.err != nil {
		return d.err
	}
	return d.Driver.Release(ctx, h, end)
}

func TestForceReleaseReportsItsOutcome(t *testing.T) {
	reset := errors.New("connection reset")
	poll := func(*shop, *pawl.Lease) { time.Sleep(3 * time.Second) }
	end := func(_ *shop, l *pawl.Lease) { l.Unlock() }
	succeed := func(s *shop, _ *pawl.Lease) { s.lock("stock") }
	fail := func(s *shop, _ *pawl.Lease) { s.backend.Break(reset) }
	type steps = []func(*shop, *pawl.Lease)
	for _, c := range []struct {
		name              string
		before            steps
		releaseErr        error
		status            int
		says, shows, logs string
	}{
		{"held", steps{poll}, nil, 303, "You force-released", "stock is free", "lock force-released"},
		{"not yet polled", nil, nil, 303, "You force-released", "stock is free", "lock force-released"},
		{"ended since the poll", steps{poll, end}, nil, 303, "already ended", "stock is free", "nothing to force-release"},
		{"successor", steps{poll, end, succeed, poll}, nil, 303, "already ended", "stock is held", "nothing to force-release"},
		{"unreadable", steps{fail}, nil, 303, "could not be read", "Reading stock", "force-release failed"},
		{"not applied", steps{poll}, outcome.NotApplied(reset), 502, "release failed: backend unavailable: connection reset", "stock is held", "force-release failed"},
		{"unknown", steps{poll}, outcome.Unknown(reset), 502, "not confirmed the force-release: outcome unknown: connection reset", "stock is held", "force-release not confirmed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inShop(t, func(s *shop) {
				s.page.Close()
				s.backend = s.backend.Share()
				reader := pawl.New(failingRelease{s.backend, c.releaseErr})
				defer reader.Close()
				s.page = New(&Options{Breaker: s.page.opts.Breaker, Logger: slog.New(slog.NewTextHandler(&s.log, nil))},
					Store{Name: "main", Client: reader})
				time.Sleep(300 * time.Millisecond)

				lease := s.lock("stock")
				info, err := s.locks.Inspect(s.t.Context(), "stock")
				if err != nil {
					s.t.Fatal(err)
				}
				for _, step := range c.before {
					step(s, lease)
				}
				token := fmt.Sprint(lease.Token())
				w := s.request("POST", "/break?store=main&name=stock", func(r *http.Request) {
					r.PostForm = url.Values{"hold": {info.Holders[0].ID}, "digits": {token[len(token)-4:]}}
					asAnn(r)
				})
				page := words(w.Body.String())
				if w.Code == http.StatusSeeOther {
					page = words(s.get("/" + w.Header().Get("Location")))
				}
				if w.Code != c.status || !strings.Contains(page, c.says) || !strings.Contains(page, c.shows) {
					s.t.Errorf("want %d, %q and %q, got %d: %s", c.status, c.says, c.shows, w.Code, page)
				}
				if log := s.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `msg="pawl: `+c.logs+`"`) {
					s.t.Errorf("want one record %q, got: %s", c.logs, log)
				}
				s.backend.Break(nil)
			})
		})
	}
}

// lateInspect is a backend whose next Inspect reads the lock, and then waits for delay before it returns.
type lateInspect struct {
	*memlock.Driver
	delay *atomic.Int64
}

func (d lateInspect) Inspect(ctx context.Context, name string) (driver.Record, error) {
	r, err := d.Driver.Inspect(ctx, name)
	time.Sleep(time.Duration(d.delay.Swap(0)))
	return r, err
}

func TestPollInFlightDoesNotRestoreAForceReleasedHold(t *testing.T) {
	inShop(t, func(s *shop) {
		lease := s.lock("stock")
		info, err := s.locks.Inspect(s.t.Context(), "stock")
		if err != nil {
			s.t.Fatal(err)
		}
		var delay atomic.Int64
		reader := pawl.New(lateInspect{s.backend.Share(), &delay})
		defer reader.Close()
		s.page.Close()
		s.page = New(&s.page.opts, Store{Name: "main", Client: reader})
		time.Sleep(1500 * time.Millisecond)

		delay.Store(int64(2 * time.Second))
		time.Sleep(time.Second) // A poll has read the hold, and returns in 1.5 s.
		token := fmt.Sprint(lease.Token())
		s.request("POST", "/break?store=main&name=stock", func(r *http.Request) {
			r.PostForm = url.Values{"hold": {info.Holders[0].ID}, "digits": {token[len(token)-4:]}}
			asAnn(r)
		})
		for range 12 {
			s.wants("/lock?store=main&name=stock", "stock is free", "force-released by")
			time.Sleep(400 * time.Millisecond)
		}
		if past := s.page.board.Backends[0].Past("stock"); len(past) != 1 {
			s.t.Errorf("want one previous holder, got %+v", past)
		}
	})
}

// A dialog's stream may reconnect to a replica that has not read the lock.
func TestDialogCallsAHoldEndedOnlyAfterARead(t *testing.T) {
	inShop(t, func(s *shop) {
		first, later, _ := strings.Cut(stream(s, "/live?lock=1&store=main&name=stock&hold=a:1"), "\n\n")
		if strings.Contains(first, "has ended") || !strings.Contains(later, "This hold has ended") {
			t.Errorf("the stream begins with %q, and continues with %q", words(first), words(later))
		}
	})
}

// A replica that has lost its backend may have read the lock before the hold began.
func TestDialogCallsNoHoldEndedDuringAnOutage(t *testing.T) {
	inShop(t, func(s *shop) {
		const target = "/live?lock=1&store=main&name=stock&hold=a:1"
		stream(s, target)
		s.backend.Break(errors.New("connection reset"))
		defer s.backend.Break(nil)
		stream(s, target)
		if text := stream(s, target); strings.Contains(text, "has ended") {
			t.Errorf("the stream says %q", words(text))
		}
	})
}

// link returns the first link of a page to a route.
func (s *shop) link(page, route string) string {
	s.t.Helper()
	links := s.links(page, route)
	if len(links) == 0 {
		s.t.Fatalf("%s has no link to %s", page, route)
	}
	return links[0]
}

func (s *shop) links(page, route string) (all []string) {
	body := s.request("GET", page, asAnn).Body.String()
	for _, m := range regexp.MustCompile(`href="(`+route+`\?[^"]+)"`).FindAllStringSubmatch(body, -1) {
		all = append(all, "/"+html.UnescapeString(m[1]))
	}
	return all
}

// forceRelease confirms the dialog of a lease, and returns the page that follows.
func (s *shop) forceRelease(dialog string, l *pawl.Lease) string {
	token := fmt.Sprint(l.Token())
	w := s.request("POST", dialog, func(r *http.Request) {
		r.PostForm = url.Values{"digits": {token[len(token)-4:]}}
		asAnn(r)
	})
	return "/" + w.Header().Get("Location")
}

// slowRelease is a backend whose response to a release takes so long that a poll comes before it.
type slowRelease struct{ *memlock.Driver }

func (d slowRelease) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	defer time.Sleep(2 * time.Second)
	return d.Driver.Release(ctx, h, end)
}

func TestPollDuringAForceReleaseDoesNotMakeItARelease(t *testing.T) {
	inShop(t, func(s *shop) {
		s.reopen(slowRelease{s.backend.Share()})
		l := s.lock("stock")
		time.Sleep(3 * time.Second)
		s.wants(s.forceRelease(s.link("/lock?store=main&name=stock", "break"), l), "force-released by ann")
		time.Sleep(time.Second)
		s.wants("/", "The last lock was stock, force-released by ann")
	})
}

func TestEveryOneOfManyHoldersCanBePicked(t *testing.T) {
	inShop(t, func(s *shop) {
		const page, n = "/lock?store=main&name=pool", rows + 10
		var last *pawl.Lease
		for i := range n {
			l, err := s.locks.With(pawl.Options{Note: fmt.Sprint("task ", i)}).Semaphore("pool", n).Lock(s.t.Context())
			if err != nil {
				s.t.Fatal(err)
			}
			last = l
			time.Sleep(time.Second)
		}
		s.wants(page, "50 of 60 holders. Show all")
		dialogs := s.links(s.link(page, "lock"), "break")
		if len(dialogs) != n {
			s.t.Fatalf("%d holders can be picked", len(dialogs))
		}
		s.wants(s.forceRelease(dialogs[n-1], last), "You force-released", "pool in main, from ", "permits 59/60")
		s.lacks(page+"&holders=all", "task 59")
	})
}

func TestErrorsDoNotNameTheCall(t *testing.T) {
	inShop(t, func(s *shop) {
		defer s.hourly("report", failing)()
		time.Sleep(3 * time.Second)
		dialog := s.link(reportPage, "pause")
		wants := func(reason, want string) {
			w := s.request("POST", dialog, func(r *http.Request) {
				r.PostForm = url.Values{"confirm": {"pause"}, "reason": {reason}}
				asAnn(r)
			})
			if page := words(w.Body.String()); !strings.Contains(page, want) {
				s.t.Errorf("%q is missing in: %s", want, page)
			}
		}
		wants(strings.Repeat("x", 600), "Nothing was changed: the reason has 600 bytes")
		s.backend.Break(errors.New("connection refused"))
		wants("upgrade", "so nothing was changed: backend unavailable: connection refused")
		s.backend.Break(nil)
	})
}
