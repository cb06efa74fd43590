package sentinel_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// These tests try the advice of docs/operations/redis.md and of Examine.

// findings returns what Examine finds at a level.
func findings(t *testing.T, d *redislock.Driver, level driver.Level) string {
	all := d.Examine(t.Context(), 30*time.Second)
	return fmt.Sprint(slices.DeleteFunc(all, func(f driver.Finding) bool { return f.Level != level }))
}

func TestAdvisedSentinelSurvivesTheLossOfAPrimary(t *testing.T) {
	t.Parallel()
	s := locktest.AdvisedSentinel(t)
	d := locktest.Open(t, s.URL, locktest.Confirmed())
	if advice := findings(t, d, driver.Fine); strings.Contains(advice, "add a replica") {
		t.Errorf("with two replicas: %s", advice)
	}
	const ttl = time.Minute // longer than a failover on a busy machine
	lease := locktest.Lock(t, client(t, s, ttl), "orders")
	waiters := locktest.NewWaiters(t, "orders", lease)
	for range 3 {
		waiters.Add(client(t, s, ttl))
	}
	old := s.Primary()
	old.InStep()
	old.Kill()

	locks := pawl.New(d)
	locktest.Lock(t, locks, "invoices").Unlock()
	if second, err := locks.Mutex("orders").TryLock(t.Context()); err == nil {
		t.Fatalf("VIOLATION: granted beside the holder, with token %d after %d", second.Token(), lease.Token())
	}
	if err := lease.Unlock(); err != nil {
		t.Errorf("Unlock after the failover: %v", err)
	}
	waiters.Wait(time.Now().Add(ttl))
	advice := findings(t, d, driver.Fine)
	for _, want := range []string{"min-replicas-to-write needs every replica", "every replica of a primary must confirm"} {
		if !strings.Contains(advice, want) {
			t.Errorf("with one replica left, no finding passes with %q: %s", want, advice)
		}
	}
}

func TestExamineFailsIfTooFewReplicasCanConfirm(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	d := locktest.Open(t, s.URL, &redislock.Options{Replicas: 2})
	if failures := findings(t, d, driver.Failure); failures != "[]" {
		t.Errorf("with both replicas: %s", failures)
	}
	s.Servers[2].Kill()
	testkit.Eventually(t, "a failure that counts the replicas", func() bool {
		return strings.Contains(findings(t, d, driver.Failure), "1 of the 2 replicas")
	})
	if _, err := pawl.New(d).Mutex("orders").TryLock(t.Context()); err == nil {
		t.Error("a lock was granted")
	}
}
