package records_test

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// versionListingServer lists keys with their versions, as S3 does, and counts reads.
type versionListingServer struct {
	*server
	reads atomic.Int64
}

func (s *versionListingServer) Get(ctx context.Context, key string) (records.Object, error) {
	s.reads.Add(1)
	return s.server.Get(ctx, key)
}

func (s *versionListingServer) List(ctx context.Context, _ string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		for _, key := range s.keys() {
			o, err := s.server.Get(ctx, key)
			if !yield(records.Entry{Key: key, Version: o.Version}, err) {
				return
			}
		}
	}
}

func TestSweepsReadAResultOncePerProcess(t *testing.T) {
	scenario(t, "for a day", func(t *testing.T, m *memory) {
		const processes, results = 10, 20
		s := &versionListingServer{server: ahead(m, 0)}
		for i := range processes {
			_, d := open(t, s, records.Options{})
			for j := range results / processes {
				check(t, d.PutResult(t.Context(), fmt.Sprint(i, "-", j), nil, day))
			}
		}
		s.reads.Store(0)
		time.Sleep(day)
		if n := len(m.keys()); n != results {
			t.Fatalf("VIOLATION: %d of %d results are left at the end of their window", n, results)
		}
		time.Sleep(3 * records.DefaultRetention)
		if n := len(m.keys()); n > 0 {
			t.Errorf("%d expired results are left", n)
		}
		reads := s.reads.Load() / results
		t.Logf("%d reads for each result", reads)
		if reads > 2*processes {
			t.Errorf("want at most %d", 2*processes)
		}
	})
}

func TestListReadsOnlyWhatMayBeHeld(t *testing.T) {
	scenario(t, "results and one lock", func(t *testing.T, m *memory) {
		const results = 20
		writer := newDriver(t, ahead(m, 0))
		for i := range results {
			check(t, writer.PutResult(t.Context(), fmt.Sprint(i), nil, day))
		}
		use(t, writer, driver.Exclusive, 0)
		s := &versionListingServer{server: ahead(m, 0)}
		d := newDriver(t, s)
		list := func(wantLocks int, wantReads int64) {
			t.Helper()
			locks := 0
			for _, err := range d.List(t.Context(), "") {
				check(t, err)
				locks++
			}
			if reads := s.reads.Swap(0); locks != wantLocks || reads != wantReads {
				t.Errorf("got %d locks with %d reads, want %d with %d", locks, reads, wantLocks, wantReads)
			}
		}
		list(0, results+1)
		list(0, 0)
		acquire(t, writer, driver.Exclusive, "a:1", time.Minute)
		list(1, 1)
		list(1, 1)
	})
}
