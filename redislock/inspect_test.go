package redislock_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// A list looks at many names in one request: one after another would take minutes on a server with high latency.
func TestListsManyNamesAtOnce(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	const n = 500
	for i := range n {
		newContender(t, d, driver.Exclusive, fmt.Sprintf("held %d", i)).get()
	}
	requests := func() (n int) {
		_, rest, _ := strings.Cut(text(t, raw, "INFO", "stats"), "total_reads_processed:")
		fmt.Sscan(rest, &n)
		return n
	}
	before, found := requests(), 0
	for _, err := range d.List(t.Context(), "") {
		if found++; err != nil {
			t.Fatal(err)
		}
	}
	if took := requests() - before; found != n || took < 1 || took > n/2 {
		t.Errorf("%d names were found with %d requests", found, took)
	}
}

// Inspect does not count a waiter whose process has gone, in pawl's queue or in Redisson's queue.
func TestGoneWaitersAreNotCounted(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, url := range []string{s.URL, s.URL + "?layout=redisson"} {
		for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair} {
			d, other := locktest.Open(t, url, nil), locktest.Open(t, url, nil)
			a := newContender(t, d, kind, fmt.Sprint(kind, len(url))).get()
			newContender(t, other, kind, a.r.Name).refused()
			for _, want := range []int{1, 0} {
				testkit.Eventually(t, fmt.Sprint(url, " ", kind, ": waiters ", want), func() bool {
					r, err := d.Inspect(t.Context(), a.r.Name)
					return err == nil && r.Waiters == want && len(r.Line) == want
				})
				other.Close()
			}
		}
	}
}

// Each hold and each waiter has its own description, which another process sees as soon as the lock.
func TestDescriptionBelongsToItsLock(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for i, url := range []string{s.URL, s.URL + "?layout=redisson"} {
		d, other := locktest.Open(t, url, nil), locktest.Open(t, url, nil)
		for _, kind := range testkit.AllKinds {
			name, rival := kind.String()+strconv.Itoa(i), kind
			if kind == driver.Read {
				rival = driver.Write
			}
			as := func(role string) func(*driver.Request) {
				return func(r *driver.Request) { r.Who.Label, r.Who.Note = role, role+" of "+name }
			}
			holder, waiter := newContender(t, d, kind, name, as("holder")).get(), newContender(t, d, rival, name, as("waiter"))
			if by := newContender(t, other, rival, name, noWait).refused().By; by.Who != holder.r.Who {
				t.Errorf("%s: held by %+v", name, by.Who)
			}
			waiter.refused()
			r, err := other.Inspect(t.Context(), name)
			if err != nil || len(r.Holds) != 1 || r.Holds[0].Who != holder.r.Who || len(r.Line) != 1 ||
				r.Line[0].Who != waiter.r.Who {
				t.Errorf("%s: %+v, %v", name, r, err)
			}
		}
	}
}

// In Redisson's layout the descriptions are in a key of their own. The test lets a day pass by shortening its TTL.
func TestDescriptionLastsAsLongAsItsHold(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	s, raw := start(t)
	d := locktest.Open(t, s.URL+"?layout=redisson", nil)
	wantDescribed := func(a *contender, what string, length time.Duration) {
		t.Helper()
		if left := number(t, raw, "PTTL", "pawl:java:{"+a.r.Name+"}:who"); left < length.Milliseconds() {
			t.Errorf("%s: %s lasts %v, but its description %d ms", a.r.Kind, what, length, left)
		}
		if r, err := d.Inspect(t.Context(), a.r.Name); err != nil || len(r.Holds) != 1 || r.Holds[0].Who != a.r.Who {
			t.Errorf("%s: %s: %+v, %v", a.r.Kind, what, r, err)
		}
	}

	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits} {
		a := newContender(t, d, kind, kind.String()).get()
		do(t, raw, "PEXPIRE", "pawl:java:{"+a.r.Name+"}:who", ms(a.r.TTL/2))
		if err := a.renew(); err != nil {
			t.Fatal(err)
		}
		wantDescribed(a, "the renewed hold", a.r.TTL)

		if kind.Shared() { // Its minimum hold has no description.
			continue
		}
		if err := d.Release(t.Context(), a.r.Hold, driver.End{Keep: week}); err != nil {
			t.Fatal(err)
		}
		wantDescribed(a, "the minimum hold", week)
	}
}
