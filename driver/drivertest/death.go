package drivertest

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// These rules are for a backend that detects the death of a process. All TTLs are long, so that expiry plays no part.
var deathRules = []Rule{
	{
		Name: "a killed holder's name is free at once",
		Sentence: "A waiter is notified with Changed when the holder's process is killed, " +
			"and is granted without waiting for the TTL.",
		each:  singleHolderKinds,
		needs: kills,
		check: func(c *run) {
			a := c.enter(c.driver()).mustAcquire()
			b := c.enter(c.driver(), waits)
			b.mustBeRefused()
			a.kill()
			b.mustAcquireWhenNotified()
		},
	},
	{
		Name:     "a killed waiter is passed over",
		Sentence: "When the process of a queued waiter is killed, those behind it are granted as if it had never come.",
		each:     singleHolderKinds,
		needs:    kills,
		check: func(c *run) {
			a := c.enter(c.driver()).mustAcquire()
			first, second := c.enter(c.driver(), waits), c.enter(c.driver(), waits)
			first.mustBeRefused()
			second.mustBeRefused()
			first.kill()
			a.kill()
			second.mustAcquireWhenNotified()
		},
	},
	{
		Name: "every waiter for permits is told",
		Sentence: "Each of several waiters for permits is notified when a holder's process is killed, " +
			"whichever holder that is and however many are before it.",
		with:  sema,
		needs: kills,
		check: func(c *run) {
			for _, order := range [][]int{{0, 1}, {1, 0}} {
				c.name = c.freshName()
				var holders, waiters []*contender
				for range 2 {
					holders = append(holders, c.enter(c.driver(), permits(1, 2)).mustAcquire())
				}
				for range 2 {
					w := c.enter(c.driver(), permits(1, 2), waits)
					w.mustBeRefused()
					waiters = append(waiters, w)
				}
				for i, w := range waiters {
					holders[order[i]].kill()
					w.mustAcquireWhenNotified()
				}
			}
		},
	},
	{
		Name: "a detached hold outlives its process",
		Sentence: "After Detach a hold lives by its TTL, also when its process is killed, " +
			"and another process can attach it.",
		each:  allKinds,
		needs: kills | suite.Attaches,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(c.driver()).mustAcquire()
			if dt, ok := a.d.(driver.Detacher); ok {
				if err := dt.Detach(c.ctx, a.r.Hold); err != nil {
					c.failf("Detach: %s", describe(err))
				}
			}
			a.kill()
			c.rival(d).mustBeRefused()
			b := c.mustAttach(d, a)
			b.mustHold()
			b.release()
			c.rival(d).mustAcquire()
		},
	},
}

// kill kills the process of a.
func (a *contender) kill() {
	a.c.h.Kill(a.c.tb, a.d)
	a.granted, a.left = false, true
}

// mustAcquireWhenNotified tries only when it is notified.
func (a *contender) mustAcquireWhenNotified() {
	a.c.tb.Helper()
	for end := time.Now().Add(a.c.slack()); ; {
		if !a.await(driver.Changed, time.Until(end)) {
			a.c.failf("%s was not notified that the lock is free", a.what())
		}
		a.resetSignals()
		if a.try(1) == nil {
			return
		}
	}
}
