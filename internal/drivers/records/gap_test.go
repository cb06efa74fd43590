package records_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// rush is a lease beside callers who write to its record as fast as that is possible.
type rush struct {
	lock            func(*pawl.Client) pawl.Locker
	ttl, callersTTL time.Duration
	processes       int           // of the callers
	quiet           time.Duration // before the first caller, who cannot tell how long ago the lease was granted
	interval        time.Duration // between two callers
	together        bool          // all give up at the same instant, after the last has come
}

const rushRoundTrip = 20 * time.Millisecond

// A process that keeps writing wins every conflict with a renewal, which has to read first.
func TestBusyRecordLeavesTimeForARenewal(t *testing.T) {
	const roundTrip = rushRoundTrip
	const ttl = 50 * roundTrip // the documented minimum, and half of that for shared locks
	fair := func(c *pawl.Client) pawl.Locker { return c.FairMutex("x") }
	permit := func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 10) }
	read := func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() }
	cases := map[string]rush{
		"callers come and go":          {fair, ttl, ttl, 0, 0, roundTrip, false},
		"callers with a longer TTL":    {fair, ttl, 30 * ttl, 0, 0, roundTrip, false},
		"callers with a shorter TTL":   {fair, ttl, ttl / 4, 0, 0, roundTrip, false},
		"callers give up all together": {fair, ttl, 30 * ttl, 0, 0, 10 * roundTrip, true},
		"callers after a quiet period": {fair, ttl, ttl, 0, ttl * 3 / 10, roundTrip, false},
		"callers get permits":          {permit, 2 * ttl, 2 * ttl, 0, ttl * 6 / 10, roundTrip, false},
		"callers get read locks":       {read, 2 * ttl, 2 * ttl, 0, ttl * 6 / 10, roundTrip, false},
	}
	for name, c := range cases {
		for _, c.processes = range []int{1, 5} {
			t.Run(fmt.Sprintf("%s/%d processes", name, c.processes), func(t *testing.T) {
				eachStore(t, func(t *testing.T, watch bool) {
					synctest.Test(t, func(t *testing.T) { c.run(t, watch) })
				})
			})
		}
	}
}

func (r rush) run(t *testing.T, watch bool) {
	s := storeOf(steady(newMemory(), rushRoundTrip, rushRoundTrip), watch)
	process := func(ttl time.Duration) pawl.Locker {
		c, _ := open(t, s, records.Options{})
		return r.lock(c.With(pawl.Options{TTL: ttl}))
	}
	l := must(process(r.ttl).Lock(t.Context()))
	defer l.Unlock()
	var locks []pawl.Locker
	for range r.processes {
		locks = append(locks, process(r.callersTTL))
	}
	time.Sleep(r.quiet)

	callers := int(r.ttl/rushRoundTrip) * 2
	var wg sync.WaitGroup
	for i := range callers {
		patience := 30 * rushRoundTrip
		if r.together {
			patience = time.Duration(callers-i) * r.interval
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			locks[i%len(locks)].Do(ctx, func(context.Context) error { return nil })
		})
		time.Sleep(r.interval)
	}
	wg.Wait()
	time.Sleep(3 * r.ttl) // They leave in the background.
	if err := l.Err(); err != nil {
		t.Error(err)
	}
}

// The renewal that needs a gap is the holder's, so the TTL of the caller who leaves it must not make it too short.
func TestCallerWithAShortTTLLeavesAWholeGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = rushRoundTrip
		s := steady(newMemory(), roundTrip, roundTrip)
		semaphore := func(ttl time.Duration) pawl.Locker {
			c, _ := open(t, s, records.Options{})
			return c.With(pawl.Options{TTL: ttl, NoKeepalive: true}).Semaphore("x", 2)
		}
		holder := must(semaphore(100 * roundTrip).Lock(t.Context()))
		defer holder.Unlock()

		caller := semaphore(20 * roundTrip)
		var longest time.Duration
		for range 8 {
			began := time.Now()
			if err := must(caller.Lock(t.Context())).Unlock(); err != nil {
				t.Fatal(err)
			}
			longest = max(longest, time.Since(began))
		}
		const want = 2 + 5 + 1 // two writes, the gap, and the read after it
		if longest != want*roundTrip {
			t.Errorf("the cycle with a gap took %d round trips, want %d", longest/roundTrip, want)
		}
	})
}

