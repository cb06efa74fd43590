package model_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// roundTrip is the latency of a distant process, and the time that its callers work under a lock.
const roundTrip = 20 * time.Millisecond

// distant starts n processes whose requests take a roundTrip.
func (t *world) distant(n int, os ...pawl.Options) (clients []*pawl.Client) {
	for range n {
		c, wire := t.process(os...)
		for _, method := range []string{"Try", "Leave", "Release", "Renew"} {
			wire.all(method, fault{Before: roundTrip / 2, After: roundTrip / 2})
		}
		clients = append(clients, c)
	}
	return clients
}

// doer is a Locker or a Multi.
type doer interface {
	Do(context.Context, func(context.Context) error) error
}

// request is one call of a caller that waits for at most a second.
type request func(k doer) error

// workFor returns work that takes d, unless its context ends first.
func workFor(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return errCutShort
		}
	}
}

var errCutShort = errors.New("the work was cut short")

func finishWork(context.Context) error { return workFor(roundTrip)(context.Background()) }

func withDeadline(work func(context.Context) error) request {
	return func(k doer) error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		return k.Do(ctx, work)
	}
}

// tally counts the results of requests.
type tally struct {
	mu                     sync.Mutex
	served, held, cutShort int
	other                  []error
}

func (r *tally) add(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.served++
	case errors.Is(err, pawl.ErrHeld):
		r.held++
	case errors.Is(err, errCutShort):
		r.cutShort++
	default:
		r.other = append(r.other, err)
	}
}

// rush makes a call after every gap, and counts those that end within ten seconds after the queues have filled.
func rush(gap time.Duration, call func(i int) error) *tally {
	var result tally
	var callers sync.WaitGroup
	from := time.Now().Add(2 * time.Second)
	to := from.Add(10 * time.Second)
	for i := 0; time.Now().Before(to); i++ {
		callers.Go(func() {
			err := call(i)
			if now := time.Now(); now.After(from) && now.Before(to) {
				result.add(err)
			}
		})
		time.Sleep(gap)
	}
	callers.Wait()
	return &result
}

// wantServed fails unless a rush has served perSecond callers a second, and has told the others that the lock is held.
func (t *world) wantServed(r *tally, perSecond int) {
	t.Helper()
	t.Logf("%d served, %d held, %d cut short, %d other", r.served, r.held, r.cutShort, len(r.other))
	if r.served < 10*perSecond {
		t.Errorf("%d callers served a second, want %d", r.served/10, perSecond)
	}
	if len(r.other) > 0 {
		t.Errorf("%d errors other than ErrHeld from a healthy backend, such as: %v", len(r.other), r.other[0])
	}
}

// One caller in ten writes, or wants all permits. The choice has a seed of its own, so that it follows no period.
func heavy(i int) bool { return rand.New(rand.NewPCG(1, uint64(i))).IntN(10) == 0 }

var hotLocks = map[string]func(c *pawl.Client, i int) doer{
	"mutex":      func(c *pawl.Client, _ int) doer { return c.Mutex("x") },
	"write lock": func(c *pawl.Client, _ int) doer { return c.RWMutex("x") },
	"semaphore":  func(c *pawl.Client, _ int) doer { return c.Semaphore("x", 2) },
	"readers and writers": func(c *pawl.Client, i int) doer {
		if heavy(i) {
			return c.RWMutex("x")
		}
		return c.RWMutex("x").RLocker()
	},
	"weights": func(c *pawl.Client, i int) doer {
		if heavy(i) {
			return c.Semaphore("x", 2).Weight(2)
		}
		return c.Semaphore("x", 2)
	},
}

// 200 callers a second want a lock that can serve 50 with each permit.
func TestOverloadedLockKeepsServing(t *testing.T) {
	requests := map[string]request{
		"a deadline for the wait": withDeadline(finishWork),
		"a deadline for the work": withDeadline(workFor(roundTrip)),
		"cancelled without a deadline": func(k doer) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer time.AfterFunc(time.Second, cancel).Stop()
			defer cancel()
			return k.Do(ctx, finishWork)
		},
	}
	for name, lock := range hotLocks {
		for how, request := range requests {
			for _, n := range []int{1, 3} {
				t.Run(fmt.Sprintf("%s/%s/%d", name, how, n), func(t *testing.T) {
					bubble(t, func(t *world) {
						clients := t.distant(n)
						result := rush(5*time.Millisecond, func(i int) error { return request(lock(clients[i%n], i)) })
						if name == "weights" { // a hand-off needs equal weights, so each change costs two round trips
							t.wantServed(result, 15)
						} else {
							t.wantServed(result, 35)
						}
					})
				})
			}
		}
	}
}

