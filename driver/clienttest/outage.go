package clienttest

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

// The limits that package pawl documents.
const (
	tryLockLimit = 2 * time.Second
	unlockLimit  = 3 * time.Second
	closeLimit   = 4 * time.Second // when all leases are unlocked
)

var outageCases = []Case{
	{
		Name: "calls return in time",
		Sentence: "With hundreds of callers and a backend that does not respond, TryLock, Lock with a deadline, " +
			"Unlock and Close keep their time limits, and the calls leave no growing number of goroutines behind.",
		with: mutex.with,
		last: true,
		check: func(c *run) {
			// Goroutines inherit the label, which tells those of this case from those of parallel tests.
			pprof.Do(c.ctx, pprof.Labels("clienttest", c.name), func(context.Context) { c.outage() })
		},
	},
}

func (c *run) outage() {
	const (
		callers = 300 // more than the request buffers of common client libraries hold
		waves   = 3
	)
	n, other := c.connected(c.node(pawl.Options{})), c.node(pawl.Options{})
	c.burst(n, 8) // Some libraries begin to pipeline only now.
	var leases []*pawl.Lease
	for k := range 8 {
		leases = append(leases, c.acquire(n.Mutex(fmt.Sprint(c.name, "-held-", k)), 0))
	}
	blocker := c.acquire(other.Mutex(c.name), 0)
	defer blocker.Unlock()
	waiter := c.enqueue(n, func() {
		l, _ := n.Mutex(c.name).Lock(c.ctx)
		l.Unlock()
	})
	before := labelledGoroutines(c.name)

	resume := c.silence(n)
	defer resume()
	tries := c.start(callers, func(k int) { c.failsToAcquire(c.crowd(n.Client, k).TryLock(c.ctx)) })
	unlocks := c.start(len(leases), func(k int) { leases[k].Unlock() })
	began := time.Now()
	for wave := 1; wave < waves; wave++ {
		const deadline = 500 * time.Millisecond
		time.Sleep(deadline)
		locks := c.start(callers, func(k int) {
			ctx, cancel := context.WithTimeout(c.ctx, deadline)
			defer cancel()
			c.failsToAcquire(c.crowd(n.Client, wave*callers+k).Lock(ctx))
		})
		c.mustEnd("Lock with a deadline", locks, deadline)
	}
	c.mustEnd("TryLock", tries, max(tryLockLimit-time.Since(began), 0))
	c.mustEnd("Unlock", unlocks, max(unlockLimit-time.Since(began), 0))

	// The client's cleanup and the driver's connections need some goroutines, but not one for each call.
	for end := time.Now().Add(c.slack()); ; time.Sleep(500 * time.Millisecond) {
		left := labelledGoroutines(c.name) - before
		if left < waves*callers*3/4 {
			break
		}
		if time.Now().After(end) {
			c.failf("%d calls have returned and left %d goroutines behind", waves*callers, left)
		}
	}

	var closeErr error
	c.mustEnd("Close", c.start(1, func(int) { closeErr = n.Close() }), closeLimit)
	if closeErr != nil && strings.Contains(closeErr.Error(), "the driver is still closing") {
		c.failf("Close: %v", closeErr)
	}
	c.mustEnd("a Lock that waited during Close", waiter, 0)
}

// silence keeps the backend from responding to n: at the server if the harness can, and otherwise in the link.
func (c *run) silence(n *node) (resume func()) {
	if c.h.Freeze != nil {
		return c.h.Freeze(c.tb)
	}
	n.stall()
	return n.heal
}

// failsToAcquire checks the result of a call that had no response.
func (c *run) failsToAcquire(l *pawl.Lease, err error) {
	if err == nil {
		l.Unlock()
	}
	// After a failure the case ends and the backend resumes, so calls that were late may succeed.
	if (err == nil || errors.Is(err, pawl.ErrHeld)) && !c.tb.Failed() {
		c.errorf("a call without a response: got %v, want an error other than ErrHeld", err)
	}
}

// start calls f in n goroutines. The channel is closed when all have returned.
func (c *run) start(n int, f func(k int)) <-chan struct{} {
	var wg sync.WaitGroup
	for k := range n {
		wg.Go(func() { f(k) })
	}
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	return done
}

// labelledGoroutines counts the goroutines that have a profiler label with the given value. Those that a timer starts
// have no labels.
func labelledGoroutines(value string) (total int) {
	var profile strings.Builder
	pprof.Lookup("goroutine").WriteTo(&profile, 1)
	count := 0 // of the current group of goroutines, whose first line is "12 @ 0x…"
	for line := range strings.Lines(profile.String()) {
		switch {
		case strings.Contains(line, " @ "):
			fmt.Sscan(line, &count)
		case strings.HasPrefix(line, "# labels:") && strings.Contains(line, value):
			total += count
		}
	}
	return total
}
