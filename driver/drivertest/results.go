package drivertest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var resultRules = []Rule{
	{
		Name:     "only a finished once has one",
		Sentence: "Result is ErrNotHeld for a name that is free, or has a hold or a minimum hold.",
		with:     one,
		needs:    suite.StoresResults,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.mustHaveNoResult(d2, "a free name")
			for _, k := range c.h.Kinds {
				c.name = c.freshName()
				a := c.enter(d1, as(k)).mustAcquire()
				c.mustHaveNoResult(d2, "a name that is held as "+k.String())
				if k != driver.Once {
					a.releaseWith(driver.End{Keep: c.longTTL()})
					c.mustHaveNoResult(d2, "a minimum hold of "+k.String())
				}
			}
		},
	},
	{
		Name:     "read without a change",
		Sentence: "Result returns the value and the remaining time of a finished Once, and changes nothing.",
		with:     one,
		needs:    suite.StoresResults,
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, value := range []string{"result \x00\xff", ""} {
				c.name = c.freshName()
				c.finish(d1, value)
				for range 2 {
					r := c.mustHaveResult(d2, value)
					c.checkRemaining(r, c.longTTL())
				}
				if done := c.enter(d2).mustBeDone(); string(done.Value) != value {
					c.failf(violation+"after Result the result is %q, want %q", done.Value, value)
				}
			}
		},
	},
	{
		Name:     "listed by prefix",
		Sentence: "ListResults yields each result whose name begins with the prefix once, and nothing else.",
		with:     one,
		needs:    suite.StoresResults,
		check: func(c *run) {
			d1, d2 := c.pair()
			prefix := "@" + c.name + ":a*"
			var want []string
			for _, tail := range []string{"", "/1", "b\xff", strings.Repeat("x", 300)} {
				want = append(want, prefix+tail)
			}
			for _, name := range append([]string{prefix[:len(prefix)-1], prefix[:len(prefix)-1] + "b", prefix[1:]}, want...) {
				c.enter(d1, named(name)).mustAcquire().releaseWith(driver.End{Keep: c.longTTL(), Value: []byte(name)})
			}
			c.enter(d1, named(prefix+"running")).mustAcquire()
			var got []string
			for r, err := range results(d2).ListResults(c.ctx, prefix) {
				if err != nil {
					c.failf("ListResults: %v", err)
				}
				if string(r.Value) != r.Name {
					c.failf("the result of %s is listed as %q", show(r.Name), r.Value)
				}
				c.checkRemaining(r, c.longTTL())
				got = append(got, r.Name)
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				c.failf("ListResults(%q) yields %q, want %q", prefix, got, want)
			}
			for r := range results(d2).ListResults(c.ctx, prefix) { // It must not go on after the break.
				c.name = r.Name
				c.mustDelete(d1, r)
				break
			}
		},
	},
	{
		Name:     "deleted, next run",
		Sentence: "After DeleteResult the Once runs again with a larger token, and a repeated DeleteResult is ErrNotHeld.",
		with:     one,
		needs:    suite.StoresResults,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquireSpan(100)
			last := a.grant.Token + int64(a.grant.Span) - 1
			if raiser, ok := d1.(driver.Raiser); ok && a.grant.Token != 0 { // The clock alone must not suffice.
				last += time.Hour.Microseconds()
				if err := raiser.Raise(c.ctx, a.r.Hold, last); err != nil {
					c.failf("Raise: %v", err)
				}
			}
			a.releaseWith(driver.End{Last: last, Keep: c.longTTL(), Value: []byte("result")})
			c.pause() // A quorum stores the last copy in the background.
			r := c.mustHaveResult(d1, "result")
			c.mustDelete(d2, r)
			c.mustNotDelete(d1, r, "a result that is gone")
			if b := c.enter(d2).mustAcquire(); a.grant.Token != 0 && b.grant.Token <= last {
				c.failf(violation+"the token after DeleteResult is %d, and %d was used before", b.grant.Token, last)
			}
		},
	},
	{
		Name:     "exactly that one is deleted",
		Sentence: "DeleteResult removes neither a hold nor a newer result, even one of an equal value.",
		with:     one,
		needs:    suite.StoresResults,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.finish(d1, "result")
			c.pause() // A backend may tell two results apart only by their expiry.
			c.pause()
			old := c.mustHaveResult(d2, "result")
			c.mustNotDelete(d2, driver.Result{Name: c.name, Value: old.Value}, "a result without a version")
			c.mustDelete(d2, old)

			a := c.enter(d1).mustAcquire()
			c.mustNotDelete(d2, old, "a name whose Once is running")
			a.mustHold()
			a.releaseWith(driver.End{Keep: c.longTTL(), Value: []byte("result")})
			c.mustNotDelete(d2, old, "a name with a newer result")
			c.enter(d2).mustBeDone()
		},
	},
	{
		Name:     "the greatest value stays",
		Sentence: "PutResult stores an ordinary result for the given time, unless the stored one is bytewise greater.",
		with:     one,
		needs:    suite.StoresResults,
		check: func(c *run) {
			d1, d2 := c.pair()
			// Collations and locales order these differently.
			ascending := []string{"1 ", "1-z", "1B", "1_", "1a", "1a ", "1a" + strings.Repeat("z", 4094)}
			for i, value := range ascending {
				keep := c.longTTL() * time.Duration(1+i%2*9)
				c.mustPut(d1, value, keep)
				c.mustPut(d2, ascending[max(i-1, 0)], c.longTTL())
				c.checkRemaining(c.mustHaveResult(d2, value), keep)
			}
			greatest := ascending[len(ascending)-1]
			old := c.mustHaveResult(d1, greatest)
			c.mustPut(d2, greatest, 10*c.longTTL())
			c.checkRemaining(c.mustHaveResult(d1, greatest), 10*c.longTTL())
			c.mustNotDelete(d1, old, "a result that was replaced")
			if done := c.enter(d1).mustBeDone(); string(done.Value) != greatest {
				c.failf(violation+"a Once gets %s, want %s", show(string(done.Value)), show(greatest))
			}
			if err := results(d1).PutResult(c.ctx, c.name, []byte("2"), 0); !errors.Is(err, driver.ErrInvalid) {
				c.failf("PutResult for no time should be ErrInvalid, got: %s", describe(err))
			}
		},
	},
	{
		Name:     "concurrent puts",
		Sentence: "Concurrent calls of PutResult all succeed, and leave one result with the greatest value.",
		with:     one,
		needs:    suite.StoresResults,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for round := range 2 { // without a result, and with one
				var wg sync.WaitGroup
				for i, d := range []driver.Driver{d1, d2, d1, d2} {
					wg.Go(func() {
						err := results(d).PutResult(c.ctx, c.name, fmt.Append(nil, round, 9-i), c.longTTL())
						if err != nil {
							c.errorf("PutResult: %v", err)
						}
					})
				}
				wg.Wait()
				c.mustHaveResult(d1, fmt.Sprint(round, 9))
			}
			c.mustDelete(d2, c.mustHaveResult(d2, "1 9"))
		},
	},
	{
		Name:     "a hold is not replaced",
		Sentence: "PutResult for a name that has a hold is ErrHeld or ErrMismatch, and changes nothing.",
		with:     one,
		needs:    suite.StoresResults,
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, k := range []driver.Kind{driver.Once, driver.Leader} { // Every layout keeps these two in one place.
				if !c.h.supports(k) {
					continue
				}
				c.name = c.freshName()
				a := c.enter(d1, as(k)).mustAcquire()
				err := results(d2).PutResult(c.ctx, c.name, []byte("result"), c.longTTL())
				if !errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrMismatch) {
					c.failf(violation+"PutResult for a name that is held as %s: %s", k, describe(err))
				}
				a.mustHold()
				c.mustHaveNoResult(d2, "a name for which PutResult was refused")
			}
		},
	},
	{
		Name:     "gone when it has expired",
		Sentence: "An expired result is neither read nor listed, and does not keep PutResult from storing a smaller one.",
		with:     one,
		needs:    suite.StoresResults,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			c.mustPut(d1, "1", c.longTTL())
			c.mustPut(d1, "2", c.shortTTL())
			for end := time.Now().Add(c.shortTTL() + c.slack()); ; time.Sleep(c.shortTTL() / 10) {
				_, err := results(d2).Result(c.ctx, c.name)
				if errors.Is(err, driver.ErrNotHeld) {
					break
				}
				if err != nil || time.Now().After(end.Add(c.shortTTL()/10)) {
					c.failf("a result for %v is still there after %v, or cannot be read: %v", c.shortTTL(),
						c.shortTTL()+c.slack(), err)
				}
			}
			for r, err := range results(d2).ListResults(c.ctx, c.name) {
				c.failf("ListResults yields an expired result: %q, %v", r.Value, err)
			}
			c.mustPut(d1, "0", c.longTTL())
			c.mustHaveResult(d2, "0")
		},
	},
}

