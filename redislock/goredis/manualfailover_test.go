package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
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

// countDuring increments a counter over all drivers while failOver runs, and checks that no update is lost. It
// returns how often two holders overlapped.
func countDuring(t *testing.T, s *redistest.Sentinel, all drivers, failOver func()) (overlaps int64) {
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

// SENTINEL FAILOVER promotes a replica about ten seconds before it demotes the primary. Meanwhile both grant locks. The
// servers lack the advised settings, which would end that sooner.
func TestFencedCounterIsExactInAManualFailover(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	overlaps := countDuring(t, s, sentinelWays(t, s, nil), func() {
		old := s.Primary()
		s.Whole()
		s.Sentinels[0].Do("SENTINEL", "FAILOVER", "mymaster")
		testkit.Eventually(t, "a demoted primary", func() bool { return old.Is("slave") })
	})
	if overlaps == 0 {
		t.Error("no holders overlapped, so fencing was not tested")
	}
}

func TestDocumentedManualFailoverKeepsExclusionAndLeases(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "included.conf") // A server reads it when it starts.
	writeFile(t, config, "")
	s := locktest.AdvisedSentinel(t, "--include", config)
	slowDownCopies(s)
	ways := func(o *redislock.Options) drivers { return sentinelWays(t, s, o) }
	keepsLeases(t, bothWays(ways), s.Primary(), func() {
		overlaps := countDuring(t, s, bothWays(ways), func() { failOverManually(t, s, config) })
		if overlaps > 0 {
			t.Errorf("VIOLATION: holders overlapped %d times", overlaps)
		}
	})
}

// slowDownCopies makes a snapshot or a full copy take 40 s, as for some gigabytes of the application's data. That is
// longer than the default TTL.
func slowDownCopies(s *redistest.Sentinel) {
	s.Primary().Do("EVAL", "for i = 1, 400 do redis.call('SET', 'app:' .. i, i) end", "0")
	for _, server := range s.Servers {
		server.Do("CONFIG", "SET", "rdb-key-save-delay", "100000")  // in microseconds
		server.Do("CONFIG", "SET", "repl-diskless-sync-delay", "5") // the default
		server.Do("CONFIG", "SET", "save", "3600 1")                // likewise
	}
}

// failOverManually follows the page. config is a part of the old primary's configuration.
func failOverManually(t *testing.T, s *redistest.Sentinel, config string) {
	steps := redisadvice.Follow(t, "../../docs/operations/redis.md", "Fail over manually")
	old := s.Primary()
	steps.Run(old, "CONFIG SET min-replicas-to-write 99")
	steps.Run(old, `CONFIG SET save ""`)

	steps.Next("Wait until the `offset` of every replica")
	old.InStep()

	steps.Next("Stop the primary")
	process, err := os.FindProcess(old.PID())
	if err == nil {
		err = process.Signal(syscall.SIGTERM) // as a service manager does
	}
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the end of the primary", func() bool { return process.Signal(syscall.Signal(0)) != nil })

	named := steps.Run(s.Sentinels[0], "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
	steps.Next("Only if that still names the old primary")
	if strings.Contains(named, strconv.Itoa(old.Port())) {
		steps.Run(s.Sentinels[0], "SENTINEL FAILOVER mymaster")
	}

	steps.Next("When the Sentinels name the new primary, add `replicaof`")
	writeFile(t, config, fmt.Sprintln("replicaof 127.0.0.1", s.Primary().Port()))
	old.Restart()
	if !old.Is("slave") {
		t.Error("the old primary has not started as a replica")
	}
}

func writeFile(t *testing.T, path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
