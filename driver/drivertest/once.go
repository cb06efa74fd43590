package drivertest

import (
	"bytes"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

var one = []driver.Kind{driver.Once}

var onceRules = []Rule{
	{
		Name:     "a result is remembered",
		Sentence: "After Release with End.Keep every Try is a *DoneError with the value and its remaining time.",
		with:     one,
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, value := range [][]byte{[]byte("result \x00\xff"), nil} {
				a := c.enter(d1).mustAcquire()
				a.releaseWith(driver.End{Keep: c.longTTL(), Value: value})
				for _, b := range []*contender{c.enter(d1), c.enter(d2), c.enter(d2, waits)} {
					done := b.mustBeDone()
					if !bytes.Equal(done.Value, value) {
						c.failf(violation+"remembered is %q, want %q", done.Value, value)
					}
					if done.Remaining <= 0 || done.Remaining > c.longTTL()+time.Second {
						c.failf("DoneError.Remaining is %v of %v", done.Remaining, c.longTTL())
					}
					b.leave()
				}
				c.mustHaveEnded(d1, a.r.Hold)
				c.mustNotRelease(d2, a.r.Hold)
				c.enter(d2).mustBeDone()
				c.name = c.freshName()
			}
		},
	},
	{
		Name:     "a result is forgotten in time",
		Sentence: "When End.Keep is over, the name is free again, and not before.",
		with:     one,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			sent := driver.Now()
			a.releaseWith(driver.End{Keep: c.shortTTL(), Value: []byte("result")})
			for end := time.Now().Add(c.shortTTL() + c.slack()); ; time.Sleep(c.shortTTL() / 20) {
				b := c.enter(d2)
				err := b.try(1)
				if err == nil {
					if early := sent.Add(c.shortTTL()).Sub(b.at); early > c.clockError() {
						c.failf(violation+"the result was forgotten %v too early", early)
					}
					return
				}
				if !errors.Is(err, driver.ErrDone) {
					c.failf("a Try for a remembered name: %s", describe(err))
				}
				b.leave()
				if time.Now().After(end) {
					c.failf("the result is still remembered after %v", c.shortTTL()+c.slack())
				}
			}
		},
	},
	{
		Name:     "no result, next run",
		Sentence: "After Release without End.Keep the next Try is granted.",
		with:     one,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.enter(d1).mustAcquire().releaseWith(driver.End{Value: []byte("not kept")})
			c.enter(d2).mustAcquire().releaseWith(driver.End{Keep: c.longTTL()})
			c.enter(d1).mustBeDone()
		},
	},
	{
		Name:     "waiters get the result",
		Sentence: "Waiters are notified with Changed when a result is recorded, and receive it.",
		with:     one,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b1, b2 := c.enter(d2, waits), c.enter(d1, waits)
			b1.mustBeRefused()
			b2.mustBeRefused()
			a.releaseWith(driver.End{Keep: c.longTTL(), Value: []byte("result")})
			for _, b := range []*contender{b1, b2} {
				if c.h.capabilities()&notifies != 0 && !b.await(driver.Changed, c.slack()+c.grace()) {
					c.failf("a waiter was not notified of the result")
				}
				if done := b.mustBeDone(); string(done.Value) != "result" {
					c.failf(violation+"a waiter got %q", done.Value)
				}
				b.leave()
			}
		},
	},
}

// mustBeDone fails the case unless Try returns a *DoneError.
func (a *contender) mustBeDone() *driver.DoneError {
	a.c.tb.Helper()
	err := a.try(1)
	if err == nil {
		a.c.failf(violation + "Try was granted although a result is recorded")
	}
	var done *driver.DoneError
	if !errors.As(err, &done) || !errors.Is(err, driver.ErrDone) {
		a.c.failf("Try after a result should be a *DoneError, got: %s", describe(err))
	}
	return done
}
