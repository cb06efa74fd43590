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

// These tests have programs that look overloaded, because they cancel the context of Lock before Unlock. Their locks are
// healthy: no caller leaves, and no work is cut short.

// criticalSection runs work under k. If its context has a timeout, it is the given one.
type criticalSection func(k doer, timeout time.Duration, work func()) error

// withoutPolicy has a context that cannot end, to which the overload policy does not apply.
func withoutPolicy(k doer, _ time.Duration, work func()) error {
	return k.Do(context.Background(), func(context.Context) error {
		work()
		return nil
	})
}

var earlyCancellations = map[string]criticalSection{
	"after the work": func(k doer, _ time.Duration, work func()) error { // as the Wait of an errgroup does
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		return k.Do(ctx, func(context.Context) error {
			work()
			cancel()
			return nil
		})
	},
	"during the work": func(k doer, timeout time.Duration, work func()) error { // as a function that returns its lease does
		if locker, ok := k.(pawl.Locker); ok {
			k = lockAndUnlock(locker.Lock)
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		return k.Do(ctx, func(context.Context) error {
			time.AfterFunc(2*time.Millisecond, cancel)
			work()
			return nil
		})
	},
}

// workerPool is a number of workers that loop on one lock.
type workerPool struct {
	lock               func(c *pawl.Client, worker int) doer
	workers, processes int
	varying            time.Duration // the part of the work whose length is random
}

// longestWait runs the workers, with 20 ms of work on average, and returns the longest wait of any call.
func (p workerPool) longestWait(t *testing.T, section criticalSection, timeout time.Duration) (longest time.Duration) {
	inWorld(t, func(t *world) {
		clients, start := t.replicas(p.processes, time.Millisecond), time.Now()
		var mu sync.Mutex
		var running sync.WaitGroup
		for worker := range p.workers {
			lock, random := p.lock(clients[worker%p.processes], worker), testkit.NewRandom(uint64(worker))
			running.Go(func() {
				for time.Since(start) < 8*time.Second {
					arrived := time.Now()
					err := section(lock, timeout, func() {
						mu.Lock()
						longest = max(longest, time.Since(arrived))
						mu.Unlock()
						time.Sleep(20*time.Millisecond - p.varying + random.Duration(2*p.varying+1))
					})
					want(t, "the error", err, nil)
					time.Sleep(5 * time.Millisecond)
				}
			})
			time.Sleep(time.Millisecond)
		}
		running.Wait()
	})
	return longest
}

func TestCancellationBeforeUnlockStarvesNobody(t *testing.T) {
	for kind, lock := range map[string]func(*pawl.Client, int) doer{
		"mutex":      hotLocks["mutex"],
		"write lock": hotLocks["write lock"],
		"semaphore":  hotLocks["semaphore"],
		"fair":       func(c *pawl.Client, _ int) doer { return c.FairMutex("x") },
		"weights":    func(c *pawl.Client, i int) doer { return c.Semaphore("x", 2).Weight(1 + i%2) },
		"segments":   func(c *pawl.Client, i int) doer { return anySegment{c.Striped("x", 2), i} },
		"All":        func(c *pawl.Client, _ int) doer { return pawl.All(c.Mutex("a"), c.Mutex("b")) },
		"election":   func(c *pawl.Client, _ int) doer { return candidate(c) },
		"readers and writers": func(c *pawl.Client, i int) doer {
			return []doer{c.RWMutex("x"), c.RWMutex("x").RLocker()}[i%2]
		},
	} {
		for _, pool := range []workerPool{
			{lock: lock, workers: 16, processes: 1},
			{lock: lock, workers: 18, processes: 3, varying: 10 * time.Millisecond},
			{lock: lock, workers: 6, processes: 6},
		} {
			t.Run(fmt.Sprint(kind, " in ", pool.processes), func(t *testing.T) {
				limit := 3 * pool.longestWait(t, withoutPolicy, 0)
				for when, section := range earlyCancellations {
					if got := pool.longestWait(t, section, 2*limit); got > limit {
						t.Errorf("cancelled %s: a worker waited for %v, want at most %v", when, got, limit)
					}
				}
			})
		}
	}
}
