package spec

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// replicas starts n processes whose requests take the given time. They have no ledger, which is slow with long queues.
func (t *world) replicas(n int, latency time.Duration) (clients []*pawl.Client) {
	for range n {
		c := pawl.New(testkit.WithFault(t.store.Share(), delay(latency, "Try", "Leave", "Release")))
		t.Cleanup(func() { c.Close() })
		clients = append(clients, c)
	}
	return clients
}

// keepBusy lets a worker without a deadline loop on each of the locks, until stop is called.
func keepBusy(work time.Duration, locks ...doer) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	for _, k := range locks {
		workers.Go(func() {
			for ctx.Err() == nil {
				k.Do(ctx, sleepFor(work))
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// anySegment makes Striped.Any a doer.
type anySegment struct {
	*pawl.Striped
	from int
}

func (s anySegment) Do(ctx context.Context, fn func(context.Context) error) error {
	_, err := s.Any(ctx, s.from, func(ctx context.Context, _ int) (bool, error) { return true, fn(ctx) })
	return err
}

// Twice as many callers arrive as the locks can serve, and their deadlines cover their work.
func TestOverloadedLockKeepsServingAmongManyReplicas(t *testing.T) {
	for name, kind := range map[string]struct {
		holders int // at a time
		lock    func(c *pawl.Client, i int) doer
	}{
		"mutex":      {1, hotLocks["mutex"]},
		"write lock": {1, hotLocks["write lock"]},
		"semaphore":  {2, hotLocks["semaphore"]},
		"some readers": {1, func(c *pawl.Client, i int) doer {
			if i%7 == 0 {
				return c.RWMutex("x").RLocker()
			}
			return c.RWMutex("x")
		}},
		"seven names": {7, func(c *pawl.Client, i int) doer { return c.Mutex(fmt.Sprint(i % 7)) }},
		"segments":    {2, func(c *pawl.Client, i int) doer { return anySegment{c.Striped("x", 2), i} }},
		"All":         {1, func(c *pawl.Client, _ int) doer { return pawl.All(c.Mutex("a"), c.Mutex("b")) }},
	} {
		for n, work := range map[int]time.Duration{
			3: 100 * time.Millisecond, 12: 250 * time.Millisecond, 20: 100 * time.Millisecond, 50: 100 * time.Millisecond,
		} {
			t.Run(fmt.Sprint(name, " in ", n), func(t *testing.T) {
				inWorld(t, func(t *world) {
					clients, request := t.replicas(n, time.Millisecond), withDeadline(sleepFor(work))
					perSecond := kind.holders * int(time.Second/work)
					got := rushAfter(5*time.Second, time.Second/time.Duration(2*perSecond), func(i int) error {
						return request(kind.lock(clients[i%n], i))
					})
					t.Logf("%d of %d callers were served, and %d cut short", got.served, 10*perSecond, got.cutShort)
					if 100*got.served < 85*10*perSecond || len(got.other) > 0 {
						t.Errorf("want 85 %% served, and ErrHeld for the others; got also %v", got.other)
					}
				})
			})
		}
	}
}

// The first waiter always leaves during its handover, so no lease shows the overload.
func TestLockKeepsServingIfReplicasArriveFasterThanHandovers(t *testing.T) {
	for name, wait := range map[string]time.Duration{"a deadline": 0, "Wait": 900 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				clients, request := t.replicas(80, roundTrip), withDeadline(sleepFor(roundTrip))
				got := rushAfter(5*time.Second, roundTrip*3/4, func(i int) error {
					return request(clients[i%len(clients)].With(pawl.Options{Wait: wait}).Mutex("x"))
				})
				t.wantServed(got, 10) // of 16: each needs a request, its work and a release
			})
		})
	}
}

