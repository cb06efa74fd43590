package drivertest

import (
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var attachRules = []Rule{
	{
		Name:     "confirms a hold",
		Sentence: "Attach returns the hold's own token, renews it, and its new process can renew and release it.",
		each:     allKinds,
		needs:    suite.Attaches,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.mustAttach(d2, a)
			if b.grant.Token != a.grant.Token {
				c.failf(violation+"attached is token %d, granted was %d", b.grant.Token, a.grant.Token)
			}
			if b.grant.Sent == 0 || b.grant.Sent > b.at || b.grant.TTL <= 0 || b.grant.Span < 1 {
				c.failf("Attach returns %+v at %d", b.grant, b.at)
			}
			c.rival(d1).mustBeRefused()
			b.mustHold()
			b.release()
			c.rival(d1).mustAcquire()
			c.mustHaveEnded(d1, a.r.Hold)
		},
	},
	{
		Name:     "a hold outlives its process",
		Sentence: "A hold that another process attached and renews lives on when the first process has ended.",
		each:     singleHolderKinds,
		needs:    suite.Attaches,
		slow:     true,
		check: func(c *run) {
			d := c.driver()
			c.retryIfSlow(func() bool {
				a := c.enter(c.driver(), withTTL(c.shortTTL())).mustAcquire()
				r := c.newContender(d, withTTL(c.shortTTL())).r
				r.Hold = a.r.Hold
				g, err := d.(driver.Attacher).Attach(c.ctx, r)
				if !a.valid() {
					return false
				}
				if err != nil {
					c.failf("Attach: %s", describe(err))
				}
				a.crash()
				b := &contender{c: c, d: d, r: r}
				b.recordGrant(g)
				defer c.releaseIfHeld(b)
				if !b.renewFor(2 * g.TTL) {
					return false
				}
				err = c.rival(d).try(1)
				if !b.valid() {
					return false
				}
				if err == nil {
					c.failf(violation + "another got the name that is renewed")
				}
				return true
			})
		},
	},
	{
		Name:     "renews the hold",
		Sentence: "An attached hold lives for the request's TTL from then on.",
		each:     singleHolderKinds,
		needs:    suite.Attaches,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
				r := c.newContender(d2).r
				ttl := r.TTL
				r.Hold = a.r.Hold
				r.TTL = ttl
				_, err := d2.(driver.Attacher).Attach(c.ctx, r)
				if !a.valid() {
					return false
				}
				if err != nil {
					c.failf("Attach: %s", describe(err))
				}
				c.sleepUntilExpired(a)
				if c.rival(d2).try(1) == nil {
					c.failf(violation + "the hold ended with its first TTL")
				}
				return true
			})
		},
	},
	{
		Name:     "what has ended cannot be attached",
		Sentence: "Attach of a hold that has ended, or never existed, is ErrNotHeld and changes nothing.",
		each:     allKinds,
		needs:    suite.Attaches,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			for _, change := range []func(*driver.Request){
				func(r *driver.Request) { r.ID, r.Token = c.newID(), 0 },
				func(r *driver.Request) { r.Name = c.freshName() },
			} {
				r := c.newContender(d2).r
				r.Hold = a.r.Hold
				change(&r)
				if _, err := d2.(driver.Attacher).Attach(c.ctx, r); !isNotHeld(err) {
					c.failf("%sAttach of a hold that never was should be ErrNotHeld, got: %s", testkit.ViolationIf(err == nil), describe(err))
				}
			}
			a.mustHold()
			r := a.r
			a.release()
			if _, err := d2.(driver.Attacher).Attach(c.ctx, r); !isNotHeld(err) {
				c.failf("%sAttach of a released hold should be ErrNotHeld, got: %s", testkit.ViolationIf(err == nil), describe(err))
			}
			c.rival(d1).mustAcquire()
		},
	},
	{
		Name:     "Lost is told to the new process",
		Sentence: "When an attached hold is ended by another process, Lost is passed to the Notify of Attach.",
		each:     singleHolderKinds,
		needs:    suite.Attaches | reportsLost | suite.Inspects,
		check: func(c *run) {
			d1, d2 := c.pair()
			d3 := c.driver()
			b := c.mustAttach(d2, c.enter(d1).mustAcquire())
			c.forceRelease(d3, b)
			b.mustBeNotified(driver.Lost)
		},
	},
}

// mustAttach attaches a's hold through d.
func (c *run) mustAttach(d driver.Driver, a *contender) *contender {
	c.tb.Helper()
	b := c.request(d)
	b.r.Hold = a.r.Hold
	g, err := d.(driver.Attacher).Attach(c.ctx, b.r)
	if err != nil {
		c.failf("Attach: %s", describe(err))
	}
	a.granted, a.left = false, true
	b.recordGrant(g)
	return b
}
