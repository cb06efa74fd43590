package spec

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

// crowd lets n goroutines lock k once each, in the order of their numbers, hold it for d and say that they were in.
func (t *world) crowd(n int, k pawl.Locker, d time.Duration, in func(*pawl.Lease)) *sync.WaitGroup {
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			l, err := k.Lock(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			in(l)
			time.Sleep(d)
			if err := l.Unlock(); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
	}
	return &wg
}

func TestHandOffEndsWithItsTokensOrItsSlice(t *testing.T) {
	const n = 1200
	for _, c := range []struct {
		opts pawl.Options
		hold time.Duration
		most int // leases on one grant
	}{
		{pawl.Options{}, 0, 1024},                    // as many as there are tokens
		{pawl.Options{}, time.Millisecond, 5},        // as many as end within 5 ms
		{pawl.Options{}, 200 * time.Microsecond, 25}, // likewise
		{pawl.Options{}, 6 * time.Millisecond, 1},
		{pawl.Options{Span: 100}, 0, 100},
		{pawl.Options{Span: 1}, 0, 1},
		{pawl.Options{Span: 3}, time.Millisecond, 3},
		{pawl.Options{Slice: 20 * time.Millisecond}, time.Millisecond, 20},
		{pawl.Options{Slice: time.Minute}, 100 * time.Millisecond, 600}, // it is renewed on the way
	} {
		t.Run(fmt.Sprint(c.opts.Span, c.opts.Slice, c.hold), func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				a = a.With(c.opts)
				b, _ := t.process()
				first := t.must(b.Mutex("x"))
				var mu sync.Mutex
				byHold := map[string]int{}
				last := int64(0)
				wg := t.crowd(n, a.Mutex("x"), c.hold, func(l *pawl.Lease) {
					mu.Lock()
					defer mu.Unlock()
					if l.Token() <= last || byHold[l.ID()] > 0 && l.Token() != last+1 {
						t.Errorf("VIOLATION: token %d after %d", l.Token(), last)
					}
					last = l.Token()
					byHold[l.ID()]++
				})
				want(t, "contenders in the store", wire.Calls("Enter"), 1)
				theirs := t.lock(t.Context(), b.Mutex("x"))
				go func() { (<-theirs).l.Unlock() }()
				first.Unlock()
				wg.Wait()
				synctest.Wait()
				most := 0
				for _, k := range byHold {
					most = max(most, k)
				}
				want(t, "most leases on one hold", most, c.most)
				want(t, "holds", len(byHold), (n+c.most-1)/c.most)
			})
		})
	}
}

// A hold passes only between equal requests, and never for a fair lock.
func TestHandOffOnlyToEquals(t *testing.T) {
	for _, c := range []struct {
		name   string
		second func(a *pawl.Client) pawl.Locker
		equal  bool
	}{
		{"equal", func(a *pawl.Client) pawl.Locker { return a.Mutex("x") }, true},
		{"wait", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{Wait: time.Minute}).Mutex("x") }, true},
		{"ttl", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{TTL: time.Minute}).Mutex("x") }, false},
		{"note", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{Note: "why"}).Mutex("x") }, false},
		{"holder", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{Holder: "who"}).Mutex("x") }, false},
		{"max hold", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{MaxHold: time.Minute}).Mutex("x") },
			false},
		{"min hold", func(a *pawl.Client) pawl.Locker {
			return a.With(pawl.Options{MinHold: time.Millisecond}).Mutex("x")
		}, false},
		{"no keepalive", func(a *pawl.Client) pawl.Locker { return a.With(pawl.Options{NoKeepalive: true}).Mutex("x") },
			false},
		{"fair", func(a *pawl.Client) pawl.Locker { return a.FairMutex("x") }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				outside := t.must(b.Mutex("x"))
				first := t.lock(t.Context(), a.Mutex("x"))
				second := t.lock(t.Context(), c.second(a))
				outside.Unlock()
				l1 := t.got(first)
				tries := wire.Calls("Try")
				l1.Unlock()
				time.Sleep(50 * time.Millisecond)
				l2 := t.got(second)
				want(t, "handed over", l1.ID() == l2.ID(), c.equal)
				want(t, "without asking the store", wire.Calls("Try") == tries, c.equal)
				if l2.Token() <= l1.Token() {
					t.Errorf("VIOLATION: token %d after %d", l2.Token(), l1.Token())
				}
				l2.Unlock()
			})
		})
	}
}

