package goredis_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// fencedCounter is a resource that is read and later written back. Two holders would lose updates but for its gate.
type fencedCounter struct {
	holders, overlaps, writes atomic.Int64

	mu    sync.Mutex
	gate  fence.Gate
	value int64
}

func (c *fencedCounter) increment(lease *pawl.Lease) error {
	if c.holders.Add(1) > 1 {
		c.overlaps.Add(1)
	}
	defer c.holders.Add(-1)
	var read int64
	if err := c.access(lease, func() { read = c.value }); err != nil {
		return err
	}
	time.Sleep(20 * time.Millisecond)
	return c.access(lease, func() {
		c.value = read + 1
		c.writes.Add(1)
	})
}

func (c *fencedCounter) access(lease *pawl.Lease, f func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.gate.Claim("counter", lease)
	if err == nil {
		f()
	}
	return err
}

// countDuring increments a counter over every library while failOver runs, and checks that no update is lost. It
// returns how often two holders overlapped.
func countDuring(t *testing.T, s *redistest.Sentinel, failOver func()) (overlaps int64) {
	all := sentinelWays(t, s)
	all["a client that stays with the old primary"] = openURL(t, s.Primary().URL, nil)
	var counter fencedCounter
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer wg.Wait()
	defer stop()
	for _, d := range all {
		// A hold that the new primary has copied, and that was released at the old one, blocks for its TTL.
		mutex := locksOver(t, d).With(pawl.Options{TTL: 5 * time.Second}).Mutex("counter")
		wg.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				lease, err := mutex.Lock(ctx)
				if err != nil {
					continue
				}
				err = counter.increment(lease)
				if err != nil && !errors.Is(err, fence.ErrStale) {
					t.Error(err)
				}
				lease.Unlock()
			}
		})
	}
	awaitWrites := func() {
		before := counter.writes.Load()
		testkit.Eventually(t, "further increments", func() bool { return counter.writes.Load() > before+20 })
	}
	awaitWrites()
	failOver()
	awaitWrites()
	stop()
	wg.Wait()
	t.Logf("%d increments, %d overlaps", counter.writes.Load(), counter.overlaps.Load())
	if counter.value != counter.writes.Load() {
		t.Errorf("VIOLATION: the counter is %d after %d increments", counter.value, counter.writes.Load())
	}
	return counter.overlaps.Load()
}

// sentinelFailover sends SENTINEL FAILOVER, and waits until the old primary is a replica.
func sentinelFailover(t *testing.T, s *redistest.Sentinel, old *redistest.Server) {
	s.Whole()
	s.Sentinels[0].Do("SENTINEL", "FAILOVER", "mymaster")
	testkit.Eventually(t, "a demoted primary", func() bool { return old.Is("slave") })
}

// SENTINEL FAILOVER promotes a replica about ten seconds before it demotes the primary. Meanwhile both grant locks.
func TestFencedCounterIsExactInAManualFailover(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	overlaps := countDuring(t, s, func() { sentinelFailover(t, s, s.Primary()) })
	if overlaps == 0 {
		t.Error("no holders overlapped, so fencing was not tested")
	}
}

// The steps are those of docs/redis.md.
func TestDocumentedManualFailoverKeepsExclusion(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	leases := map[string]*pawl.Lease{}
	for name, d := range sentinelWays(t, s) {
		leases[name] = locktest.Lock(t, locksOver(t, d), name)
	}
	overlaps := countDuring(t, s, func() {
		old := s.Primary()
		old.Do("CONFIG", "SET", "min-replicas-to-write", "99")
		old.InStep()
		sentinelFailover(t, s, old)
		old.Do("CONFIG", "SET", "min-replicas-to-write", "0")
	})
	if overlaps > 0 {
		t.Errorf("VIOLATION: holders overlapped %d times", overlaps)
	}
	for name, lease := range leases {
		if err := lease.Unlock(); err != nil {
			t.Errorf("%s: Unlock of a lease from before the failover: %v", name, err)
		}
	}
}
