package drivertest

import (
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

var waitingRules = []Rule{
	{
		Name:     "a release is told",
		Sentence: "A waiter is notified with Changed when the name gets free, and then is granted.",
		each:     singleHolderKinds,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.enter(d2, waits)
			b.mustBeRefused()
			c.pause()
			b.resetSignals()
			a.release()
			b.mustBeNotified(driver.Changed)
			b.mustAcquire()
		},
	},
	{
		Name:     "a poller is told when to look",
		Sentence: "If the backend cannot notify, HeldError.Again makes a waiter retry within the Slack.",
		each:     singleHolderKinds,
		needs:    polls,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			held := c.enter(d2, waits).mustBeRefused()
			if held.Again <= 0 || held.Again > c.slack() {
				c.failf("HeldError.Again is %v, more than 0 and at most %v would be right", held.Again, c.slack())
			}
			a.release()
		},
	},
	{
		Name:     "no change falls between the look and the wait",
		Sentence: "A driver subscribes before it reads: a release just after the refusal is reported too.",
		each:     singleHolderKinds,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for i := range 30 {
				a := c.enter(d1).mustAcquire()
				b := c.enter(d2, waits)
				var wg sync.WaitGroup
				var err error
				if i%2 == 0 { // at the same time, or right after
					wg.Go(func() { err = d1.Release(c.ctx, a.r.Hold, driver.End{}) })
				}
				refused := b.try(1)
				if i%2 == 1 {
					err = d1.Release(c.ctx, a.r.Hold, driver.End{})
				}
				wg.Wait()
				a.granted, a.left = false, true
				if err != nil {
					c.failf("Release by the holder: %s", describe(err))
				}
				if refused != nil {
					b.mustBeNotified(driver.Changed)
					b.mustAcquire()
				}
				b.release()
			}
		},
	},
	{
		Name:     "every change is told",
		Sentence: "A waiter that was overtaken by a new request is notified again when that one releases.",
		each:     singleHolderKinds,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.enter(d2, waits)
			for range 3 {
				b.mustBeRefused()
				c.pause()
				b.resetSignals()
				a.release()
				b.mustBeNotified(driver.Changed)
				newcomer := c.enter(d1)
				if newcomer.try(1) != nil {
					break // This kind does not allow overtaking.
				}
				a = newcomer
			}
			if a.granted {
				b.mustBeRefused()
				b.resetSignals()
				a.release()
				b.mustBeNotified(driver.Changed)
			}
			b.mustAcquireWithin(c.slack())
		},
	},
	{
		Name:     "a dead holder's name is taken",
		Sentence: "A waiter gets the name of a holder that died, within its TTL and the Slack.",
		each:     singleHolderKinds,
		slow:     true,
		check: func(c *run) {
			d := c.driver()
			a := c.deadHolder()
			b := c.enter(d, waits).mustAcquireWithin(a.grant.TTL + c.slack())
			b.mustHold()
		},
	},
	{
		Name: "one try gets a long-dead holder's name",
		Sentence: "A process that has never read the name gets it with one Try, without Wait, " +
			"once its holder has been dead for long enough.",
		with: []driver.Kind{driver.Exclusive},
		slow: true,
		check: func(c *run) {
			const clockAllowance = 10 * time.Second // for a backend that allows for skew between its servers
			a := c.deadHolder()
			c.sleepUntilExpired(a)
			for end := time.Now().Add(c.slack() + clockAllowance); ; time.Sleep(time.Second) {
				last := time.Now().After(end)
				b := c.enter(c.driver())
				err := b.try(1)
				if err == nil {
					return
				}
				if last {
					c.failf("a new process was refused long after the holder's TTL: %s", describe(err))
				}
				b.crash()
			}
		},
	},
	{
		Name: "a long wait does not wear out",
		Sentence: "A waiter that retries when HeldError.Again says so may wait for longer than its TTL, " +
			"and is notified, is granted and holds as any other.",
		each: singleHolderKinds,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1).mustAcquire()
				b := c.enter(d2, withTTL(c.shortTTL()), waits)
				defer c.releaseIfHeld(a)
				defer b.leaveOrRelease()
				if !b.keepsRetrying(5 * c.shortTTL() / 2) {
					return false
				}
				b.resetSignals()
				polled := driver.Now()
				a.release()
				notified := c.h.Polls || b.await(driver.Changed, c.slack())
				if driver.Now().Sub(polled) >= c.shortTTL() {
					return false
				}
				if !notified {
					c.failf("a waiter that waited for longer than its TTL was not notified of the release")
				}
				b.mustAcquireWithin(c.slack() + c.grace())
				err := c.enter(d1).try(1)
				if !b.valid() {
					return false
				}
				if err == nil {
					c.failf(violation + "the hold of a waiter that had waited for longer than its TTL did not last")
				}
				return true
			})
		},
	},
	{
		Name:     "who does not wait is not in line",
		Sentence: "A request without Wait never queues, subscribes or disturbs others.",
		each:     singleHolderKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, waits).mustAcquire()
			b := c.enter(d2)
			b.mustBeRefused()
			c.pause()
			if i, ok := d1.(driver.Inspector); ok {
				if n := c.inspect(i, c.name).Waiters; n > 0 {
					c.failf("%d waiters are shown, but nobody waits", n)
				}
			}
			if n := a.count(driver.Wanted); n > 0 {
				c.failf("the holder was notified with Wanted by somebody who does not wait")
			}
			a.release()
			c.enter(d1).mustAcquire().release()
			c.pause()
			if n := b.count(driver.Changed); n > 0 {
				c.failf("a request that does not wait was notified with Changed %d times", n)
			}
			c.enter(d2).mustAcquire()
		},
	},
	{
		Name:     "who left is not in line",
		Sentence: "Leave removes the place from the queue: it blocks nobody and is not shown.",
		each:     singleHolderKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.enter(d2, waits)
			b.mustBeRefused()
			b.leave()
			if i, ok := d1.(driver.Inspector); ok {
				if n := c.inspect(i, c.name).Waiters; n > 0 {
					c.failf("%d waiters are shown after the only one left", n)
				}
			}
			a.release()
			c.enter(d1).mustAcquire()
		},
	},
	{
		Name:     "who leaves passes the turn on",
		Sentence: "A waiter that was notified and leaves instead does not delay the next.",
		each:     singleHolderKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			d3 := c.driver()
			a := c.enter(d1).mustAcquire()
			b, next := c.enter(d2, waits), c.enter(d3, waits)
			b.mustBeRefused()
			next.mustBeRefused()
			a.release()
			if c.h.capabilities()&notifies != 0 {
				b.mustBeNotified(driver.Changed)
			}
			b.leave()
			next.mustBeWoken()
			next.mustAcquireWithin(c.slack() + c.grace())
		},
	},
	{
		Name:     "the end of a kept name is told",
		Sentence: "After Release with End.Keep, a waiter is woken by the end of that time, even if those ahead leave.",
		each:     []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Leader, driver.Permits},
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			a := c.enter(c.driver()).mustAcquire()
			waiters := c.queue(2)
			a.releaseWith(driver.End{Keep: c.shortTTL()})
			waiters[0].leave()
			waiters[1].mustAcquireOnNotice(c.shortTTL())
		},
	},
	{
		Name:     "the end of a kept name is told to all that fit",
		Sentence: "After Release with End.Keep, all waiters that then fit together are woken by the end of that time.",
		each:     []driver.Kind{driver.Read, driver.Permits},
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			all, part := as(driver.Write), as(driver.Read)
			if c.kind == driver.Permits {
				all, part = permits(2, 2), permits(1, 2)
			}
			a := c.enter(c.driver(), all).mustAcquire()
			waiters := c.queue(2, part)
			a.releaseWith(driver.End{Keep: c.shortTTL()})
			for _, w := range waiters {
				w.mustAcquireOnNotice(c.shortTTL())
			}
		},
	},
	{
		Name:     "silence after leaving",
		Sentence: "Notify is not called after Leave has returned.",
		each:     singleHolderKinds,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.enter(d2, waits)
			b.mustBeRefused()
			b.leave()
			b.stopSignals()
			a.release()
			for range 3 {
				c.enter(d1).mustAcquire().release()
			}
			c.pause()
			if n := b.lateSignals(); n > 0 {
				c.failf("Notify was called %d times after Leave", n)
			}
		},
	},
	{
		Name: "a waiter is Wanted to the holder",
		Sentence: "The holder of several tokens is notified with Wanted when somebody waits for the name, " +
			"or waited when it was granted.",
		with:  []driver.Kind{driver.Exclusive},
		needs: reportsWanted,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquireSpan(2)
			b := c.enter(d2, waits)
			b.mustBeRefused()
			a.mustBeNotified(driver.Wanted)
			b2 := c.enter(d1, waits)
			b2.mustBeRefused()
			a.release()
			for end := time.Now().Add(c.slack()); b.try(2) != nil; {
				if time.Now().After(end) {
					c.failf("the first waiter does not get the free name")
				}
				b.awaitAny(10 * time.Millisecond)
			}
			b.mustBeNotified(driver.Wanted)
			b2.leave()
		},
	},
	{
		Name: "how long to the end",
		Sentence: "A backend that knows when a hold expires reports that in every refusal until then: a Remaining of " +
			"0 means unknown, and a waiter would sleep.",
		each: singleHolderKinds,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for range 2 {
				c.name = c.freshName()
				a := c.enter(d1, withTTL(c.shortTTL())).mustAcquire()
				refusal := func() *driver.HeldError {
					b := c.newContender(d2)
					p, err := d2.Enter(c.ctx, b.r)
					if err != nil {
						c.failf("Enter: %s", describe(err))
					}
					b.place = p
					if err = b.try(1); err == nil {
						b.release()
						return nil
					}
					held, ok := errors.AsType[*driver.HeldError](err)
					if !ok {
						c.failf("a request for a name that is taken: %s", describe(err))
					}
					return held
				}
				if held := refusal(); held != nil && held.Remaining == 0 {
					return // The backend never reports the remaining time.
				}
				time.Sleep(a.at.Add(a.grant.TTL - 20*time.Millisecond).Until())
				for end := time.Now().Add(c.slack() + a.grant.TTL); ; {
					held := refusal()
					if held == nil {
						break
					}
					if held.Remaining == 0 && held.Again == 0 && held.By.ID == a.r.ID {
						c.failf("a refusal near the end does not say how long the hold has left")
					}
					if time.Now().After(end) {
						c.failf("a hold that nobody renewed does not end")
					}
					time.Sleep(100 * time.Microsecond)
				}
				a.granted, a.left = false, true
			}
		},
	},
	{
		Name:     "a stolen hold is Lost",
		Sentence: "The holder is notified with Lost when another process ends its hold.",
		each:     allKinds,
		needs:    reportsLost | suite.Inspects,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			c.forceRelease(d2, a)
			a.mustBeNotified(driver.Lost)
		},
	},
	{
		Name:     "an expired hold is Lost",
		Sentence: "The holder is notified with Lost when its hold expires in the backend, and not before.",
		each:     allKinds,
		needs:    reportsLost | suite.Attaches,
		slow:     true,
		check: func(c *run) {
			a := c.enter(c.driver(), withTTL(c.shortTTL())).mustAcquire()
			if !a.await(driver.Lost, a.grant.TTL+c.slack()) {
				c.failf("no Lost arrived")
			}
			if early := a.validUntil().Sub(driver.Now()); early > c.clockError() {
				c.failf("Lost was reported %v before the TTL was over", early)
			}
			a.granted = false
		},
	},
}

