package clienttest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// A fault of the backend or the network must affect only the calls that it concerns.
var faultCases = []Case{
	{
		Name: "unavailable",
		Sentence: "A lock that is not acquired because the backend fails or does not respond is ErrUnavailable, " +
			"and one that has another holder is not.",
		variants: []variant{mutex, fair},
		check: func(c *run) {
			a, b := c.node(pawl.Options{Wait: 100 * time.Millisecond}), c.node(pawl.Options{})
			for k, fault := range []func(){a.stall, a.cut} {
				fault()
				_, err := c.lock(a, fmt.Sprint(c.name, k)).Lock(c.ctx)
				c.mustBe("Lock while the backend is down", err, pawl.ErrUnavailable, context.DeadlineExceeded)
				a.heal()
			}
			l := c.acquire(c.lock(b, c.name), 0)
			c.mustBeHeld(c.lock(a, c.name))
			c.release(l)
		},
	},
	{
		Name: "busy means busy",
		Sentence: "While the backend does not respond, no TryLock of a free lock returns ErrHeld, however many run " +
			"at once.",
		variants: []variant{mutex, fair, write, reader, permit},
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			if c.subtest.variant.shared() {
				defer c.acquire(c.lock(a, c.name), 0).Unlock() // there is room beside it
			}
			b.stall()
			ctx, stop := context.WithTimeout(c.ctx, 200*time.Millisecond)
			defer stop()
			var wg sync.WaitGroup
			for range 10 {
				wg.Go(func() {
					if _, err := c.lock(b, c.name).TryLock(ctx); err == nil || errors.Is(err, pawl.ErrHeld) {
						c.errorf("TryLock without a response: got %v", err)
					}
				})
			}
			wg.Wait()
			b.heal()
			c.release(c.acquire(c.lock(b, c.name), 0))
		},
	},
	{
		Name: "an end without a response",
		Sentence: "On a backend that never responds a TryLock ends within two seconds, " +
			"also behind others of its process, and a Lock within a TTL.",
		variants: exclusive,
		check: func(c *run) {
			a := c.node(pawl.Options{})
			a.stall()
			ctx, stop := context.WithCancel(c.ctx)
			defer stop()
			go c.lock(a, c.name).Lock(ctx)
			c.within(0, "a Lock waits for its response", func() bool { return a.blockedRequests() > 0 })
			brief := &node{Client: a.With(pawl.Options{TTL: c.shortTTL()})}
			for _, call := range []struct {
				name string
				lock func(context.Context) (*pawl.Lease, error)
				due  time.Duration
			}{
				{"TryLock behind it", c.lock(a, c.name).TryLock, 2 * time.Second},
				{"TryLock", c.lock(a, c.name+"-other").TryLock, 2 * time.Second},
				{"Lock", c.lock(brief, c.name+"-third").Lock, c.shortTTL()},
			} {
				ended := make(chan error, 1)
				go func() { _, err := call.lock(c.ctx); ended <- err }()
				c.within(call.due, call.name+" ends", func() bool { return len(ended) > 0 })
				if err := <-ended; err == nil || errors.Is(err, pawl.ErrHeld) {
					c.failf("%s: got %v", call.name, err)
				} else {
					c.mustBe(call.name, err, pawl.ErrUnavailable)
				}
			}
			a.heal()
		},
	},
	{
		Name:     "a dead connection",
		Sentence: "Neither Lock nor TryLock fails because of dead connections, and their cleanup leaves nothing behind.",
		variants: []variant{mutex, fair, write, reader, permit},
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			for _, f := range []fault{deadConnection, lostResponse} {
				for _, lock := range []func(context.Context) (*pawl.Lease, error){
					c.lock(a, c.name).Lock, c.lock(a, c.name).TryLock} {
					c.release(c.acquireDespiteFaults(func() (*pawl.Lease, error) {
						a.fail(3, f)
						return lock(c.ctx)
					}))
					a.heal()
					c.release(c.acquire(c.conflicting(b), 0))
				}
			}
		},
	},
	{
		Name:     "after a restart",
		Sentence: "The first Lock and the first TryLock after a restart of the server succeed.",
		variants: []variant{mutex},
		needs:    kills,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			c.release(c.acquire(c.lock(a, c.name), 0)) // it is connected
			c.release(c.acquire(c.lock(b, c.name), 0))
			time.Sleep(time.Second) // a backend may write releases to its disk a little later
			c.h.Kill(c.tb)()
			c.release(c.acquireDespiteFaults(func() (*pawl.Lease, error) { return c.lock(a, c.name).TryLock(c.ctx) }))
			c.release(c.acquireDespiteFaults(func() (*pawl.Lease, error) { return c.lock(b, c.name).Lock(c.ctx) }))
		},
	},
	{
		Name:     "one for many",
		Sentence: "A failed request does not fail the other waiters of the same process.",
		variants: exclusive,
		check: func(c *run) {
			a := c.node(pawl.Options{Span: 1})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx, stop := context.WithTimeout(c.ctx, 2*c.slack())
			defer stop()
			var wg sync.WaitGroup
			for range 20 {
				wg.Go(func() {
					if err := c.lock(a, c.name).Do(ctx, func(context.Context) error { return nil }); err != nil {
						c.errorf("Do: %v", err)
					}
				})
			}
			c.pause()
			a.fail(3, lostResponse)
			c.release(l)
			wg.Wait()
		},
	},
	{
		Name:     "in line",
		Sentence: "A waiter retries requests that fail after another client has released the lock.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			got := c.enqueueLock(b, c.lock(b, c.name))
			b.fail(3, deadConnection)
			c.release(l)
			c.within(0, "the waiter gets in", func() bool { return len(got) > 0 })
			c.release(<-got)
		},
	},
	{
		Name:     "the turn in a fair line",
		Sentence: "A waiter of a fair lock keeps its position when a response is lost.",
		variants: []variant{fair},
		check: func(c *run) {
			c.checkKeepsPosition(func(n *node) (*pawl.Lease, error) { return n.FairMutex(c.name).Lock(c.ctx) })
		},
	},
	{
		Name:     "the turn of a candidate",
		Sentence: "A candidate keeps its position when a response is lost.",
		with:     []driver.Kind{driver.Leader},
		check: func(c *run) {
			c.checkKeepsPosition(func(n *node) (*pawl.Lease, error) { return n.Election(c.name).Campaign(c.ctx, "v") })
		},
	},
	{
		Name: "a wait without a response",
		Sentence: "A wait that is cancelled while the backend does not respond leaves no waiter in the queue, and " +
			"does not make a free lock look held.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx, stop := context.WithCancel(c.ctx)
			ended := make(chan error, 1)
			c.enqueue(b, func() {
				_, err := c.lock(b, c.name).Lock(ctx)
				ended <- err
			})
			b.stall()
			stop()
			c.within(0, "the wait ends", func() bool { return len(ended) > 0 })
			c.mustNotAcquire("the wait", <-ended, context.Canceled)
			c.release(l)
			b.heal()
			c.release(c.acquireDespiteFaults(func() (*pawl.Lease, error) { return c.lock(b, c.name).TryLock(c.ctx) }))
			c.within(0, "nobody is queued", func() bool {
				i, err := a.Inspect(c.ctx, c.name)
				return err != nil || i.Waiters <= 0
			})
		},
	},
	{
		Name: "an old refusal",
		Sentence: "A Lock that ends while the backend fails returns the backend's error, and not the holder that it " +
			"saw earlier.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx, stop := context.WithCancel(c.ctx)
			ended := make(chan error, 1)
			c.enqueue(b, func() { ended <- unlock(c.lock(b, c.name).Lock(ctx)) })
			const many = 1000
			b.fail(many, deadConnection)
			c.pause() // A request in flight would acquire the lock.
			c.release(l)
			c.within(0, "the waiter asks in vain", func() bool { return b.faultsLeft() <= many-5 })
			stop()
			err := <-ended
			c.mustBe("the wait", err, context.Canceled, errCut)
			if errors.Is(err, pawl.ErrHeld) {
				c.failf("nobody holds the name, but the wait ends with %v", err)
			}
		},
	},
	{
		Name:     "later than the TTL",
		Sentence: "Do does not run its function if the grant arrives after the TTL, and does not return ErrLost.",
		variants: exclusive,
		check: func(c *run) {
			a := c.node(pawl.Options{TTL: c.shortTTL()})
			a.delayGrants()
			for _, do := range []func(context.Context, func(context.Context) error) error{c.lock(a, c.name).TryDo,
				c.lock(a, c.name).Do} {
				err := do(c.ctx, func(context.Context) error {
					c.errorf("VIOLATION: the function ran after the TTL")
					return nil
				})
				if err == nil || errors.Is(err, pawl.ErrLost) || errors.Is(err, pawl.ErrHeld) {
					c.failf("got %v", err)
				}
			}
			a.heal()
			c.release(c.acquire(c.lock(c.node(pawl.Options{}), c.name), c.shortTTL()))
		},
	},
	{
		Name:     "denied",
		Sentence: "A permanent denial ends a Lock at once with ErrDenied, also while another client holds the lock.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			b.fail(1, denied)
			_, err := c.lock(b, c.name).Lock(c.ctx)
			c.mustNotAcquire("Lock of who is denied", err, pawl.ErrDenied)
			c.mustBeHeld(c.lock(b, c.name))
			c.release(l)
		},
	},
}

// conflicting returns a lock that any hold of the case's variant excludes.
func (c *run) conflicting(n *node) pawl.Locker {
	switch c.subtest.variant.name {
	case reader.name:
		return n.RWMutex(c.name)
	case permit.name:
		return n.Semaphore(c.name, permits).Weight(permits)
	}
	return c.lock(n, c.name)
}

// acquireDespiteFaults fails the case unless lock returns a lease although requests fail. It calls lock again if a busy
// machine used up the half second for which TryLock retries.
func (c *run) acquireDespiteFaults(lock func() (*pawl.Lease, error)) *pawl.Lease {
	c.tb.Helper()
	for {
		begin := time.Now()
		l, err := lock()
		switch took := time.Since(begin); {
		case err == nil:
			return l
		case !slow(err) || took < 500*time.Millisecond || c.ctx.Err() != nil:
			c.failf("after %v: %v", took, err)
		}
	}
}

// lockAsync calls lock in a new goroutine.
func (c *run) lockAsync(lock func() (*pawl.Lease, error)) <-chan *pawl.Lease {
	got := make(chan *pawl.Lease, 1)
	go func() {
		l, err := lock()
		if err != nil {
			c.errorf("Lock: %v", err)
		}
		got <- l
	}()
	return got
}
