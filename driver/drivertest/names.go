package drivertest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var nameRules = []Rule{
	{
		Name:     "never meet",
		Sentence: "Two different names never collide in the backend, whatever bytes they have.",
		each:     []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Permits},
		check: func(c *run) {
			d1, d2 := c.pair()
			names := confusableNames(c.name)
			var holders []*contender
			for i, name := range names {
				holders = append(holders, c.enter([]driver.Driver{d1, d2}[i%2], named(name)).mustAcquire())
			}
			for i, a := range holders {
				if err := c.enter(d2, named(names[i])).try(1); err == nil {
					c.failf(violation+"%s is held, but another request for it was granted", show(names[i]))
				} else if !errors.Is(err, driver.ErrHeld) {
					c.failf("%s is held, but another request for it got: %s", show(names[i]), describe(err))
				}
				a.mustHold()
			}
			for i := 0; i < len(names); i += 2 {
				holders[i].release()
			}
			for i, a := range holders {
				b := c.enter(d1, named(names[i]))
				if i%2 == 0 {
					b.mustAcquire().release()
				} else {
					b.mustBeRefused()
					a.mustHold()
					a.release()
				}
			}
			for _, name := range names {
				c.enter(d2, named(name)).mustAcquire().release()
			}
		},
	},
	{
		Name:     "each has its own response",
		Sentence: "Requests for different names that are sent together are each granted or refused as they would be alone.",
		each:     []driver.Kind{driver.Exclusive},
		check: func(c *run) {
			d1, d2 := c.pair()
			c.enter(d1).mustAcquire().release() // A driver may merge requests only once it has connected.

			// A third of the names are new, a third have been used, and a third are held.
			var earlier, requests [12]*contender
			for i := range requests {
				name := named(c.freshName())
				if i%3 > 0 {
					earlier[i] = c.enter(d2, name).mustAcquire()
				}
				if i%3 == 1 {
					earlier[i].release()
				}
				requests[i] = c.enter(d1, name)
			}

			var errs [len(requests)]error
			var wg sync.WaitGroup
			for i, a := range requests {
				wg.Go(func() { errs[i] = a.try(1) })
			}
			wg.Wait()

			for i, a := range requests {
				switch isHeld := i%3 == 2; {
				case isHeld && errors.Is(errs[i], driver.ErrHeld):
					earlier[i].mustHold()
				case isHeld && errs[i] == nil:
					c.failf(violation+"%s was granted although the name is held", a.what())
				case errs[i] != nil:
					c.failf("%s got: %s", a.what(), describe(errs[i]))
				case earlier[i] != nil && a.grant.Token <= earlier[i].grant.Token && a.grant.Token != 0:
					c.failf(violation+"%s got the token %d after %d", a.what(), a.grant.Token, earlier[i].grant.Token)
				default:
					a.mustHold()
				}
			}
		},
	},
	{
		Name: "one family at a time",
		Sentence: "A name in use as another family is a *MismatchError, the request changes nothing, " +
			"and what it says is right or left out.",
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, have := range c.h.Kinds {
				name := named(c.freshName())
				a := c.enter(d1, as(have), name).mustAcquire()
				for _, want := range c.h.Kinds {
					if want.Family() == have.Family() {
						continue
					}
					b := c.enter(d2, as(want), name, waits)
					err := b.try(1)
					var m *driver.MismatchError
					if !errors.As(err, &m) || !errors.Is(err, driver.ErrMismatch) || errors.Is(err, driver.ErrHeld) {
						c.failf("%s%s on a name in use as %s should be a *MismatchError, got: %s", testkit.ViolationIf(err == nil), want, have, describe(err))
					}
					if m.Have != 0 && m.Have.Family() != have.Family() || m.Want != 0 &&
						m.Want.Family() != want.Family() {
						c.failf("the MismatchError says %q, want %s and %s", m, have, want)
					}
					b.leave()
				}
				a.mustHold()
				if i, ok := d2.(driver.Inspector); ok {
					if r := c.inspect(i, a.r.Name); len(r.Holds) != 1 || r.Waiters > 0 {
						c.failf("after a mismatch %d holds and %d waiters are shown, want 1 and 0",
							len(r.Holds), r.Waiters)
					}
				}
				a.release()
			}
		},
	},
	{
		Name:     "one family wins a race",
		Sentence: "Of two requests of different families that arrive together, at most one is granted.",
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			for _, first := range onePerFamily(c.h.Kinds) {
				for _, second := range onePerFamily(c.h.Kinds) {
					if first == second {
						continue
					}
					name := named(c.freshName())
					// The delay lets a request arrive between those of a driver that needs several.
					for _, delay := range []time.Duration{0, 500 * time.Microsecond} {
						c.raceFamilies(c.enter(d1, as(first), name), c.enter(d2, as(second), name), delay)
					}
				}
			}
		},
	},
	{
		Name:     "a free name may be anything",
		Sentence: "A name that is not in use may be acquired as any kind and with any limit.",
		check: func(c *run) {
			d1, d2 := c.pair()
			for range 2 {
				for _, k := range c.h.Kinds {
					c.enter(d1, as(k)).mustAcquire().release()
					if k == driver.Permits {
						c.enter(d2, as(k), permits(2, 3)).mustAcquire().release()
					}
				}
			}
		},
	},
	{
		Name:     "unknown kinds are unsupported",
		Sentence: "Enter for a kind that the backend does not support is errors.ErrUnsupported.",
		check: func(c *run) {
			d := c.driver()
			kinds := []driver.Kind{0, 99}
			for _, k := range allKinds {
				if !c.h.supports(k) {
					kinds = append(kinds, k)
				}
			}
			for _, k := range kinds {
				if _, err := d.Enter(c.ctx, c.newContender(d, as(k)).r); !errors.Is(err, errors.ErrUnsupported) {
					c.failf("Enter for kind %s (%d) should be errors.ErrUnsupported, got: %s", k, k, describe(err))
				}
			}
		},
	},
	{
		Name:     "what a stranger destroyed is over",
		Sentence: "When the name's state is destroyed in the backend, the hold is ErrNotHeld and the next is granted.",
		each:     allKinds,
		needs:    deletes,
		slow:     true,
		check: func(c *run) {
			d1, d2 := c.pair()
			a := c.enter(d1).mustAcquire()
			b := c.rival(d2, withTTL(c.shortTTL()), waits)
			b.mustBeRefused()
			c.h.Delete(c.tb, c.name)
			b.mustAcquireWithin(c.shortTTL() + c.slack() + time.Second)
			c.mustHaveEnded(d1, a.r.Hold)
			c.mustNotRelease(d1, a.r.Hold)
			a.granted, a.left = false, true
			if c.h.Lost {
				a.mustBeNotified(driver.Lost)
			}
			b.mustHold()
		},
	},
}

