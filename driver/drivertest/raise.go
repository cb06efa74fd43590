package drivertest

import (
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var raiseRules = []Rule{
	{
		Name:     "later tokens are larger",
		Sentence: "After Raise every later grant of the name has a larger token than the one given.",
		each:     exclusiveKinds,
		needs:    suite.Raises,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			high := a.grant.Token + wideSpan
			c.mustRaise(d1, a, high)
			a.mustHold()
			a.release()
			b := c.enter(d2).mustAcquire()
			c.mustRise(high, b)
			b.release()
			c.mustRise(b.grant.Token, c.enter(d1).mustAcquire())
		},
	},
	{
		Name:     "into the tokens of another permit",
		Sentence: "A Raise to a token that another permit has reserved outlasts the release of that permit.",
		with:     sema,
		needs:    suite.Raises,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, permits(1, 3)).mustAcquire()
			b := c.enter(d2, permits(1, 3)).mustAcquireSpan(wideSpan)
			high := b.lastReserved()
			c.mustRaise(d1, a, high)
			b.releaseWith(driver.End{})
			c.mustRise(high, c.enter(d2, permits(1, 3)).mustAcquire())
		},
	},
	{
		Name:     "never lower",
		Sentence: "Raise to a token that is not larger than the present one changes nothing.",
		each:     exclusiveKinds,
		needs:    suite.Raises,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			high := a.grant.Token + wideSpan
			for _, token := range []int64{high, high - 1, a.grant.Token, 1} {
				c.mustRaise(d1, a, token)
			}
			a.release()
			c.mustRise(high, c.enter(d2).mustAcquire())
		},
	},
	{
		Name: "numbers are not used up",
		Sentence: "Raise to a token that is more than RaiseLimit ahead of the backend's clock is ErrInvalid and " +
			"changes nothing.",
		each:  exclusiveKinds,
		needs: suite.Raises,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(d).mustAcquire()
			for _, token := range []int64{1 << 60, 1<<63 - 1} {
				if err := d.(driver.Raiser).Raise(c.ctx, a.r.Hold, token); !errors.Is(err, driver.ErrInvalid) {
					c.failf("Raise to %d should be ErrInvalid, got: %s", token, describe(err))
				}
			}
			c.mustRaise(d, a, a.grant.Token+(driver.RaiseLimit-24*time.Hour).Microseconds())
			a.release()
			if b := c.enter(d).mustAcquire(); b.grant.Token >= 1<<60 {
				c.failf("the token is %d after a Raise that was refused", b.grant.Token)
			}
		},
	},
	{
		Name:     "one name",
		Sentence: "Raise changes the tokens of no other name, also when the raised name is no longer in use.",
		each:     exclusiveKinds,
		needs:    suite.Raises,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(d).mustAcquire()
			high := a.grant.Token + driver.RaiseLimit.Microseconds()/2
			c.mustRaise(d, a, high)
			a.release()
			if b := c.enter(d, func(r *driver.Request) { r.Name = c.freshName() }).mustAcquire(); b.grant.Token >= high {
				c.failf("the token of another name is %d after a Raise to %d", b.grant.Token, high)
			}
			c.mustRise(high, c.enter(d).mustAcquire())
		},
	},
	{
		Name:     "only by the holder",
		Sentence: "Raise for a hold that has ended, or never existed, is ErrNotHeld and changes nothing.",
		each:     exclusiveKinds,
		needs:    suite.Raises,
		check: func(c *run) {
			d1, d2 := c.pair()
			over := c.enter(d1).mustAcquire()
			over.release()
			a := c.enter(d1).mustAcquire()
			never := a.r.Hold
			never.ID = c.newID()
			high := a.grant.Token + 1000*wideSpan
			for _, h := range []driver.Hold{over.r.Hold, never} {
				if err := d1.(driver.Raiser).Raise(c.ctx, h, high); !isNotHeld(err) {
					c.failf("%sRaise for a hold that is not there should be ErrNotHeld, got: %s", testkit.ViolationIf(err == nil), describe(err))
				}
			}
			a.release()
			if b := c.enter(d2).mustAcquire(); b.grant.Token >= high {
				c.failf("the token is %d after a Raise to %d by a client without the hold", b.grant.Token, high)
			}
		},
	},
}

func (c *run) mustRaise(d driver.Driver, a *contender, token int64) {
	c.tb.Helper()
	if err := d.(driver.Raiser).Raise(c.ctx, a.r.Hold, token); err != nil {
		c.failf("Raise by the holder: %s", describe(err))
	}
}
