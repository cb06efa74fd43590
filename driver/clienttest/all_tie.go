package clienttest

import (
	"context"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

var allTieCases = []Case{
	{
		Name:     "one lock through two clients",
		Sentence: "All acquires a lock once if it is given through two clients of one backend with equal Store strings.",
		variants: exclusive,
		needs:    suite.Inspects,
		check: func(c *run) {
			a, b := c.tiedNode(), c.tiedNode()
			first, second := c.lock(a, c.name), c.lock(b, c.name)
			if c.subtest.variant.name == one.name { // the weights add up
				first, second = a.Semaphore(c.name, 2), b.Semaphore(c.name, 2)
			}
			ls := c.acquireMerged(first, second)
			c.mustBeHeld(second)
			c.release(ls)
			c.release(c.acquire(second, 0))
		},
	},
	{
		Name:     "read and write through two clients",
		Sentence: "All acquires a lock for writing if one client gives it for reading, and another for writing.",
		with:     write.with,
		needs:    suite.Inspects,
		check: func(c *run) {
			a, b := c.tiedNode(), c.tiedNode()
			ls := c.acquireMerged(a.RWMutex(c.name).RLocker(), b.RWMutex(c.name))
			c.mustBeHeld(b.RWMutex(c.name).RLocker())
			c.release(ls)
		},
	},
}

// tiedDriver has the same Store string on every backend, as a driver that does not know its server's address has.
type tiedDriver struct {
	driver.Driver
	driver.Inspector
}

func (tiedDriver) Store() string { return "clienttest" }

// tiedNode creates a client over a tiedDriver.
func (c *run) tiedNode() *node {
	c.tb.Helper()
	d := c.h.Open(c.tb)
	return c.nodeOver(tiedDriver{d, d.(driver.Inspector)}, pawl.Options{})
}

// acquireMerged acquires two locks with All, and fails the case unless they get one lease.
func (c *run) acquireMerged(first, second pawl.Locker) pawl.Leases {
	c.tb.Helper()
	ctx, stop := context.WithTimeout(c.ctx, 2*c.slack())
	defer stop()
	ls, err := pawl.All(first, second).Lock(ctx)
	if err != nil {
		c.failf("Lock: %v", err)
	}
	if ls[0] != ls[1] {
		ls.Unlock()
		c.failf("one lock has two leases: does Inspect show the IDs of its holds?")
	}
	return ls
}
