package redislock_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

func TestTokensRiseOverFlush(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Leader, driver.Once} {
		last := int64(0)
		for range 5 {
			a := newContender(t, d, kind, kind.String()).get()
			if a.grant.Token <= last {
				t.Errorf("VIOLATION: %s: token %d follows %d", kind, a.grant.Token, last)
			}
			last = a.grant.Token
			do(t, raw, "FLUSHALL")
		}
	}
}

// Tokens beyond 2^53 are exact.
func TestLargeTokensAreExact(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	raised := func(name string, top, first int64) { // Raise does not go that far
		if top > first {
			do(t, raw, "SET", "pawl:{"+name+"}:token", strconv.FormatInt(top, 10)+"+"+strconv.FormatInt(first, 10),
				"PX", "100000000")
		}
	}
	for _, top := range []int64{1<<53 - 1, 1 << 53, 1<<53 + 1, 999_999_999_999_999, 9_999_999_999_999_999,
		1<<62 + 12345, 1<<63 - 200} {
		for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write} {
			name := kind.String() + strconv.FormatInt(top, 10)
			a := newContender(t, d, kind, name).get()
			raised(name, top, a.grant.Token)
			if err := d.Raise(t.Context(), a.r.Hold, 5); err != nil {
				t.Fatal(err)
			}
			if err := a.renew(); err != nil {
				t.Fatal(err)
			}
			a.release()
			want := max(top+1, a.grant.Token+1)
			b := newContender(t, d, kind, name)
			g, err := b.p.Try(t.Context(), 100)
			if err != nil {
				t.Fatal(say(err))
			}
			if top > a.grant.Token && (g.Token != want || g.Span != 100) {
				t.Errorf("VIOLATION: token %d for %d follows %d", g.Token, g.Span, top)
			}
			b.r.Hold.Token = g.Token
			if err := d.Release(t.Context(), b.r.Hold, driver.End{Last: g.Token + 2}); err != nil {
				t.Fatal(err)
			}
			c := newContender(t, d, kind, name).get()
			if top > a.grant.Token && c.grant.Token != g.Token+3 {
				t.Errorf("VIOLATION: token %d follows %d, the last one used", c.grant.Token, g.Token+2)
			}
			c.release()
		}
	}
	a := newContender(t, d, driver.Exclusive, "end").get()
	raised("end", 1<<63-1, a.grant.Token)
	a.release()
	if err := newContender(t, d, driver.Exclusive, "end").try(); err == nil {
		t.Error("VIOLATION: a token above the largest")
	}
	allKeysExpire(t, raw)
}

// The clock of the server may step back: the stored number keeps the tokens rising.
func TestStoredTokenOutlastsAClockThatIsSetBack(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	ahead := time.Now().Add(time.Hour).UnixMicro() // as if the clock had been an hour ahead a moment ago
	do(t, raw, "SET", "pawl:{orders}:token", strconv.FormatInt(ahead, 10), "EX", "100000")
	for i := range int64(3) {
		a := newContender(t, d, driver.Exclusive, "orders").get()
		if a.grant.Token != ahead+1+i {
			t.Errorf("VIOLATION: token %d follows %d", a.grant.Token, ahead+i)
		}
		a.release()
	}
	if ttl := number(t, raw, "PTTL", "pawl:{orders}:token"); ttl < 86_400_000+3_500_000 {
		t.Errorf("the number is kept for %d ms, the clock needs an hour to pass it, and a day more is due", ttl)
	}
}

// Where nothing is kept for the name, the clock key does the same for all names at once.
func TestClockKeyOutlastsAClockThatIsSetBack(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	ahead := time.Now().Add(time.Hour).UnixMicro()
	do(t, raw, "SET", "pawl:clock", strconv.FormatInt(ahead, 10), "EX", "100000")
	last := map[string]int64{}
	rises := func(a *contender, span int) {
		t.Helper()
		if last := max(last[a.r.Name], ahead); a.grant.Token <= last || a.grant.Token > last+100 {
			t.Errorf("VIOLATION: %s of %q: token %d follows %d", a.r.Kind, a.r.Name, a.grant.Token, last)
		}
		last[a.r.Name] = a.grant.Token + int64(span) - 1
		if err := a.d.Release(t.Context(), a.r.Hold, driver.End{Last: last[a.r.Name]}); err != nil {
			t.Error(err)
		}
	}
	kinds := []driver.Kind{driver.Exclusive, driver.Fair, driver.Exclusive, driver.Write, driver.Read, driver.Write,
		driver.Leader, driver.Permits}
	for range 3 {
		for _, kind := range kinds {
			rises(newContender(t, d, kind, kind.Family().String()).get(), 1)
		}
		wide := newContender(t, d, driver.Exclusive, "exclusive")
		g, err := wide.p.Try(t.Context(), 5)
		if err != nil {
			t.Fatal(err)
		}
		wide.grant, wide.r.Token = g, g.Token
		rises(wide, 5)
	}
	if ttl := number(t, raw, "PTTL", "pawl:clock"); ttl < 86_400_000+3_500_000 {
		t.Errorf("the number is kept for %d ms, the clock needs an hour to pass it, and a day more is due", ttl)
	}
}

// A permit with several tokens can be handed off inside its process. Its release returns only its own unused tokens.
func TestPermitsGetTheirSpan(t *testing.T) {
	t.Parallel()
	const span = 1000
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	do(t, raw, "SET", "pawl:{pool}:token", "9000000000000000", "EX", "3600") // so that the clock raises no token
	acquire := func() *contender {
		a := newContender(t, d, driver.Permits, "pool", permits(1, 3))
		g, err := a.p.Try(t.Context(), span)
		if err != nil || g.Span != span {
			t.Fatalf("Try: %+v, %v", g, err)
		}
		a.r.Token = g.Token
		return a
	}
	first, second := acquire(), acquire()
	if err := d.Release(t.Context(), first.r.Hold, driver.End{Last: first.r.Token + 1}); err != nil {
		t.Fatal(err)
	}
	third := acquire()
	if second.r.Token < first.r.Token+span || third.r.Token < second.r.Token+span {
		t.Errorf("VIOLATION: spans of %d tokens begin at %d, %d and %d", span, first.r.Token, second.r.Token, third.r.Token)
	}
}

// A permit may be raised to a token that another one has reserved. The release of that one must not return the token.
func TestRaiseIntoTheSpanOfAnotherPermit(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	ahead := strconv.FormatInt(time.Now().Add(time.Hour).UnixMicro(), 10) // so that the clock raises no token
	do(t, raw, "SET", "pawl:{pool}:token", ahead, "EX", "3600")
	acquire := func() driver.Hold {
		a := newContender(t, d, driver.Permits, "pool", permits(1, 3))
		g, err := a.p.Try(t.Context(), 1000)
		if err != nil {
			t.Fatal(err)
		}
		a.r.Token = g.Token
		return a.r.Hold
	}
	first, second := acquire(), acquire()
	raised := second.Token + 500
	if err := d.Raise(t.Context(), first, raised); err != nil {
		t.Fatal(err)
	}
	if err := d.Release(t.Context(), second, driver.End{}); err != nil {
		t.Fatal(err)
	}
	if third := acquire(); third.Token <= raised {
		t.Errorf("VIOLATION: token %d after a raise to %d", third.Token, raised)
	}
}
