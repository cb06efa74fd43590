package drivertest

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var releaseRules = []Rule{
	{
		Name:     "frees at once",
		Sentence: "When Release has returned, the name can be acquired at once.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			for range 5 {
				c.enter(d1).mustAcquire().release()
				c.rival(d2).mustAcquire().release()
			}
		},
	},
	{
		Name:     "twice is harmless",
		Sentence: "Release of a hold that has ended is ErrNotHeld and touches no later hold.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			h := a.r.Hold
			a.release()
			c.mustNotRelease(d1, h)
			b := c.rival(d2).mustAcquire()
			c.mustNotRelease(d1, h)
			h.Token = 0
			c.mustNotRelease(d1, h)
			b.mustHold()
			c.enter(d1, as(b.r.Kind)).mustBeRefused()
		},
	},
	{
		Name:     "needs the ID",
		Sentence: "Release with an ID that nobody has is ErrNotHeld and changes nothing.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			h := a.r.Hold
			h.ID = c.newID()
			c.mustNotRelease(d1, h)
			h.Token = 0
			c.mustNotRelease(d2, h)
			h.Name = c.freshName()
			c.mustNotRelease(d1, h)
			c.rival(d2).mustBeRefused()
			a.mustHold()
		},
	},
	{
		Name:     "needs the token",
		Sentence: "Release with a token that is neither the hold's nor 0 is ErrNotHeld and changes nothing.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			if a.grant.Token == 0 {
				return // a backend without tokens
			}
			for _, wrong := range []int64{a.grant.Token - 1, a.grant.Token + 1} {
				h := a.r.Hold
				h.Token = wrong
				c.mustNotRelease(d1, h)
			}
			c.rival(d2).mustBeRefused()
			a.mustHold()
		},
	},
	{
		Name:     "by ID alone",
		Sentence: "Release with token 0 ends the hold that has the ID.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			a.r.Hold.Token = 0
			a.release()
			c.rival(d2).mustAcquire()
		},
	},
	{
		Name:     "from another process",
		Sentence: "A Hold is plain data: whoever has it can release it, through any driver of the backend.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			if err := d2.Release(c.ctx, a.r.Hold, driver.End{Last: a.lastReserved()}); err != nil {
				c.failf("Release through another driver: %s", describe(err))
			}
			a.granted, a.left = false, true
			c.mustHaveEnded(d1, a.r.Hold)
			c.rival(d1).mustAcquire()
		},
	},
	{
		Name:     "of an expired hold is harmless",
		Sentence: "Release of a hold whose TTL is over is ErrNotHeld and touches no later hold.",
		each:     allKinds,
		slow:     true,
		check: func(c *run) {
			a := c.deadHolder()
			d := c.driver()
			b := c.rival(d, waits).mustAcquireWithin(a.grant.TTL + c.slack())
			c.mustNotRelease(d, a.r.Hold)
			h := a.r.Hold
			h.Token = 0
			c.mustNotRelease(d, h)
			b.mustHold()
			c.enter(d).mustBeRefused()
		},
	},
	{
		Name: "may keep the name taken",
		Sentence: "After Release with End.Keep the name stays held that much longer, nobody can renew or release it, " +
			"and then it is free.",
		each: slices.DeleteFunc(slices.Clone(exclusiveKinds), func(k driver.Kind) bool { return k == driver.Once }),
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1).mustAcquire()
				h, sent := a.r.Hold, driver.Now()
				keep := 2 * c.shortTTL()
				a.releaseWith(driver.End{Keep: keep})
				errs := []error{c.enter(d2).try(1), renewOne(c, d1, h), d2.Release(c.ctx, h, driver.End{}),
					c.enter(d1).try(1)}
				if driver.Now().Sub(sent) >= keep {
					return false
				}
				for i, want := range []error{driver.ErrHeld, driver.ErrNotHeld, driver.ErrNotHeld, driver.ErrHeld} {
					if !errors.Is(errs[i], want) {
						c.failf("%swhile the name is kept, step %d should return %q, got: %s", testkit.ViolationIf(errs[i] == nil), i, want, describe(errs[i]))
					}
				}
				b := c.enter(d2, waits).mustAcquireWithin(keep + c.slack())
				if early := sent.Add(keep).Sub(b.at); early > c.clockError() {
					c.failf(violation+"the name was free %v too early", early)
				}
				return true
			})
		},
	},
	{
		Name: "may be repeated",
		Sentence: "A Release without a response is an error other than ErrNotHeld. Repeating it frees the name or " +
			"returns ErrNotHeld.",
		each:  allKinds,
		needs: stalls,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			resume := c.h.Stall(c.tb)
			ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond)
			err := d1.Release(ctx, a.r.Hold, driver.End{})
			cancel()
			resume()
			if err == nil || isNotHeld(err) {
				c.failf("Release by a backend that does not respond says: %s", describe(err))
			}
			for end := time.Now().Add(c.slack()); ; time.Sleep(50 * time.Millisecond) {
				err := d1.Release(c.ctx, a.r.Hold, driver.End{})
				if err == nil || isNotHeld(err) {
					break
				}
				if time.Now().After(end) {
					c.failf("Release still fails %v after the backend came back: %s", c.slack(), describe(err))
				}
			}
			a.granted, a.left = false, true
			b := c.rival(d2).mustAcquire()
			c.pause()
			b.mustHold()
		},
	},
	{
		Name:     "is told to nobody who released",
		Sentence: "Notify is not called after Release has returned, and a holder's own Release is no loss.",
		each:     allKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, waits).mustAcquire()
			b := c.rival(d2, waits)
			b.mustBeRefused()
			a.mustHold()
			a.release()
			a.stopSignals()
			b.mustAcquireWithin(c.slack()).release()
			c.rival(d2).mustAcquire().release()
			c.pause()
			if n := a.lateSignals(); n > 0 {
				c.failf("Notify was called %d times after Release", n)
			}
			if n := a.count(driver.Lost); n > 0 {
				c.failf("the holder was notified with Lost %d times", n)
			}
		},
	},
}

func isNotHeld(err error) bool { return errors.Is(err, driver.ErrNotHeld) }

// mustNotRelease fails the case unless Release returns ErrNotHeld.
func (c *run) mustNotRelease(d driver.Driver, h driver.Hold) {
	c.tb.Helper()
	if err := d.Release(c.ctx, h, driver.End{}); err == nil {
		c.failf(violation + "Release of a hold that does not exist succeeded")
	} else if !isNotHeld(err) {
		c.failf("Release of a hold that is not there should be ErrNotHeld, got: %s", describe(err))
	}
}

// mustHaveEnded fails the case unless Renew returns ErrNotHeld.
func (c *run) mustHaveEnded(d driver.Driver, h driver.Hold) {
	c.tb.Helper()
	if err := renewOne(c, d, h); err == nil {
		c.failf(violation + "Renew of a hold that has ended succeeded")
	} else if !isNotHeld(err) {
		c.failf("Renew of a hold that has ended should be ErrNotHeld, got: %s", describe(err))
	}
}
