package records_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// unlockTogether lets each of some processes acquire some permits, and unlocks them all at once. It returns how many of
// those calls have failed. One further holder must keep its permit, and be the only one left.
func unlockTogether(t *testing.T, m *memory, processes, permits int) int64 {
	s := distant(m, 40*time.Millisecond)
	bystander := process(t, s, records.Options{})
	kept := must(bystander.Semaphore("x", 1000).Lock(t.Context()))
	var leases []*pawl.Lease
	for range processes {
		semaphore := process(t, s, records.Options{}).Semaphore("x", 1000)
		for range permits {
			leases = append(leases, must(semaphore.Lock(t.Context())))
		}
	}
	time.Sleep(time.Until(kept.Deadline()) - pawl.DefaultTTL*2/3) // Its renewal competes with the releases.
	var failed atomic.Int64
	var wg sync.WaitGroup
	for _, l := range leases {
		wg.Go(func() {
			if l.Unlock() != nil {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	time.Sleep(pawl.DefaultTTL / 2)
	if n := len(must(newDriver(t, s).Inspect(t.Context(), "x")).Holds); n != 1 {
		t.Errorf("%d holds are left after half a TTL, want 1", n)
	}
	time.Sleep(pawl.DefaultTTL / 2)
	check(t, kept.Unlock())
	return failed.Load()
}

func TestSimultaneousUnlocksSucceed(t *testing.T) {
	for name, c := range map[string]struct{ processes, permits int }{
		"many processes": {15, 1}, "one process": {1, 60}, "both": {5, 10},
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			if failed := unlockTogether(t, m, c.processes, c.permits); failed > 0 {
				t.Errorf("%d of %d calls have failed", failed, c.processes*c.permits)
			}
		})
	}
}

func TestConcurrentReleasesHaveResultsOfTheirOwn(t *testing.T) {
	scenario(t, "readers", func(t *testing.T, m *memory) {
		d := newDriver(t, distant(m, 40*time.Millisecond))
		want := map[driver.Hold]error{requestFor(driver.Read, "never:1", time.Minute).Hold: driver.ErrNotHeld}
		for _, id := range []string{"a:1", "a:2", "a:3"} {
			want[acquire(t, d, driver.Read, id, time.Minute)] = nil
		}
		stays := acquire(t, d, driver.Read, "a:4", time.Minute)
		var wg sync.WaitGroup
		wg.Go(func() { d.Inspect(t.Context(), "x") }) // The releases wait for it.
		time.Sleep(time.Millisecond)
		for h, want := range want {
			wg.Go(func() {
				if err := d.Release(t.Context(), h, driver.End{}); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", h.ID, err, want)
				}
			})
		}
		wg.Wait()
		if holds := must(d.Inspect(t.Context(), "x")).Holds; len(holds) != 1 || holds[0].ID != stays.ID {
			t.Errorf("VIOLATION: the holds are %v, want only %s", holds, stays.ID)
		}
	})
}