// Kubernetes and S3 apply the requests for a name one after another, so the backend is overloaded and not the lock.
func TestSharedLockKeepsServingOverASerialBackend(t *testing.T) {
	for name, test := range map[string]struct {
		lock      func(*pawl.Client) pawl.Locker
		perSecond int
	}{
		"readers":   {func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() }, 95}, // they share holds
		"semaphore": {func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 100) }, 12},    // two requests each
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *world) {
				busy := make(chan struct{}, 1)
				c := pawl.New(testkit.WithFault(t.store.Share(), func(ctx context.Context, call testkit.Call) error {
					select {
					case busy <- struct{}{}:
					case <-ctx.Done():
						return ctx.Err()
					}
					defer func() { <-busy }()
					time.Sleep(2 * roundTrip)
					return call.Send(ctx)
				}))
				defer c.Close()
				request := withDeadline(workFor(time.Millisecond))
				t.wantServed(rush(10*time.Millisecond, func(int) error { return request(test.lock(c)) }), test.perSecond)
			})
		})
	}
}

// Every caller gets the lock before its deadline, but too late for its work, so no wait times out.
func TestOverloadThatOnlyCutsWorkShort(t *testing.T) {
	bubble(t, func(t *world) {
		c, _ := t.process()
		request := withDeadline(workFor(200 * time.Millisecond))
		t.wantServed(rush(125*time.Millisecond, func(int) error { return request(c.Mutex("x")) }), 4)
	})
}

// Thirty workers wait 600 ms each, which is within their time. One delay must not make some of them fail for ever.
func TestOverloadEnds(t *testing.T) {
	bubble(t, func(t *world) {
		c, _ := t.process(pawl.Options{Wait: time.Second})
		l := t.must(c.Mutex("x"))
		time.AfterFunc(1500*time.Millisecond, func() { l.Unlock() })
		start := time.Now()
		var result tally
		var workers sync.WaitGroup
		for range 30 {
			workers.Go(func() {
				for time.Since(start) < 30*time.Second {
					err := c.Mutex("x").Do(t.Context(), finishWork)
					if time.Since(start) > 20*time.Second {
						result.add(err)
					}
				}
			})
			time.Sleep(roundTrip)
		}
		workers.Wait()
		want(t, "timeouts long after the delay", result.held, 0)
	})
}

func TestOrderInAnOverload(t *testing.T) {
	type waiter struct {
		weight int           // of a semaphore of 2; on a read-write lock, 1 reads and 2 writes
		limit  time.Duration // 0: no deadline
	}
	const late, early = 1500 * time.Millisecond, time.Minute // at the release, which is after a second
	for name, c := range map[string]struct {
		waiters  []waiter
		overload bool
		first    int
	}{
		"arrival until a waiter times out":     {[]waiter{{2, late}, {2, early}}, false, 0},
		"the oldest with half of its time":     {[]waiter{{2, late}, {2, early}, {2, early}}, true, 1},
		"no deadline keeps its position":       {[]waiter{{2, late}, {2, 0}, {2, early}}, true, 1},
		"light does not overtake heavy":        {[]waiter{{2, late}, {1, early}}, true, 0},
		"heavy overtakes light that is late":   {[]waiter{{1, late}, {2, early}}, true, 1},
		"heavy stays behind light that is not": {[]waiter{{1, 0}, {2, late}, {2, early}}, true, 0},
		"all late: the most time left":         {[]waiter{{2, late}, {2, late + time.Millisecond}}, true, 1},
	} {
		for kind, lock := range map[string]func(*pawl.Client, int) pawl.Locker{
			"semaphore": func(c *pawl.Client, weight int) pawl.Locker { return c.Semaphore("x", 2).Weight(weight) },
			"read-write": func(c *pawl.Client, weight int) pawl.Locker {
				return []pawl.Locker{1: c.RWMutex("x").RLocker(), 2: c.RWMutex("x")}[weight]
			},
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble(t, func(t *world) {
					client, _ := t.process()
					l := t.must(lock(client, 2))
					if c.overload {
						t.lock(t.Context(), lock(client.With(pawl.Options{Wait: 900 * time.Millisecond}), 2))
					}
					ctx, cancel := context.WithCancel(t.Context())
					var calls []<-chan answer
					for _, w := range c.waiters {
						calls = append(calls, t.lock(ctx, lock(client.With(pawl.Options{Wait: w.limit}), w.weight)))
					}
					time.Sleep(time.Second)
					l.Unlock()
					synctest.Wait()
					cancel()
					for i, call := range calls {
						a := t.ended(call)
						want(t, fmt.Sprint("waiter ", i, " was served"), a.err == nil, i == c.first)
						a.l.Unlock()
					}
				})
			})
		}
	}
}

func TestSemaphoreKeepsServingAfterLatencyRises(t *testing.T) {
	for _, before := range []time.Duration{roundTrip, time.Millisecond} {
		t.Run(fmt.Sprint(before), func(t *testing.T) {
			bubble(t, func(t *world) {
				c, wire := t.process()
				set := func(d time.Duration) {
					for _, method := range []string{"Try", "Leave", "Release", "Renew"} {
						wire.all(method, fault{Before: d / 2, After: d / 2})
					}
				}
				set(before)
				time.AfterFunc(500*time.Millisecond, func() { set(roundTrip) })
				request := withDeadline(workFor(300 * time.Millisecond))
				t.wantServed(rush(5*time.Millisecond, func(int) error { return request(c.Semaphore("x", 100)) }), 190)
			})
		})
	}
}
