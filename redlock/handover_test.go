package redlock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redlock"
)

// client returns another process's client. Its responses from member i take roundTrip + extra(i).
func (q quorum) client(t *testing.T, extra func(member int) time.Duration) (*pawl.Client, []*wire) {
	var members []driver.Driver
	wires := q.wires()
	for i, w := range wires {
		w.set(slow(roundTrip + extra(i)))
		members = append(members, queueOnly{w, w, w})
	}
	d := redlock.New(members, nil)
	c := pawl.New(d).With(pawl.Options{TTL: ttl})
	t.Cleanup(func() { c.Close(); d.Close() })
	return c, wires
}

// Clients that start at the same instant reach the members' queues in different orders.
func TestNobodyStarves(t *testing.T) {
	const clients, work = 6, 10 * time.Millisecond
	for _, members := range []int{3, 5} {
		for down := -1; down < 3; down++ {
			t.Run(fmt.Sprintf("%d members, number %d down", members, down+1), func(t *testing.T) {
				inBothOrders(t, func(t *testing.T, order func(*wire)) {
					q := backends(members)
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					defer cancel()
					turns := make([]int, clients)
					var inside atomic.Int32
					var wg sync.WaitGroup
					for i := range clients {
						c, wires := q.client(t,
							func(m int) time.Duration { return time.Duration((i+m)%3) * time.Millisecond })
						for _, w := range wires {
							w.set(order)
						}
						if down >= 0 {
							wires[down].set(refusing)
						}
						wg.Go(func() {
							for ctx.Err() == nil {
								c.Mutex("n").Do(ctx, func(context.Context) error {
									if inside.Add(1) > 1 {
										t.Error("VIOLATION: two holders")
									}
									defer inside.Add(-1)
									turns[i]++
									time.Sleep(work)
									return nil
								})
							}
						})
					}
					wg.Wait()
					ideal := int(5 * time.Second / (work + 3*roundTrip) / clients)
					if down >= 0 { // every split vote must be resolved then
						ideal /= 4
					}
					if least := slices.Min(turns); least < ideal || 4*least < 3*slices.Max(turns) {
						t.Errorf("turns by client: %v, want equal shares of at least %d", turns, ideal)
					}
				})
			})
		}
	}
}

// A waiter has a different position in each member's queue, so it gets their votes one at a time, while the others keep
// winning with the remaining two. It must not stay out of step for ever.
func TestWaiterOutOfStepRejoinsAllQueues(t *testing.T) {
	const others, ms = 5, time.Millisecond
	for _, work := range []time.Duration{20 * ms, 100 * ms, 700 * ms, 5 * time.Second} {
		inBothOrders(t, func(t *testing.T, order func(*wire)) {
			q := backends(3)
			client := func() (*pawl.Client, []*wire) {
				c, wires := q.client(t, equidistant)
				for _, w := range wires {
					w.set(order)
				}
				return c, wires
			}
			holder, _ := client()
			first := mustLock(t, holder)
			time.AfterFunc(time.Second, func() { first.Unlock() })
			ctx, cancel := context.WithCancel(t.Context())
			var turns atomic.Int32
			var wg sync.WaitGroup
			for i := range others {
				c, _ := client()
				wg.Go(func() {
					for time.Sleep(time.Duration(30+60*i) * ms); ctx.Err() == nil; {
						c.Mutex("n").Do(ctx, func(context.Context) error {
							if turns.Add(1) > 4*others {
								cancel()
							}
							time.Sleep(work)
							return nil
						})
					}
				})
			}
			c, wires := client()
			for i, w := range wires {
				w.set(func(w *wire) { w.lag = time.Duration(120*i) * ms })
				time.AfterFunc(ms, func() { w.set(func(w *wire) { w.lag = 0 }) })
			}
			if err := c.Mutex("n").Do(ctx, func(context.Context) error { return nil }); err != nil {
				t.Errorf("with holds of %v it was passed %d times: %v", work, turns.Load(), err)
			}
			cancel()
			wg.Wait()
		})
	}
}

// Many contenders over members at random distances: all get their turn.
func TestContendersDoNotLiveLock(t *testing.T) {
	random := testkit.NewRandom(1)
	for _, n := range []int{2, 10} {
		bubble(t, func(t *testing.T) {
			q := backends(5)
			var wg sync.WaitGroup
			var mu sync.Mutex
			var worst time.Duration
			inside := 0
			for range n {
				d, wires := q.process(t, nil)
				for _, w := range wires {
					w.set(slow(random.Duration(3 * time.Millisecond)))
				}
				wg.Go(func() {
					for range 10 {
						began := time.Now()
						notified := make(chan struct{}, 1)
						p, err := d.Enter(t.Context(), request(waits, func(r *driver.Request) {
							r.Notify = func(driver.Signal) {
								select {
								case notified <- struct{}{}:
								default:
								}
							}
						}))
						if err != nil {
							t.Error(err)
							return
						}
						for {
							_, err := p.Try(t.Context(), 1)
							var held *driver.HeldError
							if err == nil {
								break
							}
							if !errors.As(err, &held) {
								t.Error(err)
								return
							}
							again := held.Again
							if again == 0 {
								again = 10 * time.Second // as the client does
							}
							select {
							case <-notified:
							case <-time.After(again):
							}
						}
						mu.Lock()
						if inside++; inside > 1 {
							t.Errorf("VIOLATION: %d hold it", inside)
						}
						worst = max(worst, time.Since(began))
						mu.Unlock()
						time.Sleep(time.Millisecond)
						mu.Lock()
						inside--
						mu.Unlock()
						if err := p.Leave(t.Context()); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			t.Logf("%d contenders: the longest wait was %v", n, worst)
			if limit := time.Duration(n) * time.Second; worst > limit {
				t.Errorf("a contender among %d waited for %v", n, worst)
			}
		})
	}
}

// A waiter has one position in each member's queue, however often it tries. A request without Wait has none.
func TestWaiterHasOnePositionAtEachMember(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		holder, _ := q.process(t, nil)
		d, _ := q.process(t, nil)
		waiters := func(want int) {
			t.Helper()
			synctest.Wait()
			for i, s := range q {
				if r, _ := s.Share().Inspect(t.Context(), "n"); r.Waiters != want {
					t.Errorf("%d waiters at member %d, want %d", r.Waiters, i+1, want)
				}
			}
		}
		get(t, holder)
		waiters(0)
		try(t, d, request())
		waiters(0)
		p, _, _, err := try(t, d, request(waits))
		for range 10 {
			wantIs(t, "Try", err, driver.ErrHeld)
			_, err = p.Try(t.Context(), 1)
		}
		waiters(1)
		if err := p.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		waiters(0)
	})
}
