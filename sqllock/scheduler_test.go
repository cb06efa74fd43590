package sqllock

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// unconnected returns a pool for a test that sends no statement.
func unconnected(t *testing.T) *sql.DB {
	db := sql.OpenDB(noServer{})
	t.Cleanup(func() { db.Close() })
	return db
}

type noServer struct{}

func (noServer) Connect(context.Context) (sqldriver.Conn, error) { return nil, errors.New("no server") }
func (noServer) Driver() sqldriver.Driver                        { return nil }

func TestRenewalsGoBeforeEarlierRequests(t *testing.T) {
	for _, dialect := range []Dialect{PostgreSQL, SQLite} {
		d := New(unconnected(t), dialect, nil)
		defer d.Close()
		s := &d.scheduler
		s.workers = maxInFlight // All are busy, so none is started.
		for i := range 2 * maxBatch {
			release := d.newRequest(fmt.Sprint("other", i), nil)
			release.ofHolder = true
			s.submit(t.Context(), release)
			s.submit(t.Context(), d.newRequest("semaphore", nil))
		}
		renewal := d.newRequest("semaphore", nil)
		renewal.isRenewal, renewal.ofHolder = true, true
		s.submit(t.Context(), renewal)
		s.starting = 1
		if !slices.Contains(s.take(), renewal) {
			t.Errorf("%v: the renewal is not in the next batch", dialect)
		}
	}
}

// A batch of other requests needs a read before its write. So while there are connections, requests share one only if
// one statement can serve them.
func TestOnlyRequestsWithOneKeyMergeWhileThereAreConnections(t *testing.T) {
	d := New(unconnected(t), PostgreSQL, nil)
	defer d.Close()
	s := &d.scheduler
	short, long := mergeKey{statement: mergedAcquire, ttl: 1}, mergeKey{statement: mergedAcquire, ttl: 2}
	for i, key := range []mergeKey{{}, short, long, {}, short, long, short} {
		r := d.newRequest(fmt.Sprint(i), nil)
		r.mergeKey = key
		s.pending = append(s.pending, r)
	}
	s.workers, s.starting = 5, 5 // One stays, so that no other is started.
	for _, want := range []string{"0", "146", "25", "3"} {
		got := ""
		for _, r := range s.take() {
			got += r.name
		}
		if got != want {
			t.Errorf("the batch has the requests %q, want %q", got, want)
		}
	}
}

// A pool of Open has few connections. Its batches stay full statements until the backlog needs more than two rounds.
func TestSmallPoolKeepsFullStatements(t *testing.T) {
	for pending, want := range map[int]int{20: 20, 100: maxMerged, 256: maxMerged, 300: maxBatch} {
		db := unconnected(t)
		db.SetMaxOpenConns(5)
		d := New(db, PostgreSQL, nil)
		defer d.Close()
		s := &d.scheduler
		for i := range pending {
			r := d.newRequest(fmt.Sprint(i), nil)
			r.mergeKey = mergeKey{statement: mergedAcquire}
			s.pending = append(s.pending, r)
		}
		s.workers, s.starting = 5, 1
		if got := len(s.take()); got != want {
			t.Errorf("of %d requests, the batch has %d, want %d", pending, got, want)
		}
	}
}