// Gaps of five round trips are too short for a holder with ten times the latency of the callers.
func TestBusyRecordLeavesTimeForADistantHolder(t *testing.T) {
	const ttl, near = 100 * rushRoundTrip, rushRoundTrip / 10
	locks := map[string]func(*pawl.Client) pawl.Locker{
		"fair":      func(c *pawl.Client) pawl.Locker { return c.FairMutex("x") },
		"semaphore": func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 100) },
	}
	test := func(t *testing.T, lock func(*pawl.Client) pawl.Locker, processes int) {
		m := newMemory()
		process := func(roundTrip time.Duration) pawl.Locker {
			c, _ := open(t, steady(m, roundTrip, roundTrip), records.Options{})
			return lock(c.With(pawl.Options{TTL: ttl, Wait: 10 * rushRoundTrip}))
		}
		l := must(process(rushRoundTrip).Lock(t.Context()))
		defer l.Unlock()
		var callers []pawl.Locker
		for range processes {
			callers = append(callers, process(near))
		}
		var wg sync.WaitGroup
		for i := range int(2 * ttl / (5 * near)) {
			wg.Go(func() { callers[i%processes].Do(t.Context(), noWork) })
			time.Sleep(5 * near)
		}
		wg.Wait()
		if err := l.Err(); err != nil {
			t.Error(err)
		}
	}
	for name, lock := range locks {
		for _, processes := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s/%d processes", name, processes), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, lock, processes) })
			})
		}
	}
}

// The other writers stop late in a renewal's request, when its backoff has grown to more than the time that is left.
func TestRenewalDoesNotSleepThroughALateGap(t *testing.T) {
	const timeout, busyFor = 25 * rushRoundTrip, 17 * rushRoundTrip
	for range 50 { // The backoff has jitter.
		synctest.Test(t, func(t *testing.T) {
			s := steady(newMemory(), rushRoundTrip, rushRoundTrip)
			var gapBegins time.Time
			respond := s.intercept
			s.intercept = func(ctx context.Context, verb string, send func() error) error {
				if verb == "put" && time.Now().Before(gapBegins) {
					send = func() error { return records.ErrConflict }
				}
				return respond(ctx, verb, send)
			}
			d := newDriver(t, s)
			holds := acquirePermit(t, d, "distant")

			gapBegins = time.Now().Add(busyFor)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			if err := d.Renew(ctx, holds)[0]; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDeadHolderCostsOthersLittleTime(t *testing.T) {
	cases := map[string]struct{ interval, longest, total time.Duration }{
		"a busy record":  {100 * time.Millisecond, 500 * time.Millisecond, 2 * time.Second},
		"a quiet record": {400 * time.Millisecond, 0, 0},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const ttl, roundTrip = 10 * time.Second, time.Millisecond
				s := steady(newMemory(), roundTrip, roundTrip)
				semaphore := func() pawl.Locker {
					c, _ := open(t, s, records.Options{})
					return c.With(pawl.Options{TTL: ttl, NoKeepalive: true}).Semaphore("x", 2)
				}
				defer must(semaphore().Lock(t.Context())).Unlock()
				caller := semaphore()
				var longest, total time.Duration
				for end := time.Now().Add(ttl); time.Now().Before(end); time.Sleep(c.interval) {
					began := time.Now()
					if err := caller.TryDo(t.Context(), noWork); err != nil {
						t.Fatal(err)
					}
					paused := max(time.Since(began)-3*roundTrip, 0) // a read and two writes
					longest = max(longest, paused)
					total += paused
				}
				if longest > c.longest || total > c.total {
					t.Errorf("pauses of up to %v and %v in all, want at most %v and %v", longest, total, c.longest, c.total)
				}
			})
		})
	}
}
