package redislock_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// Between two holders of a mutex only its queue exists. A request for a shared lock of that name then meets waiters
// that have no weight.
func TestSharedRequestBehindWaitersOfAMutex(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for layout, d := range map[string]*redislock.Driver{
		"pawl": locktest.Open(t, s.URL, nil), "redisson": openRedisson(t, s.URL, nil),
	} {
		for _, kind := range []driver.Kind{driver.Write, driver.Permits} {
			name := layout + " " + kind.String()
			t.Run(name, func(t *testing.T) {
				holder, waiter := newContender(t, d, driver.Exclusive, name).get(), newContender(t, d, driver.Exclusive, name)
				waiter.refused()
				do(t, raw, "DEL", name, "pawl:{"+name+"}") // as its expiry does
				other := newContender(t, d, kind, name, noWait)
				if err := other.try(); err == nil { // the waiter was too slow to subscribe
					other.release()
				} else if !errors.Is(err, driver.ErrHeld) {
					t.Errorf("the request returned %v, want ErrHeld", err)
				}
				allKeysExpire(t, raw)
				if layout == "redisson" && kind == driver.Permits { // its semaphores stay
					waiter.leave()
					return
				}
				if waiter.acquireEventually(); waiter.grant.Token <= holder.grant.Token {
					t.Errorf("VIOLATION: token %d follows %d", waiter.grant.Token, holder.grant.Token)
				}
				waiter.release()
			})
		}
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
