package drivertest

import (
	"bytes"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

var elected = []driver.Kind{driver.Leader}

var leaderRules = []Rule{
	{
		Name:     "the value is published",
		Sentence: "The leader's Request.Value, and no other, is shown with its hold until that ends.",
		with:     elected,
		needs:    suite.Inspects,
		check: func(c *run) {
			d1, d2 := c.pair()
			in := d2.(driver.Inspector)
			for _, value := range [][]byte{[]byte("http://10.0.0.7:80/\x00\xff"), []byte("second")} {
				given := bytes.Clone(value)
				a := c.enter(d1, func(r *driver.Request) { r.Value = given }).mustAcquire()
				b := c.enter(d2, func(r *driver.Request) { r.Value, r.Wait = []byte("another"), true })
				b.mustBeRefused()
				a.mustHold()
				if h := c.mustShow(in, a); !bytes.Equal(h.Value, value) {
					c.failf("shown is the value %q, want %q", h.Value, value)
				}
				b.leave()
				a.release()
				c.mustBeFree(in, c.name)
			}
		},
	},
	{
		Name:     "the next in line follows",
		Sentence: "When the leader resigns, the first waiter leads, with a larger token and its own value.",
		with:     elected,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b, later := c.enter(d2, waits), c.enter(d1, waits)
			b.mustBeRefused()
			later.mustBeRefused()
			a.release()
			later.mustBeRefused()
			b.mustAcquireWithin(c.slack() + c.grace())
			c.mustRise(a.grant.Token, b)
			if held := later.mustBeRefused(); held.By.ID != "" &&
				(held.By.ID != b.r.ID || held.By.Value != nil && !bytes.Equal(held.By.Value, b.r.Value)) {
				c.failf("the refused one sees the leader %q with the value %q", held.By.ID, held.By.Value)
			}
		},
	},
}
