package spec

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// These tests give All a semaphore beside other locks. The name "jobs" sorts before "table:…", and "workers" after it.

// Thirty calls wait for one table. They must not keep the permits from calls for other tables.
func TestAllKeepsNoPermitIdleWhileItWaits(t *testing.T) {
	// further is the prefix of one more mutex, which is always free.
	for _, further := range []string{"", "account:", "row:", "user:"} {
		for _, semaphore := range []string{"jobs", "workers"} {
			t.Run(further+semaphore, func(t *testing.T) {
				inWorld(t, func(t *world) {
					clients := t.replicas(3, time.Millisecond)
					job := func(i int, table string) *pawl.Multi {
						c := clients[i%len(clients)]
						locks := []pawl.Locker{c.Mutex("table:" + table), c.Semaphore(semaphore, 3)}
						if further != "" {
							locks = append(locks, c.Mutex(fmt.Sprint(further, table, i%7)))
						}
						return pawl.All(locks...)
					}

					var backlog sync.WaitGroup
					defer backlog.Wait()
					for i := range 30 {
						backlog.Go(func() { want(t, "the backlog", job(i, "hot").Do(t.Context(), sleepFor(10*time.Second)), nil) })
					}

					var longest time.Duration
					for i := range 200 {
						time.Sleep(310 * time.Millisecond)
						began := time.Now()
						want(t, "an idle table", job(i, fmt.Sprint(i)).Do(t.Context(), nothing), nil)
						longest = max(longest, time.Since(began))
					}
					if longest > 50*time.Millisecond {
						t.Errorf("a call for an idle table took %v", longest)
					}
				})
			})
		}
	}
}

// A holder of the only permit nests the mutex, in the lock order. All must not keep that while it waits for the permit.
func TestAllWaitsForPermitsInTheLockOrder(t *testing.T) {
	inWorld(t, func(t *world) {
		nesting, _ := t.process()
		c, _ := t.process()
		permit := t.must(nesting.Semaphore("jobs", 1))
		done := make(chan error, 1)
		go func() { done <- pawl.All(c.Mutex("table:a"), c.Semaphore("jobs", 1)).Do(t.Context(), nothing) }()

		for range 100 {
			time.Sleep(10 * time.Millisecond)
			want(t, "the nested call", nesting.Mutex("table:a").TryDo(t.Context(), nothing), nil)
		}
		permit.Unlock()
		want(t, "All", <-done, nil)
	})
}

func TestAllGetsABusySemaphoreAndABusyMutex(t *testing.T) {
	inWorld(t, func(t *world) {
		clients := t.replicas(3, time.Millisecond)
		var busy []doer
		for _, c := range clients {
			busy = append(busy, c.Semaphore("jobs", 2), c.Semaphore("jobs", 2), c.Mutex("table:a"))
		}
		defer keepBusy(500*time.Millisecond, busy...)()
		time.Sleep(10 * time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		want(t, "All", pawl.All(clients[0].Semaphore("jobs", 2), clients[0].Mutex("table:a")).Do(ctx, nothing), nil)
	})
}

// On SQL and ZooKeeper, a semaphore serves many callers only through hand-offs, which a TryLock does not get.
func TestAllHandsOffPermitsBesideFreeLocks(t *testing.T) {
	inWorld(t, func(t *world) {
		const callers = 40
		var requests atomic.Int32
		c := pawl.New(testkit.WithFault(t.store.Share(), func(ctx context.Context, call testkit.Call) error {
			if call.Method == "Try" {
				requests.Add(1)
				time.Sleep(time.Millisecond)
			}
			return call.Send(ctx)
		})).With(pawl.Options{Slice: time.Second})
		defer c.Close()

		var calls sync.WaitGroup
		for i := range callers {
			job := pawl.All(c.Semaphore("jobs", 2), c.Mutex(fmt.Sprint("table:", i)))
			calls.Go(func() { want(t, "All", job.Do(t.Context(), sleepFor(10*time.Millisecond)), nil) })
		}
		calls.Wait()
		if n := requests.Load(); n > callers*3/2 {
			t.Errorf("%d callers have sent %d requests, want few besides one for each table", callers, n)
		}
	})
}

func TestAllReportsAMismatchBeforeItWaitsForALaterLock(t *testing.T) {
	inWorld(t, func(t *world) {
		other, _ := t.process()
		defer t.must(other.Mutex("jobs")).Unlock()
		defer t.must(other.Mutex("table:a")).Unlock()

		c, _ := t.process(pawl.Options{Wait: time.Minute})
		wantIs(t, pawl.All(c.Semaphore("jobs", 3), c.Mutex("table:a")).Do(t.Context(), nothing), pawl.ErrMismatch)
	})
}

func TestAllExplainsWeightsAboveTheLimit(t *testing.T) {
	inWorld(t, func(t *world) {
		c, _ := t.process()
		s := c.Semaphore("s", 5)
		err := pawl.All(s.Weight(3), s.Weight(4)).Do(t.Context(), nothing)
		wantIs(t, err, pawl.ErrInvalid)
		wantText(t, err, `"s" is given more than once`, "weights 3 and 4 add up to more than its limit of 5")
	})
}
