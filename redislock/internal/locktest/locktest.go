// Package locktest has the set-up that the tests of all Redis topologies and clients share: it opens drivers, acquires
// locks across a failover, and checks waiters for exclusion and token order. Package redistest starts the servers.
package locktest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Open opens a driver that is closed when the test ends.
func Open(t testing.TB, url string, opts *redislock.Options) *redislock.Driver {
	t.Helper()
	d, err := redislock.Open(t.Context(), url, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// Durable starts a server that keeps its data when it is killed. After a restart without it, pawl grants nothing for a TTL.
func Durable(t testing.TB, args ...string) *redistest.Server {
	t.Helper()
	return redistest.Start(t, append([]string{"--appendonly", "yes", "--appendfsync", "no"}, args...)...)
}

// Lock acquires a mutex and retries after errors, which are expected during a failover, while replicas lag, and while
// the members of a quorum are too new to vote.
func Lock(t testing.TB, c *pawl.Client, name string) (lease *pawl.Lease) {
	t.Helper()
	testkit.Retry(t, testkit.Timeout, "acquire "+name, func() (err error) {
		lease, err = c.Mutex(name).Lock(t.Context())
		return err
	})
	return lease
}

// Waiters is a group of goroutines that wait for one mutex and release it as soon as they acquire it. The test fails if
// two of them hold it at once, or if a token is not above the previous one.
type Waiters struct {
	t         testing.TB
	name      string
	wg        sync.WaitGroup
	holders   atomic.Int64
	lastToken atomic.Int64
}

// NewWaiters returns an empty group for the mutex name, which holder holds.
func NewWaiters(t testing.TB, name string, holder *pawl.Lease) *Waiters {
	w := &Waiters{t: t, name: name}
	w.lastToken.Store(holder.Token())
	return w
}

// Add starts a waiter that uses c.
func (w *Waiters) Add(c *pawl.Client) {
	w.wg.Go(func() {
		l := Lock(w.t, c, w.name)
		if n := w.holders.Add(1); n != 1 {
			w.t.Errorf("VIOLATION: %d holders of %q at once", n, w.name)
		}
		if before := w.lastToken.Swap(l.Token()); before >= l.Token() {
			w.t.Errorf("VIOLATION: token %d follows %d", l.Token(), before)
		}
		w.holders.Add(-1)
		if err := l.Unlock(); err != nil {
			w.t.Errorf("Unlock: %v", err)
		}
	})
}

// Wait blocks until every waiter has acquired and released. The test fails if that ends after deadline, which should be
// early enough that only notified waiters meet it.
func (w *Waiters) Wait(deadline time.Time) {
	w.t.Helper()
	w.wg.Wait()
	if late := time.Since(deadline); late > 0 {
		w.t.Errorf("the waiters finished %v after their deadline: they were not notified", late)
	}
}

// SentinelTTL is the shortest TTL of a conformance suite over Sentinel. A request has no more time than its TTL, and on
// a busy machine a second is too little for one that must first ask a Sentinel and connect.
const SentinelTTL = 3 * time.Second

// SteadySentinel starts Sentinels for a test that expects no failover. They do not take a busy primary for a failed one.
func SteadySentinel(t testing.TB) *redistest.Sentinel {
	t.Helper()
	s := redistest.NewSentinel(t)
	for _, x := range s.Sentinels {
		x.Do("SENTINEL", "SET", "mymaster", "down-after-milliseconds", "60000")
	}
	return s
}
