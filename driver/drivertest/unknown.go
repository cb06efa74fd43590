package drivertest

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var unknownRules = []Rule{
	{
		Name: "a request sent twice is one hold",
		Sentence: "A request that arrives again before the release is the same hold with the same token, " +
			"and one release ends it.",
		each: allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			again := c.newContender(d1)
			again.r = a.r
			p, err := d1.Enter(c.ctx, again.r)
			if err != nil {
				c.failf("Enter again: %s", describe(err))
			}
			g, err := p.Try(c.ctx, 1)
			if err != nil {
				c.failf("the same request again should be granted, got: %s", describe(err))
			}
			if g.Token != a.grant.Token {
				c.failf(violation+"the same request got token %d, then %d", a.grant.Token, g.Token)
			}
			if now := driver.Now(); g.Sent == 0 || g.Sent > now {
				c.failf("Grant.Sent is %d, but the response came at %d", g.Sent, now)
			}
			if i, ok := d2.(driver.Inspector); ok {
				if n := len(c.inspect(i, c.name).Holds); n != 1 {
					c.failf("%d holds are shown for one request", n)
				}
			}
			a.release()
			c.rival(d2).mustAcquire()
			c.mustNotRelease(d1, a.r.Hold)
		},
	},
	{
		Name:     "leave undoes an unheard grant",
		Sentence: "Leave ends the hold that a Try acquired whose response was lost.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, wait := range []bool{false, true} {
				a := c.enter(d1, func(r *driver.Request) { r.Wait = wait })
				if _, err := a.place.Try(c.ctx, 3); err != nil {
					c.failf("Try for a free name: %s", describe(err))
				}
				a.leave()
				c.rival(d2).mustAcquire().release()
				c.mustHaveEnded(d1, a.r.Hold)
			}
		},
	},
	{
		Name:     "release undoes exactly that hold or nothing",
		Sentence: "Release by the ID of a request that acquired nothing is ErrNotHeld and affects no other hold.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.rival(d2, waits)
			b.mustBeRefused()
			c.mustNotRelease(d2, b.r.Hold)
			a.mustHold()
			c.rival(d2).mustBeRefused()
			b.leave()
		},
	},
	{
		Name: "nothing is granted after leaving",
		Sentence: "Once Leave has returned nil, nothing of the request can arrive any more: " +
			"Try of that place is never granted.",
		each: allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, waits)
			a.leave()
			b := c.rival(d2).mustAcquire()
			late := c.enter(d1, waits)
			late.mustBeRefused()
			late.leave()
			b.release()
			for _, p := range []driver.Place{a.place, late.place} {
				if _, err := p.Try(c.ctx, 1); err == nil {
					c.failf(violation + "Try was granted after Leave")
				}
			}
			c.rival(d2).mustAcquire()
		},
	},
	{
		Name:     "leave may be repeated",
		Sentence: "Leave of a waiter that has left, or never tried, is harmless.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, waits)
			a.leave()
			a.leave()
			b := c.rival(d2).mustAcquire()
			a = c.enter(d1, waits)
			a.mustBeRefused()
			a.leave()
			a.leave()
			b.mustHold()
			b.release()
			c.rival(d2).mustAcquire()
		},
	},
	{
		Name: "a cancelled request leaves nothing",
		Sentence: "Whatever the outcome of a Try that ended with ctx, after Leave nothing of it is in the backend " +
			"and nothing arrives later.",
		each: allKinds,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for i := range 20 {
				ctx, cancel := context.WithTimeout(c.ctx, time.Duration(i)*100*time.Microsecond)
				if i%4 == 0 {
					cancel()
				}
				a := c.enter(d1, waits)
				a.place.Try(ctx, 1)
				cancel()
				a.leave()
				c.rival(d2).mustAcquire().release()
			}
			c.pause()
			c.rival(d2).mustAcquire()
		},
	},
	{
		Name: "an unanswered request is undone",
		Sentence: "A request that an unresponsive backend received has an unknown outcome, and Leave undoes it once " +
			"the backend responds again.",
		each:  allKinds,
		needs: stalls,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.enter(d1, named(c.freshName())).mustAcquire().release() // so that there is a connection
			a := c.enter(d1)
			resume := c.h.Stall(c.tb)
			ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond)
			_, err := a.place.Try(ctx, 1)
			cancel()
			resume()
			if err == nil {
				c.failf("Try was granted by a backend that does not respond")
			}
			for _, certain := range []error{driver.ErrHeld, driver.ErrDone, driver.ErrMismatch, driver.ErrInvalid,
				errors.ErrUnsupported} {
				if errors.Is(err, certain) {
					c.failf("the request may have arrived, but Try says %q", certain)
				}
			}
			if errors.Is(err, driver.ErrNotDone) { // the driver says that it was never sent
				c.pause()
				c.rival(d2).mustAcquire().release()
			}
			for end := time.Now().Add(c.slack()); a.place.Leave(c.ctx) != nil; time.Sleep(50 * time.Millisecond) {
				if time.Now().After(end) {
					c.failf("Leave still fails %v after the backend came back", c.slack())
				}
			}
			a.left = true
			b := c.rival(d2).mustAcquire()
			c.pause()
			b.mustHold()
			b.release()
			c.rival(d2).mustAcquire()
		},
	},
	{
		Name: "who is in line keeps the place",
		Sentence: "A queued waiter whose Try had no response may Try again and keeps its position; " +
			"its hold ends for good with Release and Leave.",
		each:  queuedKinds,
		needs: stalls,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b, late := c.enter(d2, waits), c.enter(d1, waits)
			b.mustBeRefused()
			late.mustBeRefused()
			resume := c.h.Stall(c.tb)
			ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond)
			_, err := b.place.Try(ctx, 1)
			cancel()
			resume()
			if err == nil {
				c.failf(violation + "Try was granted although another holds the name")
			}
			c.mustEventually("Release", func() error { return d1.Release(c.ctx, a.r.Hold, driver.End{}) })
			a.granted, a.left = false, true
			if late.try(1) == nil {
				c.failf("a later waiter was granted before one whose Try had no response")
			}
			c.mustEventually("Try again", func() error { return b.try(1) })
			c.mustEventually("Release", func() error { return d2.Release(c.ctx, b.r.Hold, driver.End{}) })
			c.mustEventually("Leave", func() error { return b.place.Leave(c.ctx) })
			b.granted, b.left = false, true
			c.mustEventually("Try of the next waiter", func() error { return late.try(1) })
			c.pause()
			late.mustHold()
		},
	},
	{
		Name:     "who may not is told so",
		Sentence: "A backend that refuses our password, privileges or certificate is ErrDenied, at once.",
		needs:    denies,
		check: func(c *run) {
			a := c.newContender(c.h.Denied(c.tb))
			defer a.d.Close()
			p, err := a.d.Enter(c.ctx, a.r)
			if err == nil {
				_, err = p.Try(c.ctx, 1)
			}
			if !errors.Is(err, driver.ErrDenied) {
				c.failf("should be ErrDenied, got: %s", describe(err))
			}
		},
	},
}

// mustEventually retries a call that may fail while a backend recovers.
func (c *run) mustEventually(what string, f func() error) {
	c.tb.Helper()
	err := f()
	for end := time.Now().Add(c.slack() + c.grace()); err != nil; err = f() {
		if time.Now().After(end) {
			c.failf("%s still fails after %v: %s", what, c.slack()+c.grace(), describe(err))
		}
		time.Sleep(20 * time.Millisecond)
	}
}
