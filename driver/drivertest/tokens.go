package drivertest

import (
	"math"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

// wideSpan is a span that the clock does not overtake while a case runs. It exposes a backend that derives its tokens
// from the clock alone.
const wideSpan = 200_000_000

var tokenRules = []Rule{
	{
		Name:     "rise over release",
		Sentence: "A token is larger than that of every hold of the name that was released before.",
		each:     exclusiveKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			for i := range 20 {
				a.release()
				b := c.enter([]driver.Driver{d1, d2}[i%2]).mustAcquire()
				c.mustRise(a.grant.Token, b)
				a = b
			}
		},
	},
	{
		Name: "rise over expiry",
		Sentence: "A token is larger than all those reserved for a hold that expired, used or not: " +
			"Token … Token+Span-1.",
		each: exclusiveKinds,
		slow: true,
		check: func(c *run) {
			a := c.deadHolderWithSpan(wideSpan)
			b := c.enter(c.driver(), waits).mustAcquireWithin(a.grant.TTL + c.slack())
			c.mustRise(a.lastReserved(), b)
		},
	},
	{
		Name:     "rise over a steal",
		Sentence: "A token is larger than those of a hold that was force-released.",
		each:     exclusiveKinds,
		needs:    suite.Inspects,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			c.forceRelease(d2, a)
			c.mustRise(a.grant.Token, c.enter(d2).mustAcquire())
		},
	},
	{
		Name:     "rise above the last one used",
		Sentence: "A token is larger than End.Last of the hold before it.",
		each:     exclusiveKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquireSpan(wideSpan)
			last := a.lastReserved()
			a.releaseWith(driver.End{Last: last})
			b := c.enter(d2).mustAcquire()
			c.mustRise(last, b)
			b.release()
			c.mustRise(b.grant.Token, c.enter(d1).mustAcquire())
		},
	},
	{
		Name:     "count a whole interval",
		Sentence: "An End.Last beyond the reserved tokens means that all of them were used, and no more.",
		each:     exclusiveKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquireSpan(wideSpan)
			last := a.lastReserved()
			a.releaseWith(driver.End{Last: math.MaxInt64})
			b := c.enter(d2).mustAcquire()
			c.mustRise(last, b)
			if b.grant.Token > math.MaxInt64/2 {
				c.errorf("the next token is %d: the driver believed a number that it never reserved", b.grant.Token)
			}
		},
	},
	{
		Name: "rise between kinds of a family",
		Sentence: "Tokens of the kinds that share a name are one sequence: a Fair's rises above an Exclusive's, " +
			"a Write's above every Read's.",
		each: []driver.Kind{driver.Fair, driver.Read},
		check: func(c *run) {
			other := driver.Exclusive
			if c.kind == driver.Read {
				other = driver.Write
			}
			if !c.h.supports(other) {
				return
			}
			d1, d2 := c.pair()
			var last int64
			for range 5 {
				a, b := c.enter(d1, as(other)).mustAcquireSpan(1000), (*contender)(nil)
				if last != 0 {
					c.mustRise(last, a)
				}
				last = a.lastReserved()
				a.releaseWith(driver.End{Last: last})
				a = c.enter(d2).mustAcquireSpan(1000)
				if c.kind == driver.Read {
					b = c.enter(d1).mustAcquireSpan(1000)
					c.mustRise(last, b)
				}
				c.mustRise(last, a)
				last = a.lastReserved()
				a.releaseWith(driver.End{Last: last})
				if b != nil {
					last = max(last, b.lastReserved())
					b.releaseWith(driver.End{Last: b.lastReserved()})
				}
			}
		},
	},
	{
		Name:     "all or none",
		Sentence: "A backend that cannot order its holds always grants token 0; any other never does.",
		each:     allKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			first := c.enter(d1).mustAcquire()
			first.release()
			for i := range 10 {
				a := c.enter([]driver.Driver{d1, d2}[i%2]).mustAcquire()
				if (a.grant.Token == 0) != (first.grant.Token == 0) {
					c.violatedf("the first token was %d, a later one %d", first.grant.Token, a.grant.Token)
				}
				a.release()
			}
		},
	},
	{
		Name:     "stay over renewal",
		Sentence: "A renewal never changes a token.",
		each:     exclusiveKinds,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			for range 3 {
				a.mustHold()
			}
			if i, ok := d2.(driver.Inspector); ok {
				if h := c.mustShow(i, a); h.Token != 0 && h.Token != a.grant.Token {
					c.failf(violation+"the token was %d, after renewals it is %d", a.grant.Token, h.Token)
				}
			}
			a.release() // by its token
			c.mustRise(a.grant.Token, c.enter(d2).mustAcquire())
		},
	},
}

// lastReserved returns the last token that belongs to the hold.
func (a *contender) lastReserved() int64 {
	if a.grant.Token == 0 {
		return 0
	}
	return a.grant.Token + int64(a.grant.Span) - 1
}

// mustRise fails the case unless a grant's token is above the last token of the previous hold.
func (c *run) mustRise(last int64, a *contender) {
	c.tb.Helper()
	if last == 0 && a.grant.Token == 0 {
		return // A backend without tokens; another rule checks that it never has any.
	}
	if a.grant.Token <= last {
		c.violatedf("token %d follows %d", a.grant.Token, last)
	}
}
