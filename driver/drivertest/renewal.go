package drivertest

import (
	"context"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var renewalRules = []Rule{
	{
		Name:     "keeps a hold",
		Sentence: "A hold that is renewed in time lasts for many TTLs.",
		each:     allKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
				defer c.releaseIfHeld(a)
				if !a.renewFor(5 * a.grant.TTL / 2) {
					return false
				}
				err := c.rival(d2).try(1)
				if !a.valid() {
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
		Name: "counts from now",
		Sentence: "A renewal extends a hold by the Hold's TTL, counted from the renewal, " +
			"also when that is longer than before.",
		each: allKinds,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
				defer c.releaseIfHeld(a)
				h := a.r.Hold
				h.TTL = c.longTTL()
				err := renewOne(c, d1, h)
				if !a.valid() {
					return false
				}
				if err != nil {
					c.failf("Renew: %s", describe(err))
				}
				c.sleepUntilExpired(a)
				if c.rival(d2).try(1) == nil {
					c.failf(violation + "another got the name after the first TTL, although the hold was renewed for longer")
				}
				return true
			})
		},
	},
	{
		Name:     "never shortens",
		Sentence: "A renewal with a shorter TTL leaves what is left of the hold as it is.",
		each:     allKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			h := a.r.Hold
			h.TTL = c.shortTTL()
			if err := renewOne(c, d1, h); err != nil {
				c.failf("Renew: %s", describe(err))
			}
			time.Sleep(c.shortTTL() + c.expiryDelay())
			if c.rival(d2).try(1) == nil {
				c.failf(violation+"a renewal for %v ended a hold of %v", h.TTL, a.grant.TTL)
			}
			a.mustHold()
		},
	},
	{
		Name:     "does not revive what was released",
		Sentence: "Renew of a hold that was released is ErrNotHeld, and the name stays free.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			h := a.r.Hold
			a.release()
			c.mustHaveEnded(d1, h)
			b := c.rival(d2).mustAcquire()
			c.mustHaveEnded(d1, h)
			b.mustHold()
		},
	},
	{
		Name:     "does not revive what expired",
		Sentence: "Renew of an expired hold is ErrNotHeld, whether or not the name has been acquired since.",
		each:     allKinds,
		needs:    suite.Attaches,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
			c.sleepUntilExpired(a)
			c.mustHaveEnded(d1, a.r.Hold)
			time.Sleep(a.at.Add(a.r.TTL + c.expiryDelay()).Until()) // A grant may be shorter than what the backend keeps.
			b := c.rival(d2).mustAcquire()
			c.mustHaveEnded(d1, a.r.Hold)
			b.mustHold()
			a.granted = false
		},
	},
	{
		Name:     "only its own hold",
		Sentence: "Renew of an ID that nobody has is ErrNotHeld and prolongs nobody's hold.",
		each:     singleHolderKinds,
		needs:    suite.Attaches,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
			h := a.r.Hold
			h.ID, h.Token, h.TTL = c.newID(), 0, c.longTTL()
			c.mustHaveEnded(d1, h)
			c.mustHaveEnded(d2, h)
			b := c.enter(d2, waits).mustAcquireWithin(a.grant.TTL + c.slack())
			a.granted = false
			b.mustHold()
		},
	},
	{
		Name:     "silence is not an end",
		Sentence: "A Renew that got no response is neither nil nor ErrNotHeld, and the next one may succeed.",
		each:     allKinds,
		needs:    stalls,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(d).mustAcquire()
			resume := c.h.Stall(c.tb)
			ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond)
			errs := d.Renew(ctx, []driver.Hold{a.r.Hold})
			cancel()
			resume()
			if len(errs) != 1 || errs[0] == nil || isNotHeld(errs[0]) {
				c.failf("Renew by a backend that does not respond says %v", errs)
			}
			for end := time.Now().Add(c.slack()); a.renew() != nil; time.Sleep(50 * time.Millisecond) {
				if time.Now().After(end) {
					c.failf("Renew still fails %v after the backend came back", c.slack())
				}
			}
			a.release()
		},
	},
	{
		Name: "answers each hold of a batch",
		Sentence: "Renew returns one error for each hold in order, for any mix of kinds and ended holds, and does " +
			"not modify the slice.",
		check: func(c *run) {
			d := c.driver()
			var hs []driver.Hold
			var live []bool
			for _, k := range c.h.Kinds {
				a := c.enter(d, as(k), named(c.freshName())).mustAcquire()
				over := c.enter(d, as(k), named(c.freshName())).mustAcquire()
				never := over.r.Hold
				never.Name, never.ID, never.Token = a.r.Name, c.newID(), 0
				hs = append(hs, over.r.Hold, a.r.Hold, never)
				live = append(live, false, true, false)
				over.release()
			}
			given := slices.Clone(hs)
			errs := d.Renew(c.ctx, given)
			if len(errs) != len(hs) {
				c.failf("Renew of %d holds returned %d errors", len(hs), len(errs))
			}
			if !slices.Equal(given, hs) {
				c.failf("Renew changed the slice that it was given")
			}
			for i, err := range errs {
				switch {
				case live[i] && err != nil:
					c.failf("%sRenew of a live hold (%s, number %d of the batch): %s", testkit.ViolationIf(isNotHeld(err)), hs[i].Kind, i, describe(err))
				case !live[i] && !isNotHeld(err):
					c.failf("%sRenew of an ended hold (%s, number %d of the batch) should be ErrNotHeld, got: %s", testkit.ViolationIf(err == nil),
						hs[i].Kind, i, describe(err))
				}
			}
			if errs := d.Renew(c.ctx, nil); len(errs) != 0 {
				c.failf("Renew of nothing returned %v", errs)
			}
		},
	},
}
