package server_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// A server that is killed and comes back has forgotten nothing: the holder holds, its tokens rise, waiters get in.
func testRestartKeepsHoldsAndWaiters(t *testing.T, s product, open openFunc) {
	d1, d2 := open(s, t), open(s, t)
	a := mustAcquire(t, d1, "x", time.Minute)
	b := mustWait(t, d2, "x", time.Minute)
	s.Kill()
	begun := time.Now()
	if err := d1.Renew(within(t, soon/2), []driver.Hold{a.Hold})[0]; err == nil || errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("Renew without a server: %v", err)
	}
	if took := time.Since(begun); took > soon {
		t.Errorf("Renew without a server took %v", took)
	}
	s.Restart()
	eventually(t, "renewed after the restart", func() bool { return renew(t, d1, a) == nil })
	if _, err := pawl.New(d2).Mutex("x").TryLock(within(t, soon)); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sTryLock of what is held since before the restart: %v", testkit.ViolationIf(err == nil), err)
	}
	mustRelease(t, d1, a)
	if err := b.get(within(t, soon)); err != nil {
		t.Fatalf("who waited during the restart: %v", err)
	}
	if b.Token <= a.Token {
		t.Errorf("VIOLATION: token %d follows %d", b.Token, a.Token)
	}
}

// A server that is killed right after a release may lose it: the name is then free when the hold expires. It loses
// neither a minimum hold nor the largest token.
func testCrashAfterReleaseKeepsTokensAndMinimumHolds(t *testing.T, s product, open openFunc) {
	const ttl = 2 * time.Second
	d := open(s, t)
	short, kept := mustAcquire(t, d, "short", ttl), mustAcquire(t, d, "kept", ttl)
	if err := d.Release(within(t, soon), kept.Hold, driver.End{Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	mustRelease(t, d, short)
	s.Kill()
	s.Restart()
	d = open(s, t)
	if err := try(t, d, "kept"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sTry for a name with a minimum hold of an hour: %v", testkit.ViolationIf(err == nil), err)
	}
	var next *contender
	eventually(t, "the name is free", func() bool {
		c, err := acquire(within(t, soon), d, "short", time.Minute)
		if err != nil && !errors.Is(err, driver.ErrHeld) {
			t.Fatal(err)
		}
		if err != nil {
			t.Logf("the release was forgotten: %v", err)
		}
		next = c
		return err == nil
	})
	if next.Token <= short.Token {
		t.Errorf("VIOLATION: token %d follows %d", next.Token, short.Token)
	}
}
