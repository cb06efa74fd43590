package sqllock

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"
)

func TestRenewalsGoBeforeEarlierRequests(t *testing.T) {
	for _, dialect := range []Dialect{PostgreSQL, SQLite} {
		d := New(new(sql.DB), dialect, nil)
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