// Workers keep a queue that takes more than half of a caller's second, but serves it in time.
func TestSteadyQueueStarvesNobody(t *testing.T) {
	const work = 100 * time.Millisecond
	usual, hung := withDeadline(sleepFor(work)), withDeadline(sleepFor(time.Hour))
	unbounded := withDeadline(func(context.Context) error { return sleepFor(time.Second)(context.Background()) })
	for name, c := range map[string]struct {
		workers     int
		first, then request
		mayFail     int // calls directly after the first
	}{
		"no overload":                       {7, usual, usual, 0},
		"after work that hung":              {7, hung, usual, 1},
		"after work that hung, barely fits": {9, hung, usual, 2},
		"a deadline only for the wait":      {7, unbounded, unbounded, 0},
	} {
		for kind, lock := range map[string]func(*pawl.Client) doer{
			"mutex":     func(c *pawl.Client) doer { return c.Mutex("x") },
			"writer":    func(c *pawl.Client) doer { return c.RWMutex("x") },
			"semaphore": func(c *pawl.Client) doer { return c.Semaphore("x", 1) },
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				inWorld(t, func(t *world) {
					var locks []doer
					for _, client := range t.replicas(1+c.workers, time.Millisecond) {
						locks = append(locks, lock(client))
					}
					defer keepBusy(work*9/10, locks[1:]...)()
					time.Sleep(time.Second)
					c.first(locks[0])
					for i := range 20 {
						time.Sleep(333 * time.Millisecond)
						if err := c.then(locks[0]); err != nil && i >= c.mayFail {
							t.Errorf("call %d: %v", i, err)
						}
					}
				})
			})
		}
	}
}

// Work that hangs now and then must not be taken for the usual work, which fits behind the queue.
func TestSteadyQueueServesAProcessWhoseWorkSometimesHangs(t *testing.T) {
	inWorld(t, func(t *world) {
		var locks []doer
		for _, client := range t.replicas(8, time.Millisecond) {
			locks = append(locks, client.Mutex("x"))
		}
		defer keepBusy(90*time.Millisecond, locks[1:]...)()
		call := func(work time.Duration) error {
			time.Sleep(333 * time.Millisecond)
			return withDeadline(sleepFor(work))(locks[0])
		}
		const mayFail = 2 // calls directly after each hang
		for hang := range 3 {
			wantIs(t, call(time.Hour), errCutShort)
			for i := range 10 {
				if err := call(100 * time.Millisecond); err != nil && i >= mayFail {
					t.Fatalf("call %d after hang %d: %v", i, hang, err)
				}
			}
		}
	})
}

// A caller with a second to live waits for 800 ms, in a process whose last lease came too late.
func TestOrderBetweenProcessesInAnOverload(t *testing.T) {
	for name, c := range map[string]struct {
		lock  func(*pawl.Client, string) *pawl.Mutex
		pause time.Duration // after the lease that came too late
		later []int         // the processes of further callers, which have no deadline
		first int
	}{
		"a late caller is overtaken":         {(*pawl.Client).Mutex, 0, []int{1}, 1},
		"its position stays in its process":  {(*pawl.Client).Mutex, 0, []int{1, 0}, 2},
		"alone, it gets the lock":            {(*pawl.Client).Mutex, 0, nil, 0},
		"the overload is forgotten":          {(*pawl.Client).Mutex, 2 * time.Minute, []int{1}, 0},
		"a short fair queue keeps its order": {(*pawl.Client).FairMutex, 0, []int{1, 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				var locks []*pawl.Mutex
				for range 3 {
					client, _ := t.process()
					locks = append(locks, c.lock(client, "x"))
				}
				block := func() {
					l := t.must(locks[2])
					time.AfterFunc(800*time.Millisecond, func() { l.Unlock() })
				}
				block()
				wantIs(t, withDeadline(sleepFor(400*time.Millisecond))(locks[0]), errCutShort)
				time.Sleep(c.pause)

				block()
				ctx, cancel := context.WithCancel(t.Context())
				limited, stop := context.WithTimeout(ctx, time.Second)
				defer stop()
				calls := []<-chan answer{t.lock(limited, locks[0])}
				for _, process := range c.later {
					calls = append(calls, t.lock(ctx, locks[process]))
				}
				time.Sleep(850 * time.Millisecond)
				cancel()
				for i, call := range calls {
					a := t.ended(call)
					want(t, fmt.Sprint("caller ", i, " was served"), a.err == nil, i == c.first)
					a.l.Unlock()
				}
			})
		})
	}
}
