package redlock_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

const roundTrip = 10 * time.Millisecond

// queueOnly hides Watch, which Redis members do not trigger when a mutex is released.
type queueOnly struct {
	driver.Driver
	driver.Raiser
	driver.Incarnated
}

// client returns another process's client. Its responses from member i take roundTrip + extra(i).
func (q quorum) client(t *testing.T, extra func(member int) time.Duration) (*pawl.Client, []*wire) {
	var members []driver.Driver
	wires := q.wires()
	for i, w := range wires {
		w.set(slow(roundTrip + extra(i)))
		members = append(members, queueOnly{w, w, w})
	}
	d := redlock.New(members, nil)
	c := pawl.New(d).With(pawl.Options{TTL: ttl})
	t.Cleanup(func() { c.Close(); d.Close() })
	return c, wires
}

func equidistant(int) time.Duration { return 0 }

func mustLock(t *testing.T, c *pawl.Client) *pawl.Lease {
	t.Helper()
	l, err := c.Mutex("n").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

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

// Clients that start at the same instant reach the members' queues in different orders.
func TestNobodyStarves(t *testing.T) {
	const clients, work = 6, 10 * time.Millisecond
	for _, members := range []int{3, 5} {
		for down := -1; down < 3; down++ {
			t.Run(fmt.Sprintf("%d members, number %d down", members, down+1), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					q := backends(members)
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					defer cancel()
					turns := make([]int, clients)
					var inside atomic.Int32
					var wg sync.WaitGroup
					for i := range clients {
						c, wires := q.client(t,
							func(m int) time.Duration { return time.Duration((i+m)%3) * time.Millisecond })
						if down >= 0 {
							wires[down].set(refusing)
						}
						wg.Go(func() {
							for ctx.Err() == nil {
								c.Mutex("n").Do(ctx, func(context.Context) error {
									if inside.Add(1) > 1 {
										t.Error("VIOLATION: two holders")
									}
									defer inside.Add(-1)
									turns[i]++
									time.Sleep(work)
									return nil
								})
							}
						})
					}
					wg.Wait()
					ideal := int(5 * time.Second / (work + 3*roundTrip) / clients)
					if down >= 0 { // every split vote must be resolved then
						ideal /= 4
					}
					if least := slices.Min(turns); least < ideal || 4*least < 3*slices.Max(turns) {
						t.Errorf("turns by client: %v, want equal shares of at least %d", turns, ideal)
					}
				})
			})
		}
	}
}

// A waiter has a different position in each member's queue, so it gets their votes one at a time, while the others keep
// winning with the remaining two. It must not stay out of step for ever.
func TestWaiterOutOfStep(t *testing.T) {
	const others, ms = 5, time.Millisecond
	for _, work := range []time.Duration{20 * ms, 100 * ms, 700 * ms, 5 * time.Second} {
		bubble(t, func(t *testing.T) {
			q := backends(3)
			holder, _ := q.client(t, equidistant)
			first := mustLock(t, holder)
			time.AfterFunc(time.Second, func() { first.Unlock() })
			ctx, cancel := context.WithCancel(t.Context())
			var turns atomic.Int32
			var wg sync.WaitGroup
			for i := range others {
				c, _ := q.client(t, equidistant)
				wg.Go(func() {
					for time.Sleep(time.Duration(30+60*i) * ms); ctx.Err() == nil; {
						c.Mutex("n").Do(ctx, func(context.Context) error {
							if turns.Add(1) > 4*others {
								cancel()
							}
							time.Sleep(work)
							return nil
						})
					}
				})
			}
			c, wires := q.client(t, equidistant)
			for i, w := range wires {
				w.set(func(w *wire) { w.lag = time.Duration(120*i) * ms })
				time.AfterFunc(ms, func() { w.set(func(w *wire) { w.lag = 0 }) })
			}
			if err := c.Mutex("n").Do(ctx, func(context.Context) error { return nil }); err != nil {
				t.Errorf("with holds of %v it was passed %d times: %v", work, turns.Load(), err)
			}
			cancel()
			wg.Wait()
		})
	}
}

// One member stays unreachable, and a second one is unreachable for a moment.
func TestLockSucceedsOnceAMajorityIsBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, wires := backends(3).client(t, equidistant)
		wires[1].set(silent)
		wires[2].set(silent)
		time.AfterFunc(time.Second, func() { wires[1].set(healthy) })
		began := time.Now()
		defer mustLock(t, c).Unlock()
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("a majority was back after 1s, and Lock took %v", took)
		}
	})
}

// The requests that one waiter causes do not grow with the number of waiters.
func TestRequestsPerWaiter(t *testing.T) {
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
func TestCostPerLease(t *testing.T) {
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

// Members that refuse a result as too large keep the hold, and the release is repeated with a shorter one.
func TestResultTooLargeForTheMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		d := redlock.New([]driver.Driver{smallResults{memlock.New()}, smallResults{memlock.New()}, memlock.New()}, nil)
		defer d.Close()
		once := func(r *driver.Request) { r.Kind = driver.Once }
		h, _ := get(t, d, once)
		err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: []byte("too large")})
		wantIs(t, "Release", err, driver.ErrInvalid)
		if err := d.Release(t.Context(), h, driver.End{Keep: time.Minute, Value: []byte("x")}); err != nil {
			t.Error(err)
		}
		_, _, _, err = try(t, d, request(once))
		wantIs(t, "Try", err, driver.ErrDone)
	})
}

type smallResults struct{ *memlock.Driver }

func (s smallResults) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	if len(end.Value) > 1 {
		return driver.ErrInvalid
	}
	return s.Driver.Release(ctx, h, end)
}
