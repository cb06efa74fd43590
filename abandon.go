package pawl

import (
	"context"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// A request that is sent while other Lock calls wait serves them too. If it ended with its caller's context, a queue
// whose callers leave faster than the backend responds would never see a response. So such a request is sent by a
// goroutine of its own. If its caller leaves, the waiter is abandoned: it stays in the queue until the response comes,
// and its grant, its position or its final error passes to the others.

// abandonedTimeout is how long a request may outlast its caller. The others wait for it, and its connection may be dead.
const abandonedTimeout = time.Second

// endedContext stands for the context of a caller that has left. The caller may reuse its own, as some web frameworks do.
var endedContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// response is the result of attempt.
type response struct {
	result attemptResult
	err    error
}

// attemptForQueue sends one request for w, applies its outcome and returns the next state of w. If it abandons w, it
// returns the caller's error instead, and the caller must not use w again.
func (c *core) attemptForQueue(ctx context.Context, w *waiter) (waiterState, error) {
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan response, 1)
	go func() {
		defer cancel()
		result, err := c.attempt(detached, w)
		done <- response{result, err}
	}()
	select {
	case r := <-done:
		return c.handleOutcome(ctx, w, r.result, r.err), nil
	case <-ctx.Done():
	}
	err := c.abandon(ctx, w)
	if err == nil {
		cancel()
		r := <-done
		return c.handleOutcome(ctx, w, r.result, r.err), nil
	}
	c.tasks.Go(func() {
		timer := time.AfterFunc(abandonedTimeout, cancel)
		defer timer.Stop()
		r := <-done
		c.handleOutcome(endedContext, w, r.result, r.err)
	})
	return finished, err
}

// abandon marks w as abandoned and returns the error for its caller. It returns nil if nobody else waits any more.
func (c *core) abandon(ctx context.Context, w *waiter) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || !w.q.hasOtherLock(w) {
		return nil
	}
	w.abandoned = true
	w.signalIfOutOfTime(ctx)
	return c.waitErrorLocked(ctx, w)
}

// onLateGrantLocked handles a grant whose caller has left. The hold passes to the next waiter, or is released.
func (c *core) onLateGrantLocked(ctx context.Context, w *waiter, after *deferred) {
	h := w.detachPendingLocked()
	c.endWaitLocked(ctx, w)
	next := w.q.heir(h, driver.Now())
	if next == nil {
		c.cleanUpLocked(h)
		return
	}
	c.grantLocked(h, next, after)
	next.wake()
}

// heir returns the waiter that may have h, a granted hold that no lease has used, or nil.
func (q *localQueue) heir(h *hold, now driver.Instant) *waiter {
	switch {
	case strictlyOrdered(h.Kind), h.Kind == driver.Once, h.client.opts.MinHold > 0:
		return nil
	case h.revokedEarly, !h.hasHalfItsValidity(now):
		return nil
	}
	if w := q.contender; w == nil || w.state != requesting {
		return q.successor(h, now)
	}
	// Requests for a shared lock are sent side by side, and the contender will have a response of its own.
	if w := q.nextLock(now); w != nil && h.suits(w.t) && h.suits(q.contender.t) {
		return w
	}
	return nil
}
