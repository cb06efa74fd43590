package clienttest

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

var optionCases = []Case{
	{
		Name:     "time to stop",
		Sentence: "A lost lease ends at least its Margin before another client can acquire.",
		variants: exclusive,
		check: func(c *run) {
			margin := c.shortTTL() / 2
			a, b := c.node(pawl.Options{TTL: c.shortTTL(), Margin: margin, NoKeepalive: true}), c.node(pawl.Options{})
			end := c.acquire(c.lock(a, c.name), 0).Deadline()
			next := c.acquire(c.lock(b, c.name), 2*c.shortTTL())
			if had := time.Since(end); had < margin*9/10 {
				c.failf("VIOLATION: the next one got in %v after the end, want %v", had, margin)
			}
			c.release(next)
		},
	},
	{
		Name:     "a minimum",
		Sentence: "With MinHold the lock stays held after Unlock until that time has passed.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{MinHold: time.Second}), c.node(pawl.Options{})
			begin := time.Now()
			c.release(c.acquire(c.lock(a, c.name), 0))
			next := c.acquire(c.lock(b, c.name), time.Second)
			if kept := time.Since(begin); kept < time.Second {
				c.failf("VIOLATION: it was kept for %v", kept)
			}
			c.release(next)
		},
	},
	{
		Name: "no wait for the release",
		Sentence: "With AsyncUnlock, Unlock returns while the lock is still held. The same client can lock again at once, " +
			"and after Close so can another.",
		variants: []variant{mutex, fair, write, reader, permit},
		check: func(c *run) {
			a, b := c.node(pawl.Options{AsyncUnlock: true}), c.node(pawl.Options{})
			first := c.acquire(c.lock(a, c.name), 0)
			a.stall()
			c.release(first)
			c.within(0, "the release is in flight", func() bool { return a.blockedRequests() > 0 })
			c.mustBeHeld(c.conflicting(b))
			a.heal()

			c.mustAcquireAtOnce("the same client", c.lock(a, c.name))
			a.Close()
			c.mustAcquireAtOnce("another client after Close", c.conflicting(b))
		},
	},
	{
		Name:     "no minimum after a rollback",
		Sentence: "MinHold does not apply to a lock that All or Schedule.Try acquired and then had to release unused.",
		with:     []driver.Kind{driver.Exclusive},
		check: func(c *run) {
			a, b := c.node(pawl.Options{MinHold: time.Hour}), c.node(pawl.Options{})
			first, second := c.name+"-a", c.name+"-b"
			busy := c.acquire(b.Mutex(second), 0)
			_, err := pawl.All(a.Mutex(first), a.Mutex(second)).TryLock(c.ctx)
			c.mustBe("All of two, one of them held", err, pawl.ErrHeld)
			c.release(c.acquire(b.Mutex(first), 0))

			tick := time.Now()
			_, err = a.Schedule(second, time.Hour).Try(c.ctx, tick)
			c.mustBe("Try while the job's mutex is held", err, pawl.ErrHeld)
			c.release(busy)
			c.within(0, "another client gets the tick that was not run", func() bool {
				turn, err := b.Schedule(second, time.Hour).Try(c.ctx, tick)
				if err == nil {
					turn.End(false)
				}
				return err == nil
			})
		},
	},
	{
		Name:     "no minimum for a failed Once",
		Sentence: "With MinHold, a Once whose function failed is not recorded as done.",
		with:     recordsOnce,
		check: func(c *run) {
			a := c.node(pawl.Options{MinHold: time.Hour})
			declined := errors.New("declined")
			_, err := pawl.Once(c.ctx, a.Client, c.name, c.longTTL(), func(context.Context) (int, error) {
				return 0, declined
			})
			c.mustBe("a run that failed", err, declined)
			v, err := pawl.Once(c.ctx, a.Client, c.name, c.longTTL(),
				func(context.Context) (int, error) { return 7, nil })
			if v != 7 || err != nil {
				c.failf("the call after a failed one: got %d, %v", v, err)
			}
		},
	},
}

// mustAcquireAtOnce locks and unlocks l, which no TryLock may find held.
func (c *run) mustAcquireAtOnce(who string, l pawl.Locker) {
	c.within(0, who+" gets a response", func() bool {
		err := l.TryDo(c.ctx, func(context.Context) error { return nil })
		if err != nil && !slow(err) {
			c.failf("%s: %v", who, err)
		}
		return err == nil
	})
}

var limitCases = []Case{
	{
		Name: "two at once",
		Sentence: "If clients configure another limit than the backend's, the backend's applies to all, and that is " +
			"reported once.",
		with:  []driver.Kind{driver.Permits},
		needs: suite.Resizes,
		check: func(c *run) {
			old, new := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(old.Semaphore(c.name, 2), 0)
			for range 2 {
				c.release(c.acquire(new.Semaphore(c.name, 4), 0))
			}
			l2 := c.acquire(new.Semaphore(c.name, 4), 0)
			c.mustBeHeld(new.Semaphore(c.name, 4))
			c.within(0, "it is told", func() bool { return len(new.eventsOf(pawl.OtherLimit)) > 0 })
			if es := new.eventsOf(pawl.OtherLimit); len(es) != 1 || len(old.eventsOf(pawl.OtherLimit)) > 0 {
				c.failf("told %d times to who names another limit, %d times to who names the one that counts", len(es),
					len(old.eventsOf(pawl.OtherLimit)))
			} else {
				c.mustBe("the event", es[0].Err, pawl.ErrLimit)
			}
			c.release(l)
			c.release(l2)
		},
	},
	{
		Name:     "changed on purpose",
		Sentence: "Resize to a higher limit admits waiters at once. Resize to a lower one revokes no permit.",
		with:     []driver.Kind{driver.Permits},
		needs:    suite.Resizes,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			c.mustBe("Resize of what nobody uses", a.Semaphore(c.name, 2).Resize(c.ctx), pawl.ErrNotHeld)
			l := c.acquire(a.Semaphore(c.name, 1), 0)
			got := c.enqueueLock(b, b.Semaphore(c.name, 1))
			if err := a.Semaphore(c.name, 2).Resize(c.ctx); err != nil {
				c.failf("Resize to more: %v", err)
			}
			c.within(0, "the waiter gets in", func() bool { return len(got) > 0 })
			l2 := <-got
			if err := a.Semaphore(c.name, 1).Resize(c.ctx); err != nil {
				c.failf("Resize to fewer: %v", err)
			}
			if l.Err() != nil || l2.Err() != nil {
				c.failf("a holder has lost its permit: %v, %v", l.Err(), l2.Err())
			}
			c.release(l)
			c.mustBeHeld(a.Semaphore(c.name, 1))
			c.release(l2)
			c.release(c.acquire(a.Semaphore(c.name, 1), 0))
		},
	},
}
