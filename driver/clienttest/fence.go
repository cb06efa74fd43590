package clienttest

import (
	"errors"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
)

var fenceCases = []Case{
	{
		Name: "a late write",
		Sentence: "Once the next holder has claimed, however briefly, a guard rejects the write of a holder that was " +
			"paused between its claim and its write. It also rejects leases without a token.",
		variants: []variant{mutex, fair, write}, // permits have no order
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a, b := c.node(pawl.Options{TTL: c.shortTTL(), NoKeepalive: true}), c.node(pawl.Options{})
				slow := c.acquire(c.lock(a, c.name), 0)
				var gate fence.Gate
				if slow.Token() == 0 {
					c.mustBe("a claim without a token", gate.Claim(c.name, slow), fence.ErrNoToken)
					c.release(slow)
					return true
				}
				asleep := guardtest.Freeze(slow) // as of its last check of the lease
				if err := gate.Claim(c.name, slow); slow.Err() != nil {
					return false
				} else if err != nil {
					c.failf("the first claim: %v", err)
				}
				if err := gate.Claim(c.name, asleep); err != nil {
					c.failf("the same hold once more: %v", err)
				}
				quick := c.acquire(c.lock(b, c.name), 2*c.shortTTL())
				if err := gate.Claim(c.name, asleep); err != nil {
					c.failf("a late write that nobody can know of yet: %v", err)
				}
				c.mustAccept("the next holder", gate.Claim(c.name, quick))
				c.mustBe("a late write", gate.Claim(c.name, asleep), fence.ErrStale)
				c.mustBe("a claim with a lease that was lost", gate.Claim(c.name, slow), fence.ErrStale)
				c.mustAccept("the next holder's write", gate.Claim(c.name, quick))
				c.release(quick)
				c.mustBe("a claim with a lease that was unlocked", gate.Claim(c.name, quick), fence.ErrStale)
				third := c.acquire(c.lock(c.node(pawl.Options{}), c.name), 0)
				c.mustAccept("the third holder", gate.Claim(c.name, third))
				c.release(third)
				return true
			})
		},
	},
	{
		Name:     "readers",
		Sentence: "Concurrent readers may claim in any order, and after them every older writer is rejected.",
		with:     []driver.Kind{driver.Read, driver.Write},
		check: func(c *run) {
			c.retryIfSlow(func() bool {
				a, b := c.node(pawl.Options{TTL: c.shortTTL(), NoKeepalive: true}), c.node(pawl.Options{})
				slow := c.acquire(a.RWMutex(c.name), 0)
				var gate fence.Gate
				if slow.Token() == 0 {
					c.release(slow)
					return true
				}
				if err := gate.Claim(c.name, slow); slow.Err() != nil {
					return false
				} else if err != nil {
					c.failf("the writer: %v", err)
				}
				asleep := guardtest.Freeze(slow)
				var readers []*pawl.Lease
				due := 2 * c.shortTTL()
				for _, n := range []*node{b, c.node(pawl.Options{}), b} {
					readers = append(readers, c.acquire(n.RWMutex(c.name).RLocker(), due))
					due = 0
				}
				for k := range readers {
					for _, r := range []*pawl.Lease{readers[len(readers)-1-k], readers[0]} {
						c.mustAccept("a reader beside others", gate.ClaimShared(c.name, r))
					}
				}
				c.mustBe("the late writer", gate.Claim(c.name, asleep), fence.ErrStale)
				for _, r := range readers {
					c.release(r)
				}
				next := c.acquire(c.node(pawl.Options{}).RWMutex(c.name), 0)
				c.mustAccept("the next writer", gate.Claim(c.name, next))
				c.release(next)
				return true
			})
		},
	},
}

// mustAccept fails the case unless a guard has accepted the claim of the current holder. If it finds that holder's token
// stale, the tokens are out of order.
func (c *run) mustAccept(what string, err error) {
	c.tb.Helper()
	if err != nil {
		c.failf("%s%s: %v", c.violationIf(errors.Is(err, fence.ErrStale)), what, err)
	}
}