func results(d driver.Driver) driver.ResultStore { return d.(driver.ResultStore) }

// finish runs the case's Once, and records value for a long time.
func (c *run) finish(d driver.Driver, value string) {
	c.tb.Helper()
	c.enter(d).mustAcquire().releaseWith(driver.End{Keep: c.longTTL(), Value: []byte(value)})
}

func (c *run) mustHaveResult(d driver.Driver, value string) driver.Result {
	c.tb.Helper()
	r, err := results(d).Result(c.ctx, c.name)
	if err != nil {
		c.failf("%sResult: %s", testkit.ViolationIf(isNotHeld(err)), describe(err))
	}
	if r.Name != c.name || !bytes.Equal(r.Value, []byte(value)) {
		c.failf(violation+"Result returns %s for %s, want %s for %s", show(string(r.Value)), show(r.Name), show(value),
			show(c.name))
	}
	return r
}

func (c *run) mustHaveNoResult(d driver.Driver, what string) {
	c.tb.Helper()
	if r, err := results(d).Result(c.ctx, c.name); !errors.Is(err, driver.ErrNotHeld) {
		c.failf("Result of %s should be ErrNotHeld, got %q and: %s", what, r.Value, describe(err))
	}
}

// checkRemaining checks a result that was stored for keep during this case.
func (c *run) checkRemaining(r driver.Result, keep time.Duration) {
	c.tb.Helper()
	const rounding = 5 * time.Second // A backend may add the uncertainty of its clock.
	if r.Remaining <= 0 || r.Remaining < keep-time.Since(c.began)-rounding || r.Remaining > keep+rounding {
		c.failf("Result.Remaining is %v of %v", r.Remaining, keep)
	}
}

func (c *run) mustDelete(d driver.Driver, r driver.Result) {
	c.tb.Helper()
	if err := results(d).DeleteResult(c.ctx, driver.Result{Name: r.Name, Version: r.Version}); err != nil {
		c.failf("DeleteResult: %s", describe(err))
	}
	c.mustHaveNoResult(d, "a name whose result was deleted")
}

func (c *run) mustNotDelete(d driver.Driver, r driver.Result, what string) {
	c.tb.Helper()
	if err := results(d).DeleteResult(c.ctx, r); !errors.Is(err, driver.ErrNotHeld) {
		c.failf(violation+"DeleteResult of %s should be ErrNotHeld, got: %s", what, describe(err))
	}
}

func (c *run) mustPut(d driver.Driver, value string, keep time.Duration) {
	c.tb.Helper()
	if err := results(d).PutResult(c.ctx, c.name, []byte(value), keep); err != nil {
		c.failf("PutResult: %s", describe(err))
	}
}
