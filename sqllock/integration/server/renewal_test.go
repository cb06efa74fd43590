package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// permit acquires one permit of a large semaphore.
func permit(t *testing.T, d driver.Driver, n int, ttl time.Duration) (driver.Hold, error) {
	h := driver.Hold{Kind: driver.Permits, Name: "busy", ID: fmt.Sprint("permit:", n), Permits: 1, TTL: ttl}
	p, err := d.Enter(t.Context(), driver.Request{Hold: h, Limit: 100, Notify: func(driver.Signal) {}})
	if err != nil {
		return h, err
	}
	g, err := p.Try(within(t, soon), 1)
	h.Token = g.Token
	return h, err
}

// Another user of a semaphore changes its row before each statement of the holder, as one nearer to the server can.
func testRenewalSucceedsOnABusyRow(t *testing.T, s product) {
	other := s.open(t)
	var busy atomic.Bool
	var next atomic.Int32
	next.Store(100)
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Up && busy.Load() {
			if h, err := permit(t, other, int(next.Add(1)), time.Minute); err == nil {
				other.Release(t.Context(), h, driver.End{})
			}
		}
		return testkit.Pass
	})
	server := *s.Server
	server.URL = strings.Replace(s.URL, s.Addr, proxy.Addr, 1)
	far := product{&server, s.dialect, s.table}.open(t)
	holds := make([]driver.Hold, 40) // More than one statement takes.
	for i := range holds {
		h, err := permit(t, far, i, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		h.TTL = time.Hour
		holds[i] = h
	}
	bystander, released := holds[0], holds[1]
	if err := other.Release(t.Context(), released, driver.End{}); err != nil {
		t.Fatal(err)
	}

	busy.Store(true)
	if err := far.Renew(within(t, soon), []driver.Hold{released})[0]; !errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("VIOLATION: Renew of a released hold: %v", err)
	}
	ctx := within(t, soon)
	for rest := holds[2:]; len(rest) > 0; { // Renew may return early with errors that are worth a retry.
		var failed []driver.Hold
		for i, err := range far.Renew(ctx, rest) {
			if err != nil && ctx.Err() != nil {
				t.Fatal(err)
			} else if err != nil {
				failed = append(failed, rest[i])
			}
		}
		rest = failed
	}
	busy.Store(false)

	r, err := other.Inspect(t.Context(), "busy")
	if err != nil {
		t.Fatal(err)
	}
	remaining := make(map[string]time.Duration)
	for _, h := range r.Holds {
		remaining[h.ID] = h.Remaining
	}
	for _, h := range holds[2:] {
		if remaining[h.ID] < 50*time.Minute {
			t.Errorf("VIOLATION: %s was renewed for an hour and has %v left", h.ID, remaining[h.ID])
		}
	}
	if left := remaining[bystander.ID]; left == 0 || left > 2*time.Minute {
		t.Errorf("a hold that was not renewed has %v left", left)
	}
	var seconds int
	if err := s.DB().QueryRow("SELECT FLOOR((until - changed) / 1000000) FROM " + s.table).Scan(&seconds); seconds < 3000 {
		t.Errorf("VIOLATION: the row counts as free after %d s, %v", seconds, err)
	}
}

// Renewing all leases of a client takes a read and a write, however many there are.
func testManyHoldsAreRenewedTogether(t *testing.T, s product) {
	const many = 600
	d := s.open(t)
	holds := make([]driver.Hold, many)
	var wg sync.WaitGroup
	for i := range many {
		wg.Go(func() {
			c, err := acquire(within(t, 3*soon), d, strings.Repeat("long ", i%60)+fmt.Sprint(i), time.Hour)
			if err != nil {
				t.Error(err)
				return
			}
			if i%10 == 0 {
				err = d.Release(within(t, 3*soon), c.Hold, driver.End{})
			}
			if err != nil {
				t.Error(err)
			}
			holds[i] = c.Hold
		})
	}
	wg.Wait()
	begun := time.Now()
	errs := d.Renew(within(t, 3*soon), holds)
	t.Logf("%d renewals in %v", many, time.Since(begun))
	for i, err := range errs {
		if over := i%10 == 0; over != (err == driver.ErrNotHeld) || !over && err != nil {
			t.Errorf("%shold %d: %v", testkit.ViolationIf(over && err == nil), i, err)
		}
	}
	var listed []string
	for r, err := range d.List(context.Background(), "long long ") {
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, r.Name)
	}
	want := 0
	for i, h := range holds {
		if i%10 != 0 && strings.HasPrefix(h.Name, "long long ") {
			want++
			if !slices.Contains(listed, h.Name) {
				t.Errorf("%q is not listed", h.Name)
			}
		}
	}
	if len(listed) != want {
		t.Errorf("%d names are listed, %d would be right", len(listed), want)
	}
}

// A renewal from the cache that arrives after the hold has expired does not revive it.
func testLateRenewalRevivesNothing(t *testing.T, s product, open openFunc) {
	d := open(s, t)
	a := mustAcquire(t, d, "late", time.Second)
	s.Stop()
	longer := a.Hold
	longer.TTL = 10 * time.Minute
	late := make(chan error, 1)
	go func() { late <- d.Renew(within(t, soon), []driver.Hold{longer})[0] }()
	time.Sleep(1200 * time.Millisecond)
	s.Cont()
	if err := <-late; !errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("VIOLATION: Renew that arrived late: %v", err)
	}
	mustRelease(t, open(s, t), mustAcquire(t, open(s, t), "late", time.Minute))
}
