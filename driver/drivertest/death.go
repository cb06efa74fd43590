package drivertest

import (
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// These rules are for a backend that learns of a process's death by itself. All TTLs are long, so that they play no part.
var deathRules = []Rule{
	{
		Name: "a killed holder's name is free at once",
		Sentence: "A waiter is notified with Changed when the holder's process is killed, " +
			"and is granted without waiting for the TTL.",
		each:  single,
		needs: kills,
		check: func(c *run) {
			a := c.enter(c.driver()).mustGet()
			b := c.enter(c.driver(), waits)
			b.mustNotGet()
			a.killed()
			b.mustGetWhenNotified()
		},
	},
	{
		Name:     "a killed waiter is passed over",
		Sentence: "When the process of a queued waiter is killed, those behind it are granted as if it had never come.",
		each:     single,
		needs:    kills,
		check: func(c *run) {
			a := c.enter(c.driver()).mustGet()
			first, second := c.enter(c.driver(), waits), c.enter(c.driver(), waits)
			first.mustNotGet()
			second.mustNotGet()
			first.killed()
			a.killed()
			second.mustGetWhenNotified()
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
					holders = append(holders, c.enter(c.driver(), permits(1, 2)).mustGet())
				}
				for range 2 {
					w := c.enter(c.driver(), permits(1, 2), waits)
					w.mustNotGet()
					waiters = append(waiters, w)
				}
				for i, w := range waiters {
					holders[order[i]].killed()
					w.mustGetWhenNotified()
				}
			}
		},
	},
	{
		Name: "a detached hold outlives its process",
		Sentence: "After Detach a hold lives by its TTL, also when its process is killed, " +
			"and another process can attach it.",
		each:  everyKind,
		needs: kills | attaches,
		check: func(c *run) {
			d := c.driver()
			a := c.enter(c.driver()).mustGet()
			if dt, ok := a.d.(driver.Detacher); ok {
				if err := dt.Detach(c.ctx, a.r.Hold); err != nil {
					c.failf("Detach: %s", describe(err))
				}
			}
			a.killed()
			c.rival(d).mustNotGet()
			b := c.mustAttach(d, a)
			b.mustHold()
			b.release()
			c.rival(d).mustGet()
		},
	},
}

// killed kills the process of a.
func (a *contender) killed() {
	a.c.h.Kill(a.c.tb, a.d)
	a.granted, a.left = false, true
}

// mustGetWhenNotified tries when it is notified, and only then.
func (a *contender) mustGetWhenNotified() {
	a.c.tb.Helper()
	for end := time.Now().Add(a.c.soon()); ; {
		if !a.await(driver.Changed, time.Until(end)) {
			a.c.failf("%s was not notified that the lock is free", a.what())
		}
		a.resetSignals()
		if a.try(1) == nil {
			return
		}
	}
}
