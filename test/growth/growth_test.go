//go:build linux

// Package growth_test counts what stored results cost each backend. docs/internals/growth.md has the figures.
package growth_test

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
)

var results = flag.Int("results", 2000, "count with this many stored results, and with a tenth of them")

const (
	resultSize = 260 // bytes
	inUse      = 10  // held locks, and jobs
	day        = 24 * time.Hour
)

type store interface {
	driver.Driver
	driver.Inspector
	driver.ResultStore
}

// cost is the requests to a server and the bytes of its responses, or the reads of local files and their bytes.
type cost struct{ requests, bytes int64 }

// backend is a running server.
type backend struct {
	open    func() store
	total   func() cost // so far
	entries func() int  // rows, files, keys, nodes or objects

	// addBatch, if not nil, writes up to 100 results in their stored form, which is much faster than the driver.
	addBatch func(names []string)

	// sweep returns a function that makes a driver clean up. It is nil if the server does that.
	sweep func(store) func()
}

func TestGrowth(t *testing.T) {
	for _, c := range []struct {
		name        string
		start       func(*testing.T) backend
		divisor     int   // of the number of results
		locks, jobs cost  // the most that 100 further results may add to a repeated listing
		unreported  int64 // the most requests of a listing between two reports of its progress
	}{
		{"PostgreSQL", startPostgres, 1, cost{1, 100}, cost{0, 100}, 10},
		{"MariaDB", startMariaDB, 1, cost{1, 100}, cost{0, 100}, 10},
		{"SQLite", startSQLite, 1, cost{100, 300_000}, cost{1, 4000}, 1000},
		{"files", startFiles, 1, cost{220, 100_000}, cost{220, 100_000}, 20},
		{"etcd", startEtcd, 1, cost{1, 20_000}, cost{0, 1000}, 500},
		{"ZooKeeper", startZooKeeper, 1, cost{110, 30_000}, cost{0, 5000}, 500},
		{"Kubernetes", startKubernetes, 10, cost{2, 250_000}, cost{2, 250_000}, 2},
		{"S3", startS3, 10, cost{1, 50_000}, cost{0, 1000}, 50},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := c.start(t)
			addLocksAndJobs(t, b)
			many := *results / c.divisor
			few := many / 10
			addResults(t, b, few)
			locksBefore, jobsBefore := count(t, b, few)
			addResults(t, b, many-few)
			locks, jobs := count(t, b, many)
			limit := func(what string, before, after, most cost) {
				added := int64(many - few)
				got := cost{100 * (after.requests - before.requests) / added, 100 * (after.bytes - before.bytes) / added}
				if got.requests > most.requests || got.bytes > most.bytes {
					t.Errorf("100 results add %+v to a listing of %s, want at most %+v", got, what, most)
				}
			}
			limit("locks", locksBefore, locks, c.locks)
			limit("jobs", jobsBefore, jobs, c.jobs)
			wantProgress(t, b, c.unreported)
		})
	}
}

func addLocksAndJobs(t *testing.T, b backend) {
	d := b.open()
	t.Cleanup(func() { d.Close() })
	for i := range inUse {
		h := driver.Hold{Kind: driver.Exclusive, Name: fmt.Sprint("stock:", i), Permits: 1, TTL: day,
			ID: fmt.Sprint("00000000-0000-4000-8000-000000000000:", i)}
		place, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
		check(t, err)
		_, err = place.Try(t.Context(), 1)
		check(t, err)
		check(t, d.PutResult(t.Context(), fmt.Sprint("@job:", i), newValue(), day))
	}
}

func newValue() []byte {
	var value strings.Builder
	for value.Len() < resultSize {
		value.WriteString(rand.Text())
	}
	return []byte(value.String())
}

func addResults(t *testing.T, b backend, n int) {
	names := make([]string, n)
	for i := range names {
		names[i] = "order:" + rand.Text()
	}
	d := b.open()
	defer d.Close()
	if b.addBatch != nil {
		for batch := range slices.Chunk(names, 100) {
			b.addBatch(batch)
		}
		_, err := d.Result(t.Context(), names[0])
		check(t, err)
		return
	}
	errs := make([]error, n)
	task.Each(names, 32, func(i int, name string) {
		for range 3 { // The server is saturated.
			errs[i] = d.PutResult(t.Context(), name, newValue(), day)
			if errs[i] == nil {
				return
			}
		}
	})
	check(t, errors.Join(errs...))
}

// count logs all costs for a new driver, and returns those of its repeated listings.
func count(t *testing.T, b backend, results int) (locks, jobs cost) {
	entries := b.entries()
	d := b.open()
	defer d.Close()
	measure := func(f func()) cost {
		before := b.total()
		f()
		after := b.total()
		return cost{after.requests - before.requests, after.bytes - before.bytes}
	}
	listLocks := func() { drain(t, d.List(t.Context(), "")) }
	listJobs := func() { drain(t, d.ListResults(t.Context(), "@job:")) }
	first := measure(listLocks)
	locks = measure(listLocks)
	listJobs()
	jobs = measure(listJobs)
	var sweep cost
	if b.sweep != nil {
		sweep = measure(b.sweep(d))
	}
	t.Logf("%d results: %d entries; {requests bytes}: locks at first %v, locks %v, jobs %v, sweep %v",
		results, entries, first, locks, jobs, sweep)
	return locks, jobs
}

// wantProgress checks that listings report their progress while they pass over results. Otherwise the command would take
// a large backend for a silent one.
func wantProgress(t *testing.T, b backend, mostUnreported int64) {
	d := b.open()
	defer d.Close()
	_, err := d.Inspect(t.Context(), "connect")
	check(t, err)

	var mu sync.Mutex
	var unreported int64
	reported := b.total().requests
	ctx := callctx.ObserveProgress(t.Context(), func() {
		mu.Lock()
		defer mu.Unlock()
		now := b.total().requests
		unreported, reported = max(unreported, now-reported), now
	})
	drain(t, d.List(ctx, ""))
	for _, err := range d.ListResults(ctx, "") {
		check(t, err)
	}
	callctx.ReportProgress(ctx)
	if unreported > mostUnreported {
		t.Errorf("a listing sent %d requests without reporting progress, want at most %d", unreported, mostUnreported)
	}
}

func drain[T any](t *testing.T, listing iter.Seq2[T, error]) {
	t.Helper()
	n := 0
	for _, err := range listing {
		check(t, err)
		n++
	}
	if n != inUse {
		t.Fatalf("%d entries are listed, want %d", n, inUse)
	}
}

// sweepByCall is backend.sweep for a driver that has a method for it.
func sweepByCall(t *testing.T) func(store) func() {
	type sweeper interface {
		Sweep(context.Context) (int, error)
	}
	return func(d store) func() {
		return func() {
			_, err := d.(sweeper).Sweep(t.Context())
			check(t, err)
		}
	}
}

// sweepByWrite is backend.sweep for a driver that cleans up after a write, once a delay since its first one has passed.
// The cost includes that write.
func sweepByWrite(t *testing.T, delay time.Duration) func(store) func() {
	return func(d store) func() {
		write := func() { check(t, d.PutResult(t.Context(), "written", nil, day)) }
		if delay > 0 {
			write()
			time.Sleep(delay)
		}
		return func() {
			write()
			time.Sleep(time.Second)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%.500s", err)
	}
}
