package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
)

// replicas runs f with three replicas over one database and one store of locks in memory, in fake time: a night takes
// microseconds, and a test cannot fail because the machine is slow.
func replicas(t *testing.T, f func(t *testing.T, store *memlock.Driver, shops []*shop)) {
	file := filepath.Join(t.TempDir(), "shop.db")
	synctest.Test(t, func(t *testing.T) {
		db, err := sql.Open("sqlite", "file:"+file+"?_txlock=immediate&_pragma=synchronous(off)")
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		db.SetMaxOpenConns(1) // SQLite waits for another connection in real time
		store := memlock.New()
		var shops []*shop
		for i := range 3 {
			locks := pawl.New(store.Share())
			defer locks.Close()
			s, err := newShop(t.Context(), db, locks, fence.SQLite)
			if err != nil {
				t.Fatal(err)
			}
			s.addr = fmt.Sprint("replica ", i)
			shops = append(shops, s)
		}
		f(t, store, shops)
	})
}

func number(t *testing.T, s *shop, query string) (n int) {
	t.Helper()
	if err := s.db.QueryRow(query).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestLastPhones(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		if _, err := shops[0].db.Exec("UPDATE stock SET n = 5"); err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		for i := range 60 { // thirty buyers, each of whom presses twice, at two replicas
			all.Go(func() {
				if err := shops[i%3].buy(t.Context(), fmt.Sprint("buyer ", i/2)); err != nil &&
					!errors.Is(err, errSoldOut) {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if left, orders := number(t, shops[0], "SELECT n FROM stock"),
			number(t, shops[0], "SELECT COUNT(*) FROM orders"); left != 0 || orders != 5 {
			t.Errorf("VIOLATION: %d phones left and %d orders, want 0 and 5", left, orders)
		}
	})
}

func TestPaidOnce(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		var calls, most atomic.Int32
		for _, s := range shops {
			partner := s.charge
			s.charge = func(ctx context.Context, buyer string) error {
				if n := calls.Add(1); n > most.Load() {
					most.Store(n)
				}
				defer calls.Add(-1)
				return partner(ctx, buyer)
			}
		}
		var all sync.WaitGroup
		for i := range 20 {
			if err := shops[0].buy(t.Context(), fmt.Sprint("buyer ", i)); err != nil {
				t.Fatal(err)
			}
			for _, s := range shops {
				all.Go(func() {
					if _, err := s.pay(t.Context(), fmt.Sprint("buyer ", i)); err != nil {
						t.Error(err)
					}
				})
			}
		}
		all.Wait()
		if got := number(t, shops[0], "SELECT cents FROM account"); got != 20*49900 {
			t.Errorf("VIOLATION: %d cents were booked, want those of 20 phones: %d", got, 20*49900)
		}
		if most.Load() != 5 {
			t.Errorf("VIOLATION: %d calls to the partner at a time, want 5", most.Load())
		}
		if _, err := shops[0].pay(t.Context(), "nobody"); !errors.Is(err, sql.ErrNoRows) {
			t.Errorf("to pay without an order returned %v", err)
		}
	})
}

func TestReportEachNight(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		var runs atomic.Int32
		for _, s := range shops {
			s.report = func(ctx context.Context) error {
				runs.Add(1)
				return s.writeReport(ctx)
			}
			all.Go(func() { s.nightly(ctx) })
		}
		time.Sleep(time.Hour) // fake time begins at midnight: the first report is due at once
		if got := number(t, shops[0], "SELECT COUNT(*) FROM reports"); got != 1 {
			t.Errorf("VIOLATION: %d reports on the first day, want 1", got)
		}
		time.Sleep(7 * 24 * time.Hour)
		stop()
		all.Wait()
		if got := number(t, shops[0], "SELECT COUNT(*) FROM reports"); got != 8 || runs.Load() != 8 {
			t.Errorf("VIOLATION: %d reports from %d runs after a week, want 8 of each", got, runs.Load())
		}
	})
}

func history(t *testing.T, s *shop) pawl.Job {
	t.Helper()
	job, err := s.locks.Job(t.Context(), "report")
	if err != nil || job.Last == nil {
		t.Fatalf("the history is %+v, %v", job, err)
	}
	return job
}

