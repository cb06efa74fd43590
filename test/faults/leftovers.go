package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// findLeftovers adds to each history the names that a new client finds held or cannot acquire, after all clients have
// stopped and abandoned holds had time to expire. It polls, because waiting for all of that time would double a trial.
func (x *experiment) findLeftovers(h *history) error {
	if h.mayKeepAbandonedHolds() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	d, err := openWithRetries(ctx, x.servers.url, x.library(0), x.TTL)
	if err != nil {
		return fmt.Errorf("connecting after the trial: %w", err)
	}
	locks := pawl.New(d).With(pawl.Options{TTL: x.TTL, Logger: discard})
	defer locks.Close()

	deadline := time.Now().Add(x.TTL + x.backend().queueDelay + timeout/3)
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, p := range h.programs {
		for name, lock := range x.releasedLocks(p) {
			lock.Name = p.prefix + name
			wg.Go(func() {
				for err := x.probe(ctx, locks, p, lock); err != nil; err = x.probe(ctx, locks, p, lock) {
					if time.Now().After(deadline) {
						mu.Lock()
						defer mu.Unlock()
						p.history.Leftovers = append(p.history.Leftovers, fmt.Sprint(name, " ", err))
						return
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
	}
	wg.Wait()
	return nil
}

// mayKeepAbandonedHolds reports whether a request may have timed out on Kubernetes or S3 while the server's clock was
// stepped. If its client then exits, the hold stays for an hour: see docs/reference/rare-cases.md.
func (h *history) mayKeepAbandonedHolds() bool {
	stepped := slices.ContainsFunc(h.faults(), func(f fault) bool { return f.effect == workload.ClockStepped })
	return stepped && h.backend().traits.ExpiryNeedsClock && len(h.delaysOver(h.TTL/2)) > 0
}

// releasedLocks returns the locks of p by name, except those that its calls may have left held on purpose.
func (x *experiment) releasedLocks(p programHistory) map[string]workload.Lock {
	locks := map[string]workload.Lock{}
	kept := map[string]bool{}
	for _, c := range p.history.Calls {
		for _, l := range c.Step.Locks {
			locks[l.Name] = l
			if l.Kind == workload.Once || c.Step.Detach || c.Step.MaxHold > 0 || c.Step.MinHold > 0 && x.destructive() {
				kept[l.Name] = true
			}
		}
	}
	maps.DeleteFunc(locks, func(name string, _ workload.Lock) bool { return kept[name] })
	return locks
}

// probe returns an error unless lock is available.
func (x *experiment) probe(ctx context.Context, locks *pawl.Client, p programHistory, lock workload.Lock) error {
	info, err := locks.Inspect(ctx, lock.Name)
	switch {
	case err != nil:
		return fmt.Errorf("cannot be inspected: %w", err)
	case len(info.Holders) > 0:
		return fmt.Errorf("is held by %v, hold %s", info.Holders[0], info.Holders[0].ID)
	case x.destructive() || p.name != steadyProgram && p.name != crowdProgram:
		return nil // A drawn program may use a name as several kinds.
	}
	// A name without a hold can still be blocked, for example by the open transaction of a vanished host.
	lease, err := lock.Acquire(ctx, locks)
	if err != nil {
		return fmt.Errorf("cannot be acquired: %w", err)
	}
	lease.Unlock()
	return nil
}
