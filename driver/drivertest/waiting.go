package drivertest

import (
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var waitingRules = []Rule{
	{
		Name:     "a release is told",
		Sentence: "A waiter is notified with Changed when the name gets free, and then is granted.",
		each:     single,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			b := c.enter(d2, waits)
			b.mustNotGet()
			c.pause()
			b.resetSignals()
			a.release()
			b.mustBeNotified(driver.Changed)
			b.mustGet()
		},
	},
	{
		Name:     "a poller is told when to look",
		Sentence: "Where the backend cannot notify, HeldError.Again sends a waiter back within the Slack.",
		each:     single,
		needs:    polls,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			held := c.enter(d2, waits).mustNotGet()
			if held.Again <= 0 || held.Again > c.soon() {
				c.failf("HeldError.Again is %v, more than 0 and at most %v would be right", held.Again, c.soon())
			}
			a.release()
		},
	},
	{
		Name:     "no change falls between the look and the wait",
		Sentence: "A driver subscribes before it reads: a release right behind the refusal is reported too.",
		each:     single,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for i := range 30 {
				a := c.enter(d1).mustGet()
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
					b.mustGet()
				}
				b.release()
			}
		},
	},
	{
		Name:     "every change is told",
		Sentence: "A waiter that was passed by a newcomer is notified again when that one releases.",
		each:     single,
		needs:    notifies,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			b := c.enter(d2, waits)
			for range 3 {
				b.mustNotGet()
				c.pause()
				b.resetSignals()
				a.release()
				b.mustBeNotified(driver.Changed)
				newcomer := c.enter(d1)
				if newcomer.try(1) != nil {
					break // this kind lets nobody pass
				}
				a = newcomer
			}
			if a.granted {
				b.mustNotGet()
				b.resetSignals()
				a.release()
				b.mustBeNotified(driver.Changed)
			}
			b.mustGetWithin(c.soon())
		},
	},
	{
		Name:     "a dead holder's name is taken",
		Sentence: "A waiter gets the name of a holder that died, within its TTL and the Slack.",
		each:     single,
		slow:     true,
		check: func(c *run) {
			d := c.driver()
			a := c.die()
			b := c.enter(d, waits).mustGetWithin(a.grant.TTL + c.soon())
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
			a := c.die()
			c.sleepOver(a)
			for end := time.Now().Add(c.soon() + clockAllowance); ; time.Sleep(time.Second) {
				last := time.Now().After(end)
				b := c.enter(c.driver())
				err := b.try(1)
				if err == nil {
					return
				}
				if last {
					c.failf("a new process was refused long after the holder's TTL: %s", describe(err))
				}
				b.vanish()
			}
		},
	},
	{
		Name: "a long wait does not wear out",
		Sentence: "A waiter that retries when HeldError.Again says so may wait for longer than its TTL, " +
			"and is notified, is granted and holds as any other.",
		each: single,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.retryIfSlow(func() bool {
				a := c.enter(d1).mustGet()
				b := c.enter(d2, withTTL(c.short()), waits)
				defer c.releaseIfHeld(a)
				defer b.leaveOrRelease()
				if !b.keepsRetrying(5 * c.short() / 2) {
					return false
				}
				b.resetSignals()
				polled := driver.Now()
				a.release()
				notified := c.h.Polls || b.await(driver.Changed, c.soon())
				if driver.Now().Sub(polled) >= c.short() {
					return false
				}
				if !notified {
					c.failf("a waiter that waited for longer than its TTL was not notified of the release")
				}
				b.mustGetWithin(c.soon() + c.grace())
				err := c.enter(d1).try(1)
				if !b.alive() {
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
		each:     single,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1, waits).mustGet()
			b := c.enter(d2)
			b.mustNotGet()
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
			c.enter(d1).mustGet().release()
			c.pause()
			if n := b.count(driver.Changed); n > 0 {
				c.failf("a request that does not wait was notified with Changed %d times", n)
			}
			c.enter(d2).mustGet()
		},
	},
	{
		Name:     "who left is not in line",
		Sentence: "Leave takes the place out of the queue: it holds up nobody and is not shown.",
		each:     single,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			b := c.enter(d2, waits)
			b.mustNotGet()
			b.leave()
			if i, ok := d1.(driver.Inspector); ok {
				if n := c.inspect(i, c.name).Waiters; n > 0 {
					c.failf("%d waiters are shown after the only one left", n)
				}
			}
			a.release()
			c.enter(d1).mustGet()
		},
	},
	{
		Name:     "who leaves passes the turn on",
		Sentence: "A waiter that was notified and leaves instead does not delay the next.",
		each:     single,
		check: func(c *run) {
			d1, d2 := c.pair()
			d3 := c.driver()
			a := c.enter(d1).mustGet()
			b, next := c.enter(d2, waits), c.enter(d3, waits)
			b.mustNotGet()
			next.mustNotGet()
			a.release()
			if c.h.abilities()&notifies != 0 {
				b.mustBeNotified(driver.Changed)
			}
			b.leave()
			next.mustBeWoken()
			next.mustGetWithin(c.soon() + c.grace())
		},
	},
	{
		Name:     "silence after leaving",
		Sentence: "Notify is not called after Leave has returned.",
		each:     single,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			b := c.enter(d2, waits)
			b.mustNotGet()
			b.leave()
			b.stopSignals()
			a.release()
			for range 3 {
				c.enter(d1).mustGet().release()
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
			a := c.enter(d1).mustGetSpan(2)
			b := c.enter(d2, waits)
			b.mustNotGet()
			a.mustBeNotified(driver.Wanted)
			b2 := c.enter(d1, waits)
			b2.mustNotGet()
			a.release()
			for end := time.Now().Add(c.soon()); b.try(2) != nil; {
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
		Sentence: "A backend that knows how long a hold lives says so in each refusal up to its end: " +
			"a Remaining of 0 is not known, and a waiter would sleep.",
		each: single,
		slow: true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for range 2 {
				c.name = c.freshName()
				a := c.enter(d1, withTTL(c.short())).mustGet()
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
					return // it never knows
				}
				time.Sleep(a.at.Add(a.grant.TTL - 20*time.Millisecond).Until())
				for end := time.Now().Add(c.soon() + a.grant.TTL); ; {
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
		each:     everyKind,
		needs:    reportsLost | inspects,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustGet()
			c.forceRelease(d2, a)
			a.mustBeNotified(driver.Lost)
		},
	},
	{
		Name:     "an expired hold is Lost",
		Sentence: "The holder is notified with Lost when its hold expires in the backend, and not before.",
		each:     everyKind,
		needs:    reportsLost | attaches,
		slow:     true,
		check: func(c *run) {
			a := c.enter(c.driver(), withTTL(c.short())).mustGet()
			if !a.await(driver.Lost, a.grant.TTL+c.soon()) {
				c.failf("no Lost arrived")
			}
			if early := a.trust().Sub(driver.Now()); early > c.tick() {
				c.failf("Lost was reported %v before the TTL was over", early)
			}
			a.granted = false
		},
	},
}

// grace returns how long the next waiter may have to wait for one who does not come.
func (c *run) grace() time.Duration { return time.Second }

// woken reports whether the place was notified, or is to retry by itself.
func (a *contender) woken() bool {
	return a.again > 0 && a.again <= a.c.soon()+a.c.grace() || a.await(driver.Changed, a.c.soon()+a.c.grace())
}

func (a *contender) mustBeWoken() {
	a.c.tb.Helper()
	if !a.woken() {
		a.c.failf("%s was not notified with Changed within %v", a.what(), a.c.soon()+a.c.grace())
	}
}

// keepsRetrying looks for d when HeldError.Again says so, and only then. It returns false when it came too late itself.
func (a *contender) keepsRetrying(d time.Duration) bool {
	a.c.tb.Helper()
	for end := time.Now().Add(d); ; {
		polled := driver.Now()
		again := a.mustNotGet().Again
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

// leaveOrRelease ends whatever there is.
func (a *contender) leaveOrRelease() {
	if a.granted {
		a.c.releaseIfHeld(a)
	} else if !a.left {
		a.left = true
		a.place.Leave(a.c.ctx)
	}
}

// mustBeNotified wants a signal at once.
func (a *contender) mustBeNotified(s driver.Signal) {
	a.c.tb.Helper()
	names := map[driver.Signal]string{driver.Changed: "Changed", driver.Lost: "Lost", driver.Wanted: "Wanted"}
	if !a.await(s, a.c.soon()) {
		a.c.failf("%s was not notified with %s within %v", a.what(), names[s], a.c.soon())
	}
}