func TestReportPanics(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		defer all.Wait()
		defer stop()
		var runs atomic.Int32
		for _, s := range shops {
			s.report = func(ctx context.Context) error {
				if runs.Add(1) == 1 {
					panic("no paper")
				}
				return s.writeReport(ctx)
			}
			all.Go(func() { s.nightly(ctx) })
		}
		time.Sleep(time.Hour)
		for _, s := range shops {
			if job := history(t, s); job.Last.Outcome != "panicked" || job.LastSuccess != nil || runs.Load() != 1 {
				t.Errorf("%s: after %d runs the last one is %+v", s.addr, runs.Load(), job.Last)
			}
		}
		time.Sleep(24 * time.Hour)
		if last := history(t, shops[0]).Last; last.Outcome != "succeeded" {
			t.Errorf("the run of the next night is %+v", last)
		}
	})
}

func TestDeploymentLetsTheReportFinish(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		var all sync.WaitGroup
		for _, s := range shops {
			s.report = func(ctx context.Context) error {
				time.Sleep(15 * time.Second) // three TTLs
				return s.writeReport(ctx)
			}
			all.Go(func() { s.nightly(ctx) })
		}
		all.Wait()
		last, reports := history(t, shops[0]).Last, number(t, shops[0], "SELECT COUNT(*) FROM reports")
		if last.Outcome != "succeeded" || last.Attempt != 1 || reports != 1 {
			t.Errorf("VIOLATION: %d reports, and the last run is %+v", reports, last)
		}
	})
}

func TestClientDisconnectsAndRetries(t *testing.T) {
	replicas(t, func(t *testing.T, _ *memlock.Driver, shops []*shop) {
		var charges atomic.Int32
		for _, s := range shops {
			s.charge = func(ctx context.Context, _ string) error {
				charges.Add(1)
				time.Sleep(10 * time.Second)
				return ctx.Err()
			}
		}
		if err := shops[0].buy(t.Context(), "ann"); err != nil {
			t.Fatal(err)
		}
		pay := func(s *shop, timeout time.Duration) *httptest.ResponseRecorder {
			ctx, stop := context.WithTimeout(t.Context(), timeout)
			defer stop()
			r := httptest.NewRequestWithContext(ctx, "POST", "/pay?buyer=ann", nil)
			r.Header.Set("Idempotency-Key", "1")
			w := httptest.NewRecorder()
			s.routes().ServeHTTP(w, r)
			return w
		}
		var first sync.WaitGroup
		first.Go(func() { pay(shops[0], time.Second) })
		time.Sleep(2 * time.Second)
		if w := pay(shops[1], time.Minute); w.Code != http.StatusConflict {
			t.Errorf("VIOLATION: a retry during the payment got %d %s", w.Code, w.Body)
		}
		first.Wait()
		w := pay(shops[2], time.Minute)
		if w.Body.String() != "paid by ann\n" || w.Header().Get("Idempotent-Replayed") != "true" {
			t.Errorf("VIOLATION: a retry after the payment got %d %v %s", w.Code, w.Header(), w.Body)
		}
		if cents := number(t, shops[0], "SELECT cents FROM account"); charges.Load() != 1 || cents != 49900 {
			t.Errorf("VIOLATION: %d charges, and %d cents were booked", charges.Load(), cents)
		}
	})
}

// A leader that loses its term stops, another one goes on, and what the old one still sends changes nothing.
func TestLeader(t *testing.T) {
	replicas(t, func(t *testing.T, store *memlock.Driver, shops []*shop) {
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for _, s := range shops {
			all.Go(func() { s.lead(ctx) })
		}
		time.Sleep(2 * time.Second)
		old := number(t, shops[0], "SELECT term FROM page")
		store.Expire("front page")
		time.Sleep(2 * time.Second)
		if now := number(t, shops[0], "SELECT term FROM page"); old == 0 || now <= old {
			t.Errorf("VIOLATION: the terms were %d and then %d, want a larger one", old, now)
		}
		stop()
		all.Wait()
		if err := shops[0].buy(t.Context(), "ann"); err != nil {
			t.Fatal(err)
		}
		if _, err := shops[0].db.Exec(refresh, old); err != nil {
			t.Fatal(err)
		}
		if page, err := shops[0].frontPage(t.Context()); err != nil || page != "100 phones left" {
			t.Errorf("VIOLATION: the page says %q, %v: an old leader has changed it", page, err)
		}
	})
}
