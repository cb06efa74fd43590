package redlock_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

func TestRoundTrips(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		a, _ := q.client(t, equidistant)
		b, _ := q.client(t, equidistant)
		began := time.Now()
		mustLock(t, a).Unlock()
		if took := time.Since(began); took != 3*roundTrip {
			t.Errorf("a cycle took %v, want three round trips of %v", took, roundTrip)
		}
		first := mustLock(t, a)
		time.AfterFunc(time.Second, func() { first.Unlock() })
		began = time.Now().Add(time.Second)
		defer mustLock(t, b).Unlock()
		if took := time.Since(began); took > 3*roundTrip {
			t.Errorf("a handover took %v, want at most three round trips of %v", took, roundTrip)
		}
	})
}

// The requests that one waiter causes do not grow with the number of waiters.
func TestRequestsPerWaiterDoNotGrow(t *testing.T) {
	perWaiter := func(waiters int) (requests float64) {
		bubble(t, func(t *testing.T) {
			q := backends(3)
			holder, _ := q.client(t, equidistant)
			first := mustLock(t, holder)
			var all []*wire
			var wg sync.WaitGroup
			for range waiters {
				c, wires := q.client(t, equidistant)
				for _, w := range wires {
					w.set(slow(100 * time.Microsecond)) // the queue drains before any waiter polls
				}
				all = append(all, wires...)
				wg.Go(func() {
					if err := c.Mutex("n").Do(t.Context(), func(context.Context) error { return nil }); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(time.Millisecond)
			}
			first.Unlock()
			wg.Wait()
			for _, w := range all {
				for _, method := range []string{"Try", "Raise", "Release", "Leave"} {
					requests += float64(w.Calls(method)) / float64(waiters)
				}
			}
		})
		return requests
	}
	if few, many := perWaiter(100), perWaiter(1000); many > 2*few {
		t.Errorf("a waiter costs %.1f requests among 100 and %.1f among 1,000", few, many)
	} else {
		t.Logf("%.1f and %.1f requests per waiter", few, many)
	}
}

// Holding a lease costs no goroutine, and no more memory or requests among many leases than among few.
func TestCostPerLeaseDoesNotGrow(t *testing.T) {
	perLease := func(leases int) (bytes, renewals float64) {
		bubble(t, func(t *testing.T) {
			c, wires := backends(3).client(t, func(int) time.Duration { return -roundTrip })
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			goroutines := runtime.NumGoroutine()
			for i := range leases {
				l, err := c.Mutex(fmt.Sprint(i)).Lock(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer l.Unlock()
			}
			time.Sleep(ttl)
			runtime.ReadMemStats(&after)
			if n := runtime.NumGoroutine() - goroutines; n > 100 {
				t.Errorf("%d leases have %d goroutines", leases, n)
			}
			bytes = float64(after.TotalAlloc-before.TotalAlloc) / float64(leases)
			renewals = float64(wires[0].Calls("Renew")) / float64(leases)
		})
		return bytes, renewals
	}
	fewBytes, fewRenewals := perLease(1000)
	manyBytes, manyRenewals := perLease(10_000)
	if manyBytes > 2*fewBytes || manyRenewals > 2*fewRenewals {
		t.Errorf("a lease allocates %.0f bytes and causes %.4f requests among 1,000, but %.0f and %.4f among 10,000",
			fewBytes, fewRenewals, manyBytes, manyRenewals)
	}
}
