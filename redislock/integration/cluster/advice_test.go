package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests try the advice of docs/operations/redis.md and of Examine.

// wantAdvice waits until Examine has a finding that passes and contains text. Nodes learn of a change at different times.
func wantAdvice(t *testing.T, d *redislock.Driver, check, text string) {
	t.Helper()
	testkit.Retry(t, testkit.Timeout, "examine", func() error {
		all := d.Examine(t.Context(), 30*time.Second)
		found := slices.ContainsFunc(all, func(f driver.Finding) bool {
			return f.Check == check && f.Level == driver.Fine && strings.Contains(f.Why, text)
		})
		if !found {
			return fmt.Errorf("no finding %q passes with %q: %v", check, text, all)
		}
		return nil
	})
}

func TestAdvisedClusterSurvivesTheLossOfAPrimary(t *testing.T) {
	t.Parallel()
	c := locktest.AdvisedCluster(t)
	d := locktest.Open(t, c.URL, locktest.Confirmed())
	wantAdvice(t, d, "failover", "settings fit a TTL")
	wantAdvice(t, d, "cluster", "no node is known to be down")
	const ttl = time.Minute // longer than a failover on a busy machine
	lease := locktest.Lock(t, client(t, c, ttl), "orders")
	waiters := startWaiters(t, c, 3, "orders", lease, ttl)
	_, owner := c.Slot("orders")
	owner.InStep()
	owner.Kill()

	locks := pawl.New(d)
	locktest.Lock(t, locks, "orders}:1").Unlock() // in the slot of "orders"
	if second, err := locks.Mutex("orders").TryLock(t.Context()); err == nil {
		t.Fatalf("VIOLATION: granted beside the holder, with token %d after %d", second.Token(), lease.Token())
	}
	if err := lease.Unlock(); err != nil {
		t.Errorf("Unlock after the failover: %v", err)
	}
	waiters.Wait(time.Now().Add(ttl))
	wantAdvice(t, d, "cluster", "these nodes are down: "+owner.Addr+" (")
	wantAdvice(t, d, "failover", "min-replicas-to-write needs every replica")
}

func TestMinReplicasWithOneReplicaPreventsAFailover(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, redisadvice.Primaries, true, redisadvice.FailureMillis)
	redisadvice.ConfigureCluster(slices.Concat(c.Primaries, c.Replicas))
	d := locktest.Open(t, c.URL, nil)
	wantAdvice(t, d, "failover", "min-replicas-to-write needs every replica")
	_, owner := c.Slot("orders")
	owner.Kill()

	locks := pawl.New(d).With(pawl.Options{Wait: time.Second})
	testkit.Eventually(t, "a promoted replica that refuses locks", func() bool {
		err := locks.Mutex("orders").Do(t.Context(), func(context.Context) error { return nil })
		if err == nil {
			t.Fatal("a lock was granted")
		}
		return strings.Contains(err.Error(), "NOREPLICAS")
	})
	c.Replicas[slices.Index(c.Primaries, owner)].Do("CONFIG", "SET", "min-replicas-to-write", "0")
	locktest.Lock(t, locks, "orders").Unlock()
	wantAdvice(t, d, "failover", "a primary has no replica")
}

func TestExamineNamesOpenSlots(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 2, false, 60_000)
	d := locktest.Open(t, c.URL, nil)
	from, to := c.Primaries[0], c.Primaries[1]
	to.Do("CLUSTER", "SETSLOT", "7", "IMPORTING", from.ID())
	from.Do("CLUSTER", "SETSLOT", "7", "MIGRATING", to.ID())
	from.Do("CLUSTER", "SETSLOT", "8", "MIGRATING", to.ID())
	to.Do("CLUSTER", "SETSLOT", "9", "IMPORTING", from.ID())
	wantAdvice(t, d, "cluster", "these slots are open: 7, 8, 9 (")
}

func TestExamineNamesAPrimaryThatIsDown(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 2000)
	d := locktest.Open(t, c.URL, nil)
	c.Primaries[1].Kill()
	wantAdvice(t, d, "cluster", "these nodes are down: "+c.Primaries[1].Addr+" (")
	all := d.Examine(t.Context(), 30*time.Second)
	if !slices.ContainsFunc(all, func(f driver.Finding) bool { return f.Level == driver.Failure }) {
		t.Errorf("no check fails: %v", all)
	}
	if text := fmt.Sprint(all); strings.Contains(text, "privilege") || strings.Contains(text, "cannot be read") {
		t.Errorf("the findings blame the user: %s", text)
	}
}