// grace returns how long a waiter that does not acquire may delay the next one.
func (c *run) grace() time.Duration { return time.Second }

// woken reports whether the place was notified, or is to retry by itself.
func (a *contender) woken() bool {
	timeout := a.c.slack() + a.c.grace()
	return a.retryAfter > 0 && a.retryAfter <= timeout || a.await(driver.Changed, timeout)
}

func (a *contender) mustBeWoken() {
	a.c.tb.Helper()
	if !a.woken() {
		a.c.failf("%s was not notified with Changed within %v", a.what(), a.c.slack()+a.c.grace())
	}
}

// queue lets n processes wait for the name, which is held. They have had no notification when it returns.
func (c *run) queue(n int, changes ...func(*driver.Request)) []*contender {
	c.tb.Helper()
	waiters := make([]*contender, n)
	for i := range waiters {
		waiters[i] = c.enter(c.driver(), append(changes, waits)...)
		waiters[i].mustBeRefused()
	}
	c.pause()
	for _, w := range waiters {
		w.resetSignals()
	}
	return waiters
}

// mustAcquireOnNotice fails the case unless the waiter is notified and granted, each within due and the slack. Unlike
// mustBeWoken it accepts only a short HeldError.Again instead: a long one serves to stay alive in the queue.
func (a *contender) mustAcquireOnNotice(due time.Duration) {
	a.c.tb.Helper()
	limit := due + a.c.slack() + a.c.grace()
	polls := a.retryAfter > 0 && a.retryAfter <= a.c.grace()
	if !polls && !a.await(driver.Changed, limit) {
		a.c.failf("%s was not notified with Changed within %v", a.what(), limit)
	}
	a.mustAcquireWithin(limit)
}

