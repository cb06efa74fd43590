package clienttest

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// These helpers are for the cases with many simultaneous callers.

// timedOut reports whether err may come from a backend that was too slow for a TryLock or an Unlock.
func timedOut(err error) bool { return slow(err) || errors.Is(err, pawl.ErrUnavailable) }

// connected returns n once it has acquired a lock, so that its next request does not have to set up a connection.
func (c *run) connected(n *node) *node {
	c.tb.Helper()
	c.release(c.acquire(n.Mutex(freshName()), 0))
	return n
}

// crowd returns the lock of the k-th of many callers that use different names. It is a semaphore where the backend has
// them, because some drivers merge the requests for mutexes, which hides a limit on concurrent requests.
func (c *run) crowd(locks *pawl.Client, k int) pawl.Locker {
	name := fmt.Sprint(c.name, "-", k)
	if c.h.supports(driver.Permits) {
		return locks.Semaphore(name, permits)
	}
	return locks.Mutex(name)
}

// burst lets callers goroutines acquire and release a lock each, at the same time. It ignores their errors.
func (c *run) burst(n *node, callers int) {
	var wg sync.WaitGroup
	for k := range callers {
		wg.Go(func() { c.crowd(n.Client, k).Do(c.ctx, func(context.Context) error { return nil }) })
	}
	wg.Wait()
}
