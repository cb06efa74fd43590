package redislock_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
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

// Mutexes share a script, in which each takes four commands. One more tells a lock from a result.
func TestCommandsOfAListing(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	const n, perScript = 640, 64
	for i := range n {
		newContender(t, d, driver.Exclusive, fmt.Sprintf("held %d", i), noWait, lasting(time.Hour)).get()
	}
	do(t, raw, "DEL", "pawl:{held 0}") // A hash with a long description may have its fields in this order.
	do(t, raw, "HSET", "pawl:{held 0}", "who", "{}", "other:1", "1")

	testkit.Retry(t, testkit.Timeout, "a listing without a probe or a resent request", func() error {
		do(t, raw, "CONFIG", "RESETSTAT")
		records, err := listAll(t, d)
		if len(records) != n || err != nil {
			t.Fatalf("%d of %d names were found: %v", len(records), n, err)
		}
		counts, total := commands(t, text(t, raw, "INFO", "commandstats")), int64(0)
		for _, calls := range counts {
			total += calls
		}
		if scripts := counts["evalsha"] - 1; scripts != n/perScript || total > 5*n+n/10 { // One script precedes the scan.
			return fmt.Errorf("%d scripts and %d commands for %d names: %v", scripts, total, n, counts)
		}
		return nil
	})
}

// listAll returns the records of a listing, with the time that their holds have left in hours, and its error.
func listAll(t *testing.T, d driver.Inspector) (records []driver.Record, _ error) {
	for r, err := range d.List(t.Context(), "") {
		if err != nil {
			return records, err
		}
		records = append(records, inHours(r))
	}
	return records, nil
}

func inHours(r driver.Record) driver.Record {
	for i := range r.Holds {
		r.Holds[i].Remaining = r.Holds[i].Remaining.Round(time.Hour)
	}
	return r
}

// A listing reads mutexes with a script of its own, which must leave everything else to that of Inspect.
func TestListShowsWhatInspectShows(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	var names []string
	hold := func(kind driver.Kind, name string) *contender {
		names = append(names, name)
		return newContender(t, d, kind, name, lasting(time.Hour)).get()
	}
	for _, kind := range testkit.AllKinds {
		hold(kind, kind.String())
	}
	newContender(t, d, driver.Exclusive, hold(driver.Exclusive, "wanted").r.Name, lasting(time.Hour)).refused()
	kept, raised := hold(driver.Exclusive, "kept"), hold(driver.Exclusive, "raised")
	names = append(names, "span")
	_, err := newContender(t, d, driver.Exclusive, "span", lasting(time.Hour)).p.Try(t.Context(), 100)
	err = errors.Join(err, d.Release(t.Context(), kept.r.Hold, driver.End{Keep: time.Hour}),
		d.Raise(t.Context(), raised.r.Hold, raised.grant.Token+5))
	if err != nil {
		t.Fatal(err)
	}
	for name, command := range map[string][]string{
		"description first": {"HSET", "who", `{"label":"first"}`, "other:1", "1"},
		"no owner":          {"HSET", "who", "{}", "no owner", "1"},
		"no description":    {"HSET", "other:1", "1", "mode", "read"},
		"further fields":    {"HSET", "other:1", "1", "who", "{}", "kind", "leader"},
		"no hash":           {"SET", "text"},
	} {
		names = append(names, name)
		do(t, raw, slices.Insert(command, 1, "pawl:{"+name+"}")...)
	}

	var want []driver.Record
	for _, name := range slices.Sorted(slices.Values(names)) {
		r, err := d.Inspect(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		want = append(want, inHours(r))
	}
	if got, err := listAll(t, d); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("List: %v\n%+v\n\nInspect:\n%+v", err, got, want)
	}
}

func TestUnreadableNameHidesNoOtherInAListing(t *testing.T) {
	t.Parallel()
	for cause, command := range map[string][]string{
		"denied":  {"ACL", "SETUSER", "worker", "resetkeys", "~pawl:[^{]*", "~pawl:{mine*"},
		"corrupt": {"RPUSH", "pawl:{theirs}:token", "item"},
	} {
		s, url := limited(t)
		d := locktest.Open(t, url, nil)
		newContender(t, d, driver.Exclusive, "mine").get()
		newContender(t, d, driver.Exclusive, "theirs").get()
		s.Do(command...)
		records, err := listAll(t, d)
		if len(records) != 1 || records[0].Name != "mine" || !errors.Is(err, driverkit.ErrIncomplete) {
			t.Errorf("%s: %+v, %v", cause, records, err)
		}
	}
}

// A server that fails a shared script gets no script for each of its names.
func TestFailedListingIsNotRepeatedForEachName(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	const n, perScript = 128, 64
	for i := range n {
		newContender(t, d, driver.Exclusive, fmt.Sprintf("held %d", i), noWait).get()
	}

	var last error
	demote := sync.OnceFunc(func() {
		s.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(s.Port())) // of itself, which keeps its data
		s.Do("CONFIG", "RESETSTAT")
	})
	for _, last = range d.List(t.Context(), "") {
		demote()
	}
	if scripts := scriptCalls(t, raw); last == nil || scripts >= perScript {
		t.Errorf("a listing at a replica ended after %d scripts with the error %v", scripts, last)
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
