package model_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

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
			bubble(t, func(t *world) {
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
	bubble(t, func(t *world) {
		if use, _ := t.contend([]int{8, 8}, pawl.Options{Slice: 5 * time.Millisecond}); use > 0.5 {
			t.Errorf("the lock was in use for %.2f of the time, so it was handed off after its slice", use)
		}
	})
}

// The work ends while the next waiter's first request is in flight.
func TestPermitsAreHandedOffAfterShortWork(t *testing.T) {
	for _, processes := range []int{1, 3} {
		bubble(t, func(t *world) {
			clients := t.distant(processes, pawl.Options{Wait: time.Second})
			t.wantServed(rush(5*time.Millisecond, func(i int) error {
				return clients[i%processes].Semaphore("x", 1).Do(t.Context(), workFor(roundTrip/2))
			}), 70)
		})
	}
}

// The wait is shorter than a handover, so some callers see neither a holder nor a response.
func TestCallersWithShortDeadlinesGetErrHeld(t *testing.T) {
	bubble(t, func(t *world) {
		c := t.distant(1, pawl.Options{Wait: 3 * roundTrip / 2})[0]
		t.wantServed(rush(5*time.Millisecond, func(int) error { return c.Mutex("x").Do(t.Context(), finishWork) }), 33)
	})
}
