package spec

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// Twice as many callers arrive as the lock can serve. One in fifty has no deadline.
func TestOverloadedFairLockServesInOrder(t *testing.T) {
	const work = 100 * time.Millisecond
	for _, n := range []int{1, 3, 20} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			inWorld(t, func(t *world) {
				clients := t.replicas(n, time.Millisecond)
				var last atomic.Int64
				t.wantServed(rushAfter(3*time.Second, work/2, func(i int) error {
					lock, arrived := clients[i%n].FairMutex("x"), time.Now()
					inOrder := func(ctx context.Context) error {
						if before := last.Swap(int64(i)); before > int64(i) {
							t.Errorf("VIOLATION: caller %d was served after caller %d", i, before)
						}
						return sleepFor(work)(ctx)
					}
					if i%50 == 0 {
						err := lock.Do(t.Context(), inOrder)
						want(t, "a call without a deadline", err, nil)
						return err
					}
					err := withDeadline(inOrder)(lock)
					if errors.Is(err, pawl.ErrHeld) {
						want(t, "the wait before ErrHeld", time.Since(arrived), time.Second)
					}
					return err
				}), 8)
			})
		})
	}
}

// A slow holder makes the lock reach the first waiter too late, again and again. The waiters behind it have little time
// left, but enough, and must not give up. Neither may those that arrive while the queue empties.
func TestSlowHolderMakesNoFairWaiterGiveUp(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		work     time.Duration
		arrivals []time.Duration // after the slow holder has acquired the lock, which it keeps for 2 s
		cutShort int             // how many of the first waiters get the lock too late
	}{
		"short work": {100 * ms, []time.Duration{1050 * ms, 1200 * ms, 1300 * ms, 1400 * ms, 1500 * ms}, 1},
		"long work":  {300 * ms, []time.Duration{1100 * ms, 1500 * ms, 1800 * ms, 2110 * ms, 2400 * ms}, 1},
		"a cascade":  {100 * ms, []time.Duration{1020 * ms, 1060 * ms, 1110 * ms, 1300 * ms, 1400 * ms}, 3},
	} {
		for _, n := range []int{1, 2} {
			t.Run(fmt.Sprint(name, " in ", n), func(t *testing.T) {
				inWorld(t, func(t *world) {
					clients := t.replicas(n, ms)
					for round := range 3 {
						var calls sync.WaitGroup
						calls.Go(func() { clients[0].FairMutex("x").Do(t.Context(), sleepFor(2*time.Second)) })
						for i, arrival := range c.arrivals {
							calls.Go(func() {
								time.Sleep(arrival)
								var expected error
								if i < c.cutShort {
									expected = errCutShort
								}
								err := withDeadline(sleepFor(c.work))(clients[i%n].FairMutex("x"))
								want(t, fmt.Sprint("waiter ", i, " of round ", round), err, expected)
							})
						}
						calls.Wait()
					}
				})
			})
		}
	}
}

// The slow holder is still a waiter when the next caller arrives, so the backend reports a queue ahead of that caller.
func TestSlowHolderThatWasQueuedMakesNoFairWaiterGiveUp(t *testing.T) {
	const ms = time.Millisecond
	inWorld(t, func(t *world) {
		clients := t.replicas(2, ms)
		// behind calls the second client, after a holder and a waiter that keep the lock for the given times.
		behind := func(holder, waiter, timeout, work time.Duration) error {
			var others sync.WaitGroup
			defer others.Wait()
			for _, d := range []time.Duration{holder, waiter} {
				others.Go(func() { clients[0].FairMutex("x").Do(t.Context(), sleepFor(d)) })
				time.Sleep(10 * ms)
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return clients[1].FairMutex("x").Do(ctx, sleepFor(work))
		}
		want(t, "the call behind the slow holder", behind(40*ms, 550*ms, time.Second, 500*ms), errCutShort)
		time.Sleep(time.Second)
		want(t, "a call that has enough time", behind(300*ms, 300*ms, 700*ms, 10*ms), nil)
	})
}

// The client still remembers an overload when a slow holder delays a short queue.
func TestShortFairQueueIsServedAfterAnOverload(t *testing.T) {
	inWorld(t, func(t *world) {
		clients, request := t.replicas(2, time.Millisecond), withDeadline(sleepFor(100*time.Millisecond))
		lock := clients[0].FairMutex("x")
		t.wantServed(rush(50*time.Millisecond, func(int) error { return request(lock) }), 8)
		time.Sleep(time.Second)

		l := t.must(clients[1].FairMutex("x"))
		time.AfterFunc(790*time.Millisecond, func() { l.Unlock() })
		var calls sync.WaitGroup
		for range 2 {
			calls.Go(func() { want(t, "the call", request(lock), nil) })
			time.Sleep(10 * time.Millisecond)
		}
		calls.Wait()
	})
}

// The work takes a quarter of a caller's time. Until a lease is used, only those that came too late show how long it is.
func TestOverloadedFairLockServesLongWork(t *testing.T) {
	const work = 250 * time.Millisecond
	for n := 2; n <= 3; n++ {
		inWorld(t, func(t *world) {
			clients, request := t.replicas(n, time.Millisecond), withDeadline(sleepFor(work))
			got := rushAfter(3*time.Second, work/4, func(i int) error { return request(clients[i%n].FairMutex("x")) })
			t.wantServed(got, 2)
		})
	}
}

// candidate is a doer that works as the leader of an election.
func candidate(c *pawl.Client) doer {
	return lockAndUnlock(func(ctx context.Context) (*pawl.Lease, error) { return c.Election("x").Campaign(ctx, "") })
}

// Candidates arrive twice as fast as terms end. Each is elected just before its deadline, when its predecessor leaves.
func TestCandidatesKeepTheirPositionsInAnOverload(t *testing.T) {
	const term = 100 * time.Millisecond
	inWorld(t, func(t *world) {
		c, request := t.replicas(1, time.Millisecond)[0], withDeadline(sleepFor(term))
		got := rush(term/2, func(int) error { return request(candidate(c)) })
		want(t, "candidates that were never elected", got.held+len(got.other), 0)
		want(t, "some terms were cut short", got.cutShort > 0, true)
	})
}
