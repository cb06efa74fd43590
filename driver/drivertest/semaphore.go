package drivertest

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var sema = []driver.Kind{driver.Permits}

var semaphoreRules = []Rule{
	{
		Name:     "never more than the limit",
		Sentence: "At most Limit permits are held, whichever processes request them.",
		with:     sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			for i := range 3 {
				c.enter([]driver.Driver{d1, d2}[i%2], permits(1, 3)).mustAcquire()
			}
			c.enter(d1, permits(1, 3)).mustBeRefused()
			c.enter(d2, permits(1, 3), waits).mustBeRefused()
		},
	},
	{
		Name:     "grabbers never exceed the limit",
		Sentence: "However many contenders of several processes try at once, the permits held never exceed the limit.",
		with:     sema,
		check: func(c *run) {
			const limit = 5
			drivers := []driver.Driver{c.driver(), c.driver(), c.driver()}
			var inside atomic.Int32
			var wg sync.WaitGroup
			for i := range 9 {
				wg.Go(func() {
					for range 4 {
						if !c.contend(drivers[i%3], &inside, limit, permits(1+i%3, limit)) {
							return
						}
					}
				})
			}
			wg.Wait()
		},
	},
	{
		Name:     "all or none",
		Sentence: "A request gets all the permits that it asked for, or none.",
		with:     sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.enter(d1, permits(3, 5)).mustAcquire()
			c.enter(d2, permits(3, 5)).mustBeRefused()
			c.enter(d2, permits(2, 5)).mustAcquire()
			c.enter(d1, permits(1, 5)).mustBeRefused()
		},
	},
	{
		Name:     "a release returns all",
		Sentence: "Release returns all permits of its hold, and no others.",
		with:     sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			a, b := c.enter(d1, permits(3, 5)).mustAcquire(), c.enter(d2, permits(2, 5)).mustAcquire()
			a.release()
			c.enter(d2, permits(4, 5)).mustBeRefused()
			c.enter(d2, permits(3, 5)).mustAcquire()
			b.mustHold()
			b.release()
			c.enter(d1, permits(3, 5)).mustBeRefused()
			c.enter(d1, permits(2, 5)).mustAcquire()
		},
	},
	{
		Name:     "dead permits come back",
		Sentence: "All permits of an expired hold can be acquired again, while other holds continue.",
		with:     sema,
		slow:     true,
		check: func(c *run) {
			d := c.driver()
			live := c.enter(d, permits(1, 4)).mustAcquire()
			dead := c.enter(c.driver(), permits(3, 4), withTTL(c.shortTTL())).mustAcquire()
			dead.crash()
			c.enter(d, permits(3, 4), waits).mustAcquireWithin(dead.grant.TTL + c.slack())
			live.mustHold()
			c.enter(d, permits(1, 4)).mustBeRefused()
		},
	},
	{
		Name:     "a waiter is told when there is enough",
		Sentence: "A waiter for several permits is granted once that many are free.",
		with:     sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			var ones []*contender
			for range 4 {
				ones = append(ones, c.enter(d1, permits(1, 4)).mustAcquire())
			}
			w := c.enter(d2, permits(3, 4), waits)
			w.mustBeRefused()
			ones[0].release()
			w.mustBeRefused()
			ones[1].release()
			w.resetSignals() // before the request: a server that lags reports this release only after its response
			w.mustBeRefused()
			ones[2].release()
			if c.h.capabilities()&notifies != 0 {
				w.mustBeNotified(driver.Changed)
			}
			w.mustAcquireWithin(c.slack() + c.grace())
		},
	},
	{
		Name: "the store's limit counts",
		Sentence: "A request with another limit than that of the semaphore in use is admitted by the backend's " +
			"limit, which Grant.Limit reports.",
		with: sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, permits(1, 3)).mustAcquire()
			for _, limit := range []int{1, 2, 7} {
				b := c.enter(d2, permits(1, limit)).mustAcquire()
				if b.grant.Limit != 3 {
					c.failf("asked for one of %d permits of a semaphore of 3: Grant.Limit is %d", limit, b.grant.Limit)
				}
				b.release()
			}
			c.enter(d2, permits(2, 2)).mustAcquire()
			c.enter(d2, permits(1, 7)).mustBeRefused()
			a.mustHold()
		},
	},
	{
		Name: "more than the limit is a mismatch",
		Sentence: "A request for more permits than the backend's limit is a *MismatchError that shows the limit " +
			"and the requested permits, and changes nothing.",
		with: sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, permits(1, 3)).mustAcquire()
			for _, wait := range []bool{false, true} {
				b := c.enter(d2, permits(4, 5), func(r *driver.Request) { r.Wait = wait })
				b.mustNeverFit(3)
				b.leave()
			}
			c.enter(d2, permits(2, 3)).mustAcquire()
			a.mustHold()
		},
	},
	{
		Name:     "a larger limit lets waiters in",
		Sentence: "After Resize to a higher limit, waiters are granted, and the new limit applies to every client.",
		with:     sema,
		needs:    suite.Resizes,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, permits(2, 2)).mustAcquire()
			w := c.enter(d2, permits(2, 2), waits)
			w.mustBeRefused()
			w.resetSignals()
			c.resize(d1, 4)
			if c.h.capabilities()&notifies != 0 {
				w.mustBeNotified(driver.Changed)
			}
			w.mustAcquireWithin(c.slack())
			if w.grant.Limit != 4 {
				c.failf("after Resize to 4, Grant.Limit is %d", w.grant.Limit)
			}
			c.enter(d1, permits(1, 2)).mustBeRefused()
			a.mustHold()
		},
	},
	{
		Name: "a smaller limit takes nothing away",
		Sentence: "After Resize to a lower limit holders keep their permits, and nobody is granted until enough are " +
			"released.",
		with:  sema,
		needs: suite.Resizes,
		check: func(c *run) {
			d1, d2 := c.pair()
			a, b := c.enter(d1, permits(2, 5)).mustAcquire(), c.enter(d2, permits(2, 5)).mustAcquire()
			w := c.enter(d1, permits(4, 5), waits)
			w.mustBeRefused()
			c.resize(d2, 2)
			w.mustNeverFit(2)
			w.leave()
			a.mustHold()
			b.mustHold()
			c.enter(d1, permits(1, 5)).mustBeRefused()
			a.release()
			c.enter(d1, permits(1, 5)).mustBeRefused()
			b.release()
			c.enter(d1, permits(2, 2)).mustAcquire()
			c.enter(d2, permits(1, 2)).mustBeRefused()
		},
	},
	{
		Name:     "only a semaphore in use has a limit to change",
		Sentence: "Resize of a free name is ErrNotHeld, of another kind ErrMismatch, and changes nothing.",
		with:     sema,
		needs:    suite.Resizes,
		check: func(c *run) {
			d := c.driver()
			r := d.(driver.Resizer)
			if err := r.Resize(c.ctx, c.name, 4); !errors.Is(err, driver.ErrNotHeld) {
				c.failf("Resize of a free name should be ErrNotHeld, got: %s", describe(err))
			}
			c.enter(d, permits(1, 2)).mustAcquire().release()
			if err := r.Resize(c.ctx, c.name, 4); !errors.Is(err, driver.ErrNotHeld) {
				c.failf("Resize of a name that got free should be ErrNotHeld, got: %s", describe(err))
			}
			for _, k := range c.h.Kinds {
				if k == driver.Permits {
					continue
				}
				a := c.enter(d, as(k), named(c.name+k.String())).mustAcquire()
				if err := r.Resize(c.ctx, a.r.Name, 4); !errors.Is(err, driver.ErrMismatch) {
					c.failf("Resize of a name in use as %s should be ErrMismatch, got: %s", k, describe(err))
				}
				a.mustHold()
			}
		},
	},
	{
		Name:     "tokens of one permit rise",
		Sentence: "The tokens of a semaphore of one permit rise: its holds conflict.",
		with:     sema,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquireSpan(wideSpan)
			for i := range 5 {
				last := a.lastReserved()
				a.releaseWith(driver.End{Last: last})
				a = c.enter([]driver.Driver{d1, d2}[i%2]).mustAcquireSpan(1)
				c.mustRise(last, a)
			}
		},
	},
}

// mustNeverFit fails the case unless the request is refused for exceeding the semaphore's limit.
func (a *contender) mustNeverFit(limit int) {
	a.c.tb.Helper()
	err := a.try(1)
	var m *driver.MismatchError
	if !errors.As(err, &m) || !errors.Is(err, driver.ErrMismatch) {
		a.c.failf("%s%d permits of a semaphore of %d should be a *MismatchError, got: %s", testkit.ViolationIf(err == nil), a.r.Permits, limit, describe(err))
	}
	if m.HaveLimit != limit {
		a.c.failf("the MismatchError says that the limit is %d, want %d", m.HaveLimit, limit)
	}
	if m.WantPermits != a.r.Permits {
		a.c.failf("the MismatchError %q has WantPermits %d, want %d", m, m.WantPermits, a.r.Permits)
	}
}

func (c *run) resize(d driver.Driver, limit int) {
	c.tb.Helper()
	if err := d.(driver.Resizer).Resize(c.ctx, c.name, limit); err != nil {
		c.failf("Resize to %d: %s", limit, describe(err))
	}
}
