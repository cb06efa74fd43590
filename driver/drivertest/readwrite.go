package drivertest

import (
	"github.com/pawl-lock/pawl/driver"
)

var rw = []driver.Kind{driver.Read, driver.Write}

var readWriteRules = []Rule{
	{
		Name:     "readers share",
		Sentence: "Several Reads hold a name at once.",
		with:     rw,
		check: func(c *run) {
			d1, d2 := c.pair()
			var readers []*contender
			for i := range 5 {
				readers = append(readers, c.enter([]driver.Driver{d1, d2}[i%2], as(driver.Read)).mustAcquire())
			}
			for _, r := range readers {
				r.mustHold()
				r.release()
			}
		},
	},
	{
		Name:     "a writer excludes readers and writers",
		Sentence: "While a Write holds a name, no Read and no other Write is granted.",
		with:     rw,
		check: func(c *run) {
			d1, d2 := c.pair()
			w := c.enter(d1, as(driver.Write)).mustAcquire()
			for _, d := range []driver.Driver{d1, d2} {
				c.enter(d, as(driver.Read)).mustBeRefused()
				c.enter(d, as(driver.Write)).mustBeRefused()
			}
			w.release()
			c.enter(d2, as(driver.Read)).mustAcquire()
		},
	},
	{
		Name:     "every reader excludes a writer",
		Sentence: "A Write is granted when the last Read has ended, and not before.",
		with:     rw,
		check: func(c *run) {
			d1, d2 := c.pair()
			r1, r2 := c.enter(d1, as(driver.Read)).mustAcquire(), c.enter(d2, as(driver.Read)).mustAcquire()
			c.enter(d2, as(driver.Write)).mustBeRefused()
			r1.release()
			c.enter(d1, as(driver.Write)).mustBeRefused()
			r2.mustHold()
			w := c.enter(d1, as(driver.Write), waits)
			w.mustBeRefused()
			r2.release()
			w.mustAcquireWithin(c.slack() + c.grace())
		},
	},
	{
		Name:     "a writer lets all readers in",
		Sentence: "When a Write ends, every Read that waits is granted.",
		with:     rw,
		check: func(c *run) {
			d1, d2 := c.pair()
			w := c.enter(d1, as(driver.Write)).mustAcquire()
			var readers []*contender
			for i := range 3 {
				r := c.enter([]driver.Driver{d1, d2}[i%2], as(driver.Read), waits)
				r.mustBeRefused()
				readers = append(readers, r)
			}
			for _, r := range readers {
				r.resetSignals()
			}
			w.release()
			if c.h.capabilities()&notifies != 0 {
				for _, r := range readers {
					if !r.await(driver.Changed, c.slack()+c.grace()) {
						c.failf("a waiting reader was not notified of the writer's end")
					}
				}
			}
			for _, r := range readers {
				r.mustAcquireWithin(c.slack() + c.grace())
			}
		},
	},
	{
		Name:     "a waiting writer stops new readers",
		Sentence: "While a Write waits for Reads to end, no new Read is granted, and then the Write is granted.",
		with:     rw,
		needs:    writerFirst,
		check: func(c *run) {
			d1, d2 := c.pair()
			r := c.enter(d1, as(driver.Read)).mustAcquire()
			w := c.enter(d2, as(driver.Write), waits)
			w.mustBeRefused()
			c.enter(d1, as(driver.Read)).mustBeRefused()
			late := c.enter(d1, as(driver.Read), waits)
			late.mustBeRefused()
			r.release()
			w.mustAcquireWithin(c.slack() + c.grace())
			late.mustBeRefused()
			w.release()
			late.mustAcquireWithin(c.slack() + c.grace())
		},
	},
	{
		Name:     "a writer that gave up stops nobody",
		Sentence: "A Write that has left, or did not wait, stops no Read.",
		with:     rw,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.enter(d1, as(driver.Read)).mustAcquire()
			c.enter(d2, as(driver.Write)).mustBeRefused()
			c.enter(d1, as(driver.Read)).mustAcquire()
			w := c.enter(d2, as(driver.Write), waits)
			w.mustBeRefused()
			w.leave()
			c.enter(d1, as(driver.Read)).mustAcquire()
		},
	},
	{
		Name:     "a writer that gave up lets all readers in",
		Sentence: "When a Write leaves, every Read that waited only for it is woken and granted.",
		with:     rw,
		needs:    writerFirst | notifies,
		slow:     true,
		check: func(c *run) {
			c.enter(c.driver(), as(driver.Read)).mustAcquire()
			writer := c.queue(1, as(driver.Write))[0]
			readers := c.queue(2, as(driver.Read))
			writer.leave()
			for _, r := range readers {
				r.mustAcquireOnNotice(0)
			}
		},
	},
	{
		Name:     "a dead reader's share is taken",
		Sentence: "A Write is granted within the TTL of a Read that died, and not while that Read is valid.",
		with:     rw,
		slow:     true,
		check: func(c *run) {
			d1 := c.driver()
			dead := c.enter(c.driver(), as(driver.Read), withTTL(c.shortTTL())).mustAcquire()
			live := c.enter(d1, as(driver.Read)).mustAcquire()
			dead.crash()
			live.release()
			w := c.enter(d1, as(driver.Write), waits).mustAcquireWithin(dead.grant.TTL + c.slack())
			if early := dead.validUntil().Sub(w.at); early > c.clockError() {
				c.failf(violation+"the writer was granted %v before the dead reader's deadline", early)
			}
		},
	},
	{
		Name:     "readers live by themselves",
		Sentence: "A Read lasts for its own TTL, whatever the TTLs of the other Reads are and however they end.",
		with:     rw,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			long := c.enter(d1, as(driver.Read)).mustAcquire()
			dead := c.enter(c.driver(), as(driver.Read), withTTL(c.shortTTL())).mustAcquire()
			dead.crash()
			c.sleepUntilExpired(dead)
			long.mustHold()
			c.enter(d2, as(driver.Write)).mustBeRefused()
			long.release()
			c.enter(d2, as(driver.Write), waits).mustAcquireWithin(c.slack() + c.grace())
		},
	},
	{
		Name:     "a dead waiting writer stops readers for its TTL at most",
		Sentence: "A Write that died while it waited stops new Reads no longer than its TTL and the Slack.",
		with:     rw,
		needs:    writerFirst,
		slow:     true,
		check: func(c *run) {
			d := c.driver()
			c.enter(d, as(driver.Read)).mustAcquire()
			w := c.enter(c.driver(), as(driver.Write), withTTL(c.shortTTL()), waits)
			w.mustBeRefused()
			w.crash()
			c.enter(d, as(driver.Read), waits).mustAcquireWithin(c.shortTTL() + c.slack() + c.grace())
		},
	},
}
