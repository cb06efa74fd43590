package records_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func noWork(context.Context) error { return nil }

// The process in the loop needs no read, and so wins every conflict unless it pauses.
func TestProcessInALoopStarvesNoOther(t *testing.T) {
	const roundTrip = rushRoundTrip
	locks := map[string]func(*pawl.Client) pawl.Locker{
		"mutex":     func(c *pawl.Client) pawl.Locker { return c.Mutex("x") },
		"fair":      func(c *pawl.Client) pawl.Locker { return c.FairMutex("x") },
		"write":     func(c *pawl.Client) pawl.Locker { return c.RWMutex("x") },
		"read":      func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() },
		"semaphore": func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 2) },
	}
	test := func(t *testing.T, lock func(*pawl.Client) pawl.Locker, ttl time.Duration, watch bool) {
		m := newMemory()
		looping, _ := open(t, storeOf(steady(m, roundTrip, roundTrip), watch), records.Options{})
		other, _ := open(t, storeOf(steady(m, roundTrip*5/4, roundTrip*5/4), watch), records.Options{})
		go func() {
			for lock(looping.With(pawl.Options{TTL: ttl})).Do(t.Context(), noWork) == nil {
			}
		}()
		for i := range time.Duration(8) {
			time.Sleep(3*time.Second + i*4*roundTrip)
			if err := lock(other.With(pawl.Options{Wait: 50 * roundTrip})).Do(t.Context(), noWork); err != nil {
				t.Error(err)
			}
		}
	}
	for name, lock := range locks {
		t.Run(name, func(t *testing.T) {
			eachStore(t, func(t *testing.T, watch bool) {
				for _, ttl := range []time.Duration{50 * roundTrip, 500 * roundTrip} {
					synctest.Test(t, func(t *testing.T) { test(t, lock, ttl, watch) })
				}
			})
		})
	}
}

func TestOnlyALoopWithoutWorkPauses(t *testing.T) {
	const cycles = 160
	cases := map[string]struct {
		roundTrip, work time.Duration
		extra           time.Duration // round trips, at most
	}{
		"no work":             {rushRoundTrip, 0, cycles / 16 * 6},
		"work":                {rushRoundTrip, 2 * rushRoundTrip, 0},
		"no time for a pause": {400 * time.Millisecond, 0, 0},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, _ := open(t, steady(newMemory(), c.roundTrip, c.roundTrip), records.Options{})
				began := time.Now()
				for range cycles {
					l := must(client.Mutex("x").TryLock(t.Context()))
					time.Sleep(c.work)
					if err := l.Unlock(); err != nil {
						t.Fatal(err)
					}
				}
				extra := (time.Since(began)-cycles*c.work)/c.roundTrip - 2*cycles - 1 // the first cycle reads
				if extra > c.extra {
					t.Errorf("pauses took %d round trips, want at most %d", extra, c.extra)
				}
			})
		})
	}
}
