package redislock_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// The sorted set with the expiries of a shared lock can go before the lock: Redis 7.0 and earlier read the clock for
// each PEXPIRE of a script, and a full server may evict it. The holds must still end, although waiters extend the lock.
func TestSharedHoldsEndWithoutTheirExpiries(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, kind := range []driver.Kind{driver.Write, driver.Permits} {
		t.Run(kind.String(), func(t *testing.T) {
			name := kind.String()
			lock := "pawl:{" + name + "}"
			holder := newContender(t, d, kind, name, lasting(time.Hour)).get()
			do(t, raw, "DEL", lock+":holds")
			if err := newContender(t, d, kind, name, noWait).try(); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("%sa request beside the holder returned %v", testkit.ViolationIf(err == nil), err)
			}
			allKeysExpire(t, raw)

			do(t, raw, "DEL", lock+":holds")
			if err := d.Release(t.Context(), holder.r.Hold, driver.End{}); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("%sRelease of a hold that can no longer be renewed returned %v", testkit.ViolationIf(err == nil), err)
				do(t, raw, "DEL", lock)
			}

			newContender(t, d, kind, name, lasting(500*time.Millisecond)).get() // and never renewed
			do(t, raw, "DEL", lock+":holds")
			newContender(t, d, kind, name).acquireEventually().release()
		})
	}
}

// A released hold has given the lock its long TTL. The name must be free for another kind once the others have expired.
func TestSharedLockEndsWithItsLastHold(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	d := locktest.Open(t, s.URL, nil)
	kept := newContender(t, d, driver.Permits, "kept", lasting(time.Hour)).get()
	if err := d.Release(t.Context(), kept.r.Hold, driver.End{Keep: 100 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	for name, ttl := range map[string]time.Duration{"dead": 2 * time.Second, "alive": time.Hour} {
		long := newContender(t, d, driver.Read, name, lasting(2*time.Hour)).get()
		newContender(t, d, driver.Read, name, lasting(ttl)).get()
		long.release()
	}
	for _, name := range []string{"kept", "dead"} {
		testkit.Retry(t, 20*time.Second, "a mutex "+name, newContender(t, d, driver.Exclusive, name, noWait).try)
	}
	if err := newContender(t, d, driver.Write, "alive", noWait).try(); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa writer beside a reader: %v", testkit.ViolationIf(err == nil), err)
	}
}

// A name that is kept taken after its release is free when that time is over, also if nobody waited and the hold had
// lived longer.
func TestMinimumHoldEndsInTime(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, d := range []*redislock.Driver{locktest.Open(t, s.URL, nil), openRedisson(t, s.URL, nil)} {
		for _, kind := range testkit.AllKinds[:5] {
			a := newContender(t, d, kind, kind.String()).get()
			if err := d.Release(t.Context(), a.r.Hold, driver.End{Keep: 100 * time.Millisecond}); err != nil {
				t.Error(err)
			}
			rival := kind
			if kind == driver.Read {
				rival = driver.Write
			}
			testkit.Eventually(t, "the name is free", func() bool {
				return newContender(t, d, rival, a.r.Name, noWait).try() == nil
			})
		}
	}
}
