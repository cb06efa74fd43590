package drivertest

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var cancellationRules = []Rule{
	{
		Name:     "an ended context ends the call",
		Sentence: "A call whose ctx has ended returns at once and leaves nothing behind.",
		each:     singleHolderKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			ended, cancel := context.WithCancel(c.ctx)
			cancel()
			a := c.enter(d1).mustAcquire()
			for _, wait := range []bool{false, true} {
				b := c.request(d2, func(r *driver.Request) { r.Wait = wait })
				c.promptly("Enter and Try", func() {
					if p, err := d2.Enter(ended, b.r); err == nil {
						b.place = p
						if _, err := p.Try(ended, 1); err == nil {
							c.errorf(violation + "Try was granted although the name is taken")
						}
					}
				})
				if b.place != nil {
					b.leave()
				}
			}
			c.promptly("Renew, Release and Leave", func() {
				d1.Renew(ended, []driver.Hold{a.r.Hold})
				b := c.enter(d2, waits)
				b.mustBeRefused()
				b.place.Leave(ended)
				b.leave()
			})
			a.release()
			c.enter(d2).mustAcquire()
		},
	},
	{
		Name:     "a hold outlives the contexts of its calls",
		Sentence: "ctx bounds the call and never a hold or a place.",
		each:     allKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			holder := c.rival(d2).mustAcquire()
			a := c.request(d1, waits)
			ctx, cancel := context.WithCancel(c.ctx)
			p, err := d1.Enter(ctx, a.r)
			if err != nil {
				c.failf("Enter: %s", describe(err))
			}
			a.place = p
			if _, err := p.Try(ctx, 1); !errors.Is(err, driver.ErrHeld) {
				c.failf("%sTry for a taken name: %s", testkit.ViolationIf(err == nil), describe(err))
			}
			cancel()
			c.pause()
			a.resetSignals()
			holder.release()
			if c.h.capabilities()&notifies != 0 {
				a.mustBeNotified(driver.Changed)
			}
			ctx, cancel = context.WithTimeout(c.ctx, 10*time.Second+c.slack())
			g, err := p.Try(ctx, 1)
			cancel()
			if err != nil {
				c.failf("Try for a free name: %s", describe(err))
			}
			a.recordGrant(g)
			ctx, cancel = context.WithCancel(c.ctx)
			d1.Renew(ctx, []driver.Hold{a.r.Hold})
			cancel()
			c.pause()
			c.rival(d2).mustBeRefused()
			a.mustHold()
		},
	},
	{
		Name:     "a cancelled waiter leaves nothing",
		Sentence: "A waiter that is cancelled at any moment is neither queued nor a holder after Leave.",
		each:     singleHolderKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			for i := range 20 {
				a := c.enter(d1).mustAcquire()
				b := c.enter(d2, waits)
				b.mustBeRefused()
				ctx, cancel := context.WithTimeout(c.ctx, time.Duration(i)*100*time.Microsecond)
				a.release()
				b.place.Try(ctx, 1)
				cancel()
				b.leave()
				c.enter(d1).mustAcquire().release()
			}
			if i, ok := d1.(driver.Inspector); ok {
				c.mustBeFree(i, c.name)
			}
		},
	},
	{
		Name:     "a silent store does not stop a context",
		Sentence: "A call returns promptly when ctx ends, whatever the backend does.",
		needs:    stalls,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(d).mustAcquire()
			b := c.enter(d, waits)
			b.mustBeRefused()
			fresh := c.enter(d, named(c.freshName()))
			resume := c.h.Stall(c.tb)
			defer resume()
			for what, call := range map[string]func(context.Context){
				"Try":     func(ctx context.Context) { fresh.place.Try(ctx, 1) },
				"Leave":   func(ctx context.Context) { b.place.Leave(ctx) },
				"Renew":   func(ctx context.Context) { d.Renew(ctx, []driver.Hold{a.r.Hold}) },
				"Release": func(ctx context.Context) { d.Release(ctx, a.r.Hold, driver.End{}) },
			} {
				c.promptly(what, func() {
					ctx, cancel := context.WithTimeout(c.ctx, 50*time.Millisecond)
					defer cancel()
					call(ctx)
				})
			}
			a.granted, a.left = false, true // the outcome is unknown
		},
	},
	{
		Name:     "a request is given up after its TTL",
		Sentence: "Even when ctx has no end, a request times out after Hold.TTL.",
		needs:    stalls,
		slow:     true,
		check: func(c *run) {
			a := c.enter(c.driver(), withTTL(c.shortTTL()))
			resume := c.h.Stall(c.tb)
			defer resume()
			c.within(c.shortTTL()+c.slack(), "Try", func() {
				if _, err := a.place.Try(context.Background(), 1); err == nil {
					c.errorf("Try was granted by a backend that does not respond")
				}
			})
		},
	},
}

// promptly fails the case unless f returns at once.
func (c *run) promptly(what string, f func()) {
	c.tb.Helper()
	c.within(200*time.Millisecond+c.slack(), what, f)
}

// within fails the case unless f returns in time. It does not wait for f any longer.
func (c *run) within(limit time.Duration, what string, f func()) {
	c.tb.Helper()
	start := time.Now()
	f()
	if took := time.Since(start); took > limit {
		c.failf("%s took %v, more than %v", what, took, limit)
	}
}
