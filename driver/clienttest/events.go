package clienttest

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// Logs and events must be accurate, and must not raise false alarms.
var eventCases = []Case{
	{
		Name:     "a result that was found",
		Sentence: "A Once that finds its result is reported as Done and not as Failed.",
		with:     recordsOnce,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			for _, n := range []*node{a, b, b} {
				if _, err := pawl.Once(c.ctx, n.Client, c.name, c.longTTL(), func(context.Context) (int, error) {
					if n != a {
						c.errorf("%sthe function ran again", c.violation())
					}
					return 1, nil
				}); err != nil {
					c.failf("Once: %v", err)
				}
			}
			c.within(0, "both that found the result are told", func() bool { return len(b.eventsOf(pawl.Done)) == 2 })
			if es := b.eventsOf(pawl.Failed); len(es) > 0 {
				c.failf("Failed: %v", es[0].Err)
			}
		},
	},
	{
		Name: "a wait for oneself",
		Sentence: "A wait for a lease that the caller's own context carries is logged once. " +
			"Contention between goroutines is not logged.",
		variants: exclusive,
		check: func(c *run) {
			a := c.node(pawl.Options{NoReentry: true})
			other := c.name + "-other"
			l, contended := c.acquire(c.lock(a, c.name), 0), c.acquire(c.lock(a, other), 0)
			c.mustBeHeld(c.lock(c.node(pawl.Options{}), c.name))
			ctx, stop := context.WithCancel(c.ctx)
			ended := make(chan error, 3)
			go func() { _, err := c.lock(a, other).Lock(ctx); ended <- err }()
			for range 2 {
				go func() { _, err := c.lock(a, c.name).Lock(l.Context(ctx)); ended <- err }()
			}
			c.within(time.Second, "the log names the remedy", func() bool { return a.warned("unlock that lease") > 0 })
			time.Sleep(300 * time.Millisecond)
			stop()
			for range cap(ended) {
				c.mustNotAcquire("the wait", <-ended, context.Canceled)
			}
			if n := a.warned("own lease"); n != 1 || a.warned(other) > 0 {
				c.failf("%d warnings in all, %d about ordinary contention", n, a.warned(other))
			}
			c.release(l)
			c.release(contended)
		},
	},
	{
		Name:     "an inner lease left behind",
		Sentence: "A re-entered lease keeps the lock until the inner lease is unlocked too, and that is logged.",
		variants: []variant{mutex, fair, write},
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			outer := c.acquire(c.lock(a, c.name), 0)
			inner, err := c.lock(a, c.name).Lock(outer.Context(c.ctx))
			if err != nil {
				c.failf("re-entry: %v", err)
			}
			c.release(outer)
			c.within(time.Second, "the log tells it", func() bool { return a.warned("unlock that one too") == 1 })
			c.mustBeHeld(c.lock(b, c.name))
			c.release(inner)
			c.release(c.acquire(c.lock(b, c.name), 0))
		},
	},
	{
		Name: "perhaps a deadlock",
		Sentence: "A wait against the order of locks is reported once, with both names, " +
			"when it lasts for longer than a second.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			first, second := c.name+"-a", c.name+"-b"
			outer := c.acquire(c.lock(a, second), 0)
			for range 2 {
				busy := c.acquire(c.lock(b, first), 0)
				got := c.lockAsync(func() (*pawl.Lease, error) { return c.lock(a, first).Lock(outer.Context(c.ctx)) })
				c.within(time.Second, "it is told", func() bool { return len(a.eventsOf(pawl.OutOfOrder)) > 0 })
				time.Sleep(1100 * time.Millisecond)
				c.release(busy)
				c.release(<-got)
			}
			es := a.eventsOf(pawl.OutOfOrder)
			if len(es) != 1 {
				c.failf("told %d times", len(es))
			}
			c.mustBe("the event", es[0].Err, pawl.ErrOrder)
			if said := es[0].Err.Error(); !strings.Contains(said, first) || !strings.Contains(said, second) {
				c.failf("it does not name both locks: %s", said)
			}
			c.release(outer)
		},
	},
	{
		Name:     "a long job",
		Sentence: "A job that runs for longer than its period raises no alarm on any node.",
		with:     []driver.Kind{driver.Exclusive},
		check: func(c *run) {
			nodes := c.newNodes(2, pawl.Options{})
			ctx, stop := context.WithCancel(c.ctx)
			defer stop()
			ended := make(chan error, len(nodes))
			for _, n := range nodes {
				go func() {
					ended <- n.Schedule(c.name, time.Second).Run(ctx, func(context.Context) error {
						time.Sleep(2500 * time.Millisecond)
						return nil
					})
				}()
			}
			c.within(5*time.Second, "a node is told that a tick was run", func() bool {
				return len(nodes[0].eventsOf(pawl.Done))+len(nodes[1].eventsOf(pawl.Done)) > 0
			})
			for _, n := range nodes {
				for _, e := range append(n.eventsOf(pawl.Failed), n.eventsOf(pawl.OutOfOrder)...) {
					// A node that has started a tick after the other waits behind its run, until that tick is superseded.
					superseded := e.Scheduled && strings.Contains(e.Err.Error(), "the next tick is due")
					if !slow(e.Err) && !superseded {
						c.failf("%s: %v", e.Op, e.Err)
					}
				}
			}
			stop()
			for range nodes {
				c.mustBe("Run", <-ended, context.Canceled)
			}
		},
	},
	{
		Name:     "who is in the way",
		Sentence: "HeldError.Here is set only while a lease of this client is valid.",
		variants: []variant{mutex, fair, write},
		check: func(c *run) {
			a := c.node(pawl.Options{MinHold: time.Minute})
			here := func(want bool) {
				_, err := c.lock(a, c.name).TryLock(c.ctx)
				if held, _ := errors.AsType[*pawl.HeldError](err); held == nil || held.Here != want {
					c.failf("%sgot %v, want a HeldError with Here: %v", c.violationIf(err == nil), err, want)
				}
			}
			l := c.acquire(c.lock(a, c.name), 0)
			here(true)
			c.release(l)
			here(false) // The name is held for the rest of the minute, by no lease.
		},
	},
}