// onePerFamily returns the first of kinds from each family.
func onePerFamily(kinds []driver.Kind) (out []driver.Kind) {
	for _, k := range kinds {
		if !slices.ContainsFunc(out, func(seen driver.Kind) bool { return seen.Family() == k.Family() }) {
			out = append(out, k)
		}
	}
	return out
}

// raceFamilies makes one attempt for a and, after delay, one for b, and then ends both. Both may fail.
func (c *run) raceFamilies(a, b *contender, delay time.Duration) {
	c.tb.Helper()
	var errs [2]error
	var wg sync.WaitGroup
	wg.Go(func() { errs[0] = a.try(1) })
	time.Sleep(delay)
	errs[1] = b.try(1)
	wg.Wait()
	if a.granted && b.granted && a.valid() && b.valid() {
		c.failf(violation+"one name is held as %s and as %s at once", a.r.Kind, b.r.Kind)
	}
	for i, x := range []*contender{a, b} {
		switch {
		case x.granted:
			x.release()
		case driver.Certain(errs[i]):
			x.left = true
		default:
			x.leave()
		}
	}
}

// confusableNames are names that a careless backend would confuse with each other or interpret. Each contains base, so
// that no other case uses it.
func confusableNames(base string) []string {
	names := []string{base, strings.ToUpper(base), "{" + base + "}", "{" + base, base + "}", "}" + base + "{",
		" " + base, "/" + base, "../" + base}
	for _, tail := range []string{
		"A", "a", "á", "a\u0301", "ß", "ss", "SS", "İ", "i", "I", "ı", // case, accents, and the ways to write them
		" ", "  ", "\t", "\n", "\r\n", "\x00", "\x00\x00", "\x00a", "\u200d", // what gets trimmed or ends a string
		"/", "//", "/a", "/b", "/.", "/..", ":", ":a", ".", ".a", "-0000000001", // paths and prefixes
		"{}", "{a}", "{a", "{b}", "}{", "{{a}}", // hash tags
		// patterns and escapes
		"%", "_", "*", "?", "[a]", "^", "$", "\\", "\\0", "\\x00", "%00", "%2F", "%2f", "+", "&", "#", "@",
		"'", "\"", "`", "''", ";", "--", "$1", "\\'", // quotes
		"\xff", "\xfe", "\xff\xff", "\xc3", "\xc3\x28", "\xef\xbf\xbd", "\xed\xa0\x80", // invalid UTF-8
	} {
		names = append(names, base+tail)
	}
	long := base + strings.Repeat("x", 4096-len(base))
	for _, n := range []int{63, 64, 65, 127, 128, 191, 192, 255, 256, 511, 512, 1023, 1024, 4095} {
		names = append(names, long[:n])
	}
	return append(names, long, long[:4095]+"y", long[:4095]+"X", long[:4095]+"\x00")
}

// show prints a name.
func show(name string) string {
	if len(name) > 80 {
		return fmt.Sprintf("%q… (%d bytes)", name[:80], len(name))
	}
	return fmt.Sprintf("%q", name)
}