// keepsRetrying polls for d, only when HeldError.Again says so. It returns false if the machine was too slow to poll in
// time.
func (a *contender) keepsRetrying(d time.Duration) bool {
	a.c.tb.Helper()
	for end := time.Now().Add(d); ; {
		polled := driver.Now()
		again := a.mustBeRefused().Again
		left := time.Until(end)
		if left <= 0 {
			return true
		}
		if again <= 0 || again > left {
			again = left
		}
		time.Sleep(again)
		if again < a.r.TTL && driver.Now().Sub(polled) >= a.r.TTL {
			return false
		}
	}
}

// leaveOrRelease releases the hold or leaves the queue, whichever applies.
func (a *contender) leaveOrRelease() {
	if a.granted {
		a.c.releaseIfHeld(a)
	} else if !a.left {
		a.left = true
		a.place.Leave(a.c.ctx)
	}
}

// mustBeNotified fails the case unless the signal arrives at once.
func (a *contender) mustBeNotified(s driver.Signal) {
	a.c.tb.Helper()
	names := map[driver.Signal]string{driver.Changed: "Changed", driver.Lost: "Lost", driver.Wanted: "Wanted"}
	if !a.await(s, a.c.slack()) {
		a.c.failf("%s was not notified with %s within %v", a.what(), names[s], a.c.slack())
	}
}
