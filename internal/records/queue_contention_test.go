package records_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/records"
)

// Each caller of a fair lock writes to the record when it joins the queue, and again when it leaves. A process with many
// of them keeps writing, and so wins every conflict with a renewal, which has to read first.
func TestBusyQueueLeavesTimeForARenewal(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	const ttl = 50 * roundTrip // the documented minimum
	cases := map[string]struct {
		waitersTTL time.Duration
		interval   time.Duration // between two callers
		together   bool          // all give up at the same instant, after the last has joined
	}{
		"callers come and go":          {ttl, roundTrip, false},
		"callers with a longer TTL":    {30 * ttl, roundTrip, false},
		"callers give up all together": {30 * ttl, 10 * roundTrip, true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			eachStore(t, func(t *testing.T, watch bool) {
				synctest.Test(t, func(t *testing.T) {
					s := storeOf(steady(newMemory(), roundTrip, roundTrip), watch)
					holder, _ := open(t, s, records.Options{})
					waiters, _ := open(t, s, records.Options{})
					l := must(holder.With(pawl.Options{TTL: ttl}).FairMutex("x").Lock(t.Context()))
					defer l.Unlock()

					m := waiters.With(pawl.Options{TTL: c.waitersTTL}).FairMutex("x")
					const callers = 80
					var wg sync.WaitGroup
					for i := range callers {
						patience := 30 * roundTrip
						if c.together {
							patience = time.Duration(callers-i) * c.interval
						}
						wg.Go(func() {
							ctx, cancel := context.WithTimeout(t.Context(), patience)
							defer cancel()
							m.Do(ctx, func(context.Context) error { return nil })
						})
						time.Sleep(c.interval)
					}
					wg.Wait()
					time.Sleep(2 * callers * roundTrip) // They leave in the background.
					if err := l.Err(); err != nil {
						t.Error(err)
					}
				})
			})
		})
	}
}