func TestNoHandOffNearTheLeaseDeadline(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process(pawl.Options{TTL: 3 * time.Second, Linger: time.Second})
		l1 := t.must(a.Mutex("x"))
		second := t.lock(t.Context(), a.Mutex("x"))
		wire.all("Renew", fault{Never: true})
		time.Sleep(1500 * time.Millisecond) // trusted for 2.7 s
		l1.Unlock()
		l2 := t.got(second)
		want(t, "handed over", l1.ID() == l2.ID(), false)
		wire.heal()
		l2.Unlock()
	})
}

func TestForceReleaseAfterHandOffsKeepsTokensRising(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process(pawl.Options{Linger: time.Second})
		b, _ := t.process()
		var last int64
		for range 5 { // one grant of the backend, five tokens
			l := t.must(a.Mutex("x"))
			last = l.Token()
			l.Unlock()
		}
		t.steal(b, "x")
		l := t.must(b.Mutex("x"))
		if l.Token() <= last {
			t.Errorf("VIOLATION: token %d after %d", l.Token(), last)
		}
		l.Unlock()
	})
}

// contend lets callers[i] goroutines of each process loop on one mutex for a minute. It returns the share of that time
// in which the lock was in use, and the longest wait of each process after the first ten seconds.
func (t *world) contend(callers []int, os ...pawl.Options) (use float64, longest []time.Duration) {
	const duration = time.Minute
	var mu sync.Mutex
	var wg sync.WaitGroup
	start, cycles := time.Now(), 0
	longest = make([]time.Duration, len(callers))
	for i, c := range t.distant(len(callers), os...) {
		for range callers[i] {
			wg.Go(func() {
				for time.Since(start) < duration {
					begin := time.Now()
					if err := c.Mutex("x").Do(t.Context(), finishWork); err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					cycles++
					if begin.Sub(start) > 10*time.Second {
						longest[i] = max(longest[i], time.Since(begin)-roundTrip)
					}
					mu.Unlock()
				}
			})
		}
	}
	wg.Wait()
	return float64(cycles) * float64(roundTrip) / float64(time.Since(start)), longest
}

func TestContendedLockIsBusyAtHighLatency(t *testing.T) {
	for _, c := range []struct {
		callers []int
		use     float64
		wait    time.Duration // in round trips
	}{
		{[]int{8, 8, 8, 8}, 0.7, 60},
		{[]int{1, 8, 8, 8}, 0.7, 60},
		{slices.Repeat([]int{2}, 20), 0.5, 150},
	} {
		t.Run(fmt.Sprint(c.callers), func(t *testing.T) {
			inWorld(t, func(t *world) {
				use, longest := t.contend(c.callers)
				t.Logf("in use %.2f, longest waits %v", use, longest)
				if use < c.use {
					t.Errorf("the lock was in use for %.2f of the time, want %.2f", use, c.use)
				}
				if slices.Min(longest) == 0 || slices.Max(longest) > c.wait*roundTrip {
					t.Errorf("the longest waits are %v, want at most %v", longest, c.wait*roundTrip)
				}
			})
		})
	}
}

func TestSliceThatIsSetIsKeptAtHighLatency(t *testing.T) {
	inWorld(t, func(t *world) {
		if use, _ := t.contend([]int{8, 8}, pawl.Options{Slice: 5 * time.Millisecond}); use > 0.5 {
			t.Errorf("the lock was in use for %.2f of the time, so it was handed off after its slice", use)
		}
	})
}

// The work ends while the next waiter's first request is in flight.
func TestPermitsAreHandedOffAfterShortWork(t *testing.T) {
	for _, processes := range []int{1, 3} {
		inWorld(t, func(t *world) {
			clients := t.distant(processes, pawl.Options{Wait: time.Second})
			t.wantServed(rush(5*time.Millisecond, func(i int) error {
				return clients[i%processes].Semaphore("x", 1).Do(t.Context(), sleepFor(roundTrip/2))
			}), 70)
		})
	}
}

// The wait is shorter than a handover, so some callers see neither a holder nor a response.
func TestCallersWithShortDeadlinesGetErrHeld(t *testing.T) {
	inWorld(t, func(t *world) {
		c := t.distant(1, pawl.Options{Wait: 3 * roundTrip / 2})[0]
		t.wantServed(rush(5*time.Millisecond, func(int) error { return c.Mutex("x").Do(t.Context(), finishWork) }), 33)
	})
}
