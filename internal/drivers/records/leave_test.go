package records_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// With one write for each, the waiters would block the queue for a long time, and most would outlast Close.
func TestWaitersOfOneProcessLeaveTogether(t *testing.T) {
	const (
		waiters   = 60
		roundTrip = 100 * time.Millisecond
	)
	test := func(t *testing.T, closes, watch bool) {
		m := newMemory()
		staying, _ := open(t, storeOf(&server{memory: m}, watch), records.Options{})
		leaving, _ := open(t, storeOf(steady(m, roundTrip, roundTrip), watch), records.Options{Poll: 20 * time.Second})
		long := pawl.Options{TTL: 10 * time.Minute}
		holder := must(staying.With(long).FairMutex("x").Lock(t.Context()))
		defer holder.Unlock()
		expectWaiters := func(want int) {
			t.Helper()
			if got := must(staying.Inspect(t.Context(), "x")).Waiters; got != want {
				t.Errorf("the record has %d waiters, want %d", got, want)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go leaving.With(long).FairMutex("x").Do(t.Context(), noWork) // Only Close ends this wait.
		for range waiters {
			time.Sleep(roundTrip)
			go leaving.With(long).FairMutex("x").Do(ctx, noWork)
		}
		time.Sleep(20 * roundTrip)
		expectWaiters(waiters + 1)

		if closes {
			leaving.Close()
			expectWaiters(0)
			return
		}
		cancel()
		time.Sleep(12 * roundTrip)
		expectWaiters(1)
	}
	for name, closes := range map[string]bool{"Close": true, "cancellation": false} {
		t.Run(name, func(t *testing.T) {
			eachStore(t, func(t *testing.T, watch bool) {
				synctest.Test(t, func(t *testing.T) { test(t, closes, watch) })
			})
		})
	}
}
