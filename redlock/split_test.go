package redlock_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A waiter that is notified again and again must not keep the vote that the waiter with priority needs.
func TestWaiterThatKeepsRetryingReleasesItsVote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		for _, member := range q[:2] { // two rivals have one vote each
			rival := pawl.New(member.Share()).With(pawl.Options{TTL: ttl})
			defer rival.Close()
			defer mustLock(t, rival).Unlock()
		}
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(slow(roundTrip))
		}
		p, err := d.Enter(t.Context(), request(waits))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Leave(context.Background())
		for end := time.Now().Add(12 * roundTrip); time.Now().Before(end); {
			if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
			}
		}
		if wires[2].Calls("Release") == 0 {
			t.Error("the waiter still has its vote after twelve round trips")
		}
	})
}

// Several waiters that fit together have the first member's vote. At each other member one of them has a vote too, and a
// waiter that needs the whole name stands between it and the rest.
func TestWaitersWithPriorityDoNotBlockEachOther(t *testing.T) {
	cases := map[string]struct {
		members     int
		part, whole func(*pawl.Client) pawl.Locker
	}{
		"permits": {3,
			func(c *pawl.Client) pawl.Locker { return c.Semaphore("n", 2) },
			func(c *pawl.Client) pawl.Locker { return c.Semaphore("n", 2).Weight(2) }},
		"readers": {5,
			func(c *pawl.Client) pawl.Locker { return c.RWMutex("n").RLocker() },
			func(c *pawl.Client) pawl.Locker { return c.RWMutex("n") }},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			inBothOrders(t, func(t *testing.T, order func(*wire)) {
				q := backends(c.members)
				client := func(lag func(member int) time.Duration) *pawl.Client {
					c, wires := q.client(t, equidistant)
					for i, w := range wires {
						w.set(distant(lag(i), roundTrip))
						w.set(order)
					}
					return c
				}
				locks := []pawl.Locker{c.whole(client(func(int) time.Duration { return roundTrip / 10 }))}
				for near := 1; near < c.members; near++ {
					locks = append(locks, c.part(client(func(member int) time.Duration {
						if member == 0 || member == near {
							return 0
						}
						return roundTrip / 5
					})))
				}

				ctx, cancel := context.WithTimeout(t.Context(), 40*roundTrip)
				defer cancel()
				var wg sync.WaitGroup
				for _, l := range locks {
					wg.Go(func() {
						if err := l.Do(ctx, func(context.Context) error { return nil }); err != nil {
							t.Error(err)
						}
					})
				}
				wg.Wait()
			})
		})
	}
}

// The waiter that is first at the first member is last at the others. Each waiter ahead gets a vote and releases it, which
// together takes longer than NodeTimeout. Only members that ignore Arrival can have such opposite orders.
func TestWaiterWithPriorityKeepsItsVoteWhileItMovesUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const waiters = 8
		q := backends(3)
		var first atomic.Int32
		var wg sync.WaitGroup
		for i := 1; i <= waiters; i++ {
			c, wires := q.client(t, equidistant)
			for member, w := range wires {
				position := i
				if member > 0 {
					position = waiters + 1 - i
				}
				w.set(distant(time.Duration(position)*roundTrip/100, roundTrip))
				w.set(withoutArrival)
			}
			all := c.With(pawl.Options{TTL: 50 * roundTrip}).Semaphore("n", 2).Weight(2)
			wg.Go(func() {
				err := all.Do(t.Context(), func(context.Context) error {
					first.CompareAndSwap(0, int32(i))
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := first.Load(); got != 1 {
			t.Errorf("waiter %d was served first, want waiter 1", got)
		}
	})
}

// The first member has voted for a rival that uses the name in another way, and that needs the second member's vote.
func TestWaiterThatMismatchesAtTheFirstMemberYields(t *testing.T) {
	permits := func(n, limit int) func(*driver.Request) {
		return func(r *driver.Request) { r.Kind, r.Permits, r.Limit = driver.Permits, n, limit }
	}
	mutex := func(*driver.Request) {}
	cases := map[string]struct{ rival, waiter func(*driver.Request) }{
		"another limit": {permits(1, 1), permits(3, 4)},
		"another kind":  {permits(1, 1), mutex},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				q := backends(3)
				try(t, q[0].Share(), request(c.rival))
				try(t, q[2].Share(), request(c.waiter, func(r *driver.Request) { r.Permits = max(r.Permits, r.Limit) }))
				d, wires := q.process(t, nil)
				for _, w := range wires {
					w.set(slow(roundTrip))
				}
				wires[0].set(slow(roundTrip * 11 / 10)) // The refusal arrives before the mismatch.
				_, _, _, err := try(t, d, request(c.waiter, waits))
				wantIs(t, "Try", err, driver.ErrHeld)
				time.Sleep(8 * roundTrip)
				if q[1:2].holds("n") > 0 {
					t.Error("the waiter still has its vote after eight round trips")
				}
				time.Sleep(time.Second) // for the requests in flight
			})
		})
	}
}
