package state_test

import (
	"math"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/state"
)

// wantTokenAbove acquires r at now, while the wall clock is too far behind to raise the token.
func wantTokenAbove(t *testing.T, r *state.Record, now, used int64) {
	t.Helper()
	s := at(now, "p")
	s.Wall = 0
	if h := acquire(t, r, s, ask(driver.Exclusive, "a")); h.Token <= used {
		t.Errorf("VIOLATION: token %d follows %d", h.Token, used)
	}
}

func TestRequestThatIsRepeatedAfterItsExpiryGetsNewTokens(t *testing.T) {
	r, h := holding(t, driver.Exclusive)
	wantTokenAbove(t, r, h.Until, h.Top)
}

func TestReleaseOfAnExpiredHoldReturnsNoTokens(t *testing.T) {
	r, h := holding(t, driver.Exclusive)
	wantRefusal(t, "Release", r.Release(at(h.Until, "p"), named(h), driver.End{}), driver.ErrNotHeld)
	wantTokenAbove(t, r, h.Until, h.Top)
}

func TestForceReleaseOfAMinimumHoldReturnsNoTokens(t *testing.T) {
	r, h := holding(t, driver.Exclusive)
	check(t, r.Release(at(2, "p"), named(h), driver.End{Last: h.Top, Keep: time.Hour}))
	check(t, r.Release(at(3, "q"), named(r.Holds[0]), driver.End{}))
	wantTokenAbove(t, r, 4, h.Top)
}

func TestGrantHasOnlyTokensThatAreReservedAndUnused(t *testing.T) {
	r, h := holding(t, driver.Exclusive)
	if g := r.Grant(h, ask(driver.Exclusive, "a"), 2*span, 0); g.Span != span {
		t.Errorf("VIOLATION: a repeated request gets %d tokens, and its first copy reserved %d", g.Span, span)
	}
	var g driver.Grant
	check(t, r.Attach(at(2, "q"), named(h), &g))
	if g.Span != 1 {
		t.Errorf("VIOLATION: Attach grants %d tokens, which the first holder may have used", g.Span)
	}
}

func TestTokensDoNotOverflow(t *testing.T) {
	r := &state.Record{Last: state.LargestToken}
	wantRefusal(t, "a token after the largest", try(r, at(1, "p"), driver.Exclusive), driver.ErrInvalid)

	r = &state.Record{Last: 5}
	h, err := r.Try(at(1, "p"), ask(driver.Exclusive, "a"), math.MaxInt, time.Second) // valid where int has 32 bits
	if err == nil && h.Top < h.Token {
		t.Errorf("VIOLATION: the tokens from %d to %d are reserved", h.Token, h.Top)
	}
}
