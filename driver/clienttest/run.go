package clienttest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// run is one run of one case: a fresh name, and the clients made for it.
type run struct {
	h       Harness
	subtest subtest
	tb      testing.TB
	ctx     context.Context // ends long after any case should
	name    string
	began   time.Time

	doublings int // how often the short TTL was doubled
	cancel    context.CancelFunc

	mu    sync.Mutex
	nodes []*node
	ended bool // the test may have returned, so a report would panic
}

// node is one client with a driver of its own: another process.
type node struct {
	*pawl.Client
	*link

	recordMu sync.Mutex
	events   []pawl.Event
	logged   bytes.Buffer
}

// eventsOf returns the events of one kind so far.
func (n *node) eventsOf(op pawl.Op) (es []pawl.Event) {
	n.recordMu.Lock()
	defer n.recordMu.Unlock()
	for _, e := range n.events {
		if e.Op == op {
			es = append(es, e)
		}
	}
	return es
}

// warned returns how often the log contains text.
func (n *node) warned(text string) int {
	n.recordMu.Lock()
	defer n.recordMu.Unlock()
	return strings.Count(n.logged.String(), text)
}

// Write receives the client's log.
func (n *node) Write(b []byte) (int, error) {
	n.recordMu.Lock()
	defer n.recordMu.Unlock()
	return n.logged.Write(b)
}

func newRun(t testing.TB, h Harness, l subtest) *run {
	c := &run{h: h, subtest: l, tb: t, name: freshName(), began: time.Now()}
	c.ctx, c.cancel = context.WithTimeout(context.Background(), time.Minute+40*h.MinTTL+4*h.Slack)
	return c
}

func freshName() string { return "clienttest-" + strings.ToLower(rand.Text()[:12]) }

// cleanUp closes the clients, also after a failure.
func (c *run) cleanUp() {
	c.cancel()
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		wg.Go(func() { n.Client.Close() })
	}
	wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
}

// failf ends the case and prints the guarantee that was violated.
func (c *run) failf(format string, args ...any) {
	c.tb.Helper()
	c.whileRunning(func() {
		c.tb.Helper()
		c.tb.Fatalf("%s", c.message(format, args...))
	})
	runtime.Goexit()
}

// errorf is failf for goroutines of a case: it does not end the case.
func (c *run) errorf(format string, args ...any) {
	c.tb.Helper()
	c.whileRunning(func() {
		c.tb.Helper()
		c.tb.Errorf("%s", c.message(format, args...))
	})
}

// whileRunning calls report unless the case has ended. A case that fails cannot wait for its goroutines, since they may
// be stuck in the driver under test.
func (c *run) whileRunning(report func()) {
	c.tb.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		report()
	}
}

func (c *run) message(format string, args ...any) string {
	return fmt.Sprintf("%s\n\tcase %s: %s", fmt.Sprintf(format, args...), c.subtest, c.subtest.Sentence)
}

// node creates another client. Its TTL is long unless o sets one.
func (c *run) node(o pawl.Options) *node {
	c.tb.Helper()
	return c.nodeOver(c.h.Open(c.tb), o)
}

// proxiedNode is node for a client behind a Proxy. The Proxy is nil if the harness has none.
func (c *run) proxiedNode(o pawl.Options) (*node, Proxy) {
	c.tb.Helper()
	if c.h.OpenProxied == nil {
		return c.node(o), nil
	}
	d, proxy := c.h.OpenProxied(c.tb)
	return c.nodeOver(d, o), proxy
}

func (c *run) nodeOver(d driver.Driver, o pawl.Options) *node {
	n := &node{link: newLink(d)}
	base := pawl.Options{TTL: c.longTTL(), Logger: slog.New(slog.NewTextHandler(n, nil)), OnEvent: func(e pawl.Event) {
		n.recordMu.Lock()
		defer n.recordMu.Unlock()
		n.events = append(n.events, e)
	}}
	n.Client = pawl.New(n.link.driver()).With(base).With(o)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

// newNodes creates n clients.
func (c *run) newNodes(n int, o pawl.Options) []*node {
	c.tb.Helper()
	var ns []*node
	for range n {
		ns = append(ns, c.node(o))
	}
	return ns
}

// Close closes the client, and with it the link.
func (n *node) Close() error { return n.Client.Close() }

// lock returns the lock name as the case's variant.
func (c *run) lock(n *node, name string) pawl.Locker { return c.subtest.lock(n.Client, name) }

// longTTL outlasts every case. shortTTL is for the cases that wait for an expiry.
func (c *run) longTTL() time.Duration  { return max(30*time.Second, 10*c.h.MinTTL) }
func (c *run) shortTTL() time.Duration { return c.h.MinTTL << c.doublings }

// slack returns how long something may take that is due at once.
func (c *run) slack() time.Duration { return c.h.Slack }

func (c *run) fakeTime() bool { return c.h.Bubble != nil }

// pause sleeps long enough to show that something does not happen.
func (c *run) pause() { time.Sleep(100 * time.Millisecond) }

// retryIfSlow is for cases that must act before a short TTL ends. f returns false if the machine was too slow for a
// verdict; it then runs again with twice the TTL and a new name.
func (c *run) retryIfSlow(f func() bool) {
	c.tb.Helper()
	for c.doublings = 0; c.doublings < 6; c.doublings++ {
		if f() {
			return
		}
		c.name = freshName()
	}
	c.failf("leases end too early even with a TTL of %v: they are not kept alive, or the machine is very slow",
		c.shortTTL())
}

// within polls ok, and fails the case unless it returns true within due plus the slack.
func (c *run) within(due time.Duration, what string, ok func() bool) {
	c.tb.Helper()
	for end := time.Now().Add(due + c.slack()); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			c.failf("not within %v: %s", due+c.slack(), what)
		}
	}
}

// acquire acquires l, and fails the case unless that succeeds within due plus the slack.
func (c *run) acquire(l pawl.Locker, due time.Duration) *pawl.Lease {
	c.tb.Helper()
	ctx, stop := context.WithTimeout(c.ctx, due+c.slack())
	defer stop()
	for {
		lease, err := l.Lock(ctx)
		switch {
		case err == nil:
			return lease
		case ctx.Err() != nil || !slow(err):
			c.failf("should have acquired within %v: %v", due+c.slack(), err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// enqueue calls wait in a new goroutine, and returns when n has one more waiter. wait must request a lock that has another
// holder, so a grant is a violation. The channel is closed when wait has returned.
func (c *run) enqueue(n *node, wait func()) <-chan struct{} {
	c.tb.Helper()
	waiters, grants := n.waiting(), n.grants.Load()
	done := c.start(1, func(int) { wait() })
	c.within(0, "the waiter is queued", func() bool { return n.waiting() > waiters || n.grants.Load() > grants })
	if n.grants.Load() > grants {
		c.failf("%sa waiter acquired a lock that has another holder", c.violation())
	}
	return done
}

// enqueueLock is enqueue for l.Lock. The channel receives the lease.
func (c *run) enqueueLock(n *node, l pawl.Locker) <-chan *pawl.Lease {
	c.tb.Helper()
	got := make(chan *pawl.Lease, 1)
	c.enqueue(n, func() { got <- <-c.lockAsync(func() (*pawl.Lease, error) { return l.Lock(c.ctx) }) })
	return got
}

// slow reports whether err may come from a backend that took longer than the TTL.
func slow(err error) bool {
	return errors.Is(err, pawl.ErrUnknown) || errors.Is(err, pawl.ErrLost) || errors.Is(err, driver.ErrNotDone)
}

// release unlocks l. It ignores an unknown outcome, since the next acquisition shows whether the release was applied.
func (c *run) release(l interface{ Unlock() error }) {
	c.tb.Helper()
	if err := l.Unlock(); err != nil && !errors.Is(err, pawl.ErrUnknown) {
		c.failf("Unlock: %v", err)
	}
}

// mustBeHeld fails the case unless TryLock returns ErrHeld.
func (c *run) mustBeHeld(l pawl.Locker) {
	c.tb.Helper()
	if lease, err := l.TryLock(c.ctx); err == nil {
		lease.Unlock()
		c.failf("%sTryLock acquired a lock that has another holder", c.violation())
	} else if !errors.Is(err, pawl.ErrHeld) || errors.Is(err, pawl.ErrUnavailable) {
		c.failf("TryLock of what another holds: got %v, want ErrHeld", err)
	}
}

// mustBe fails the case unless err matches all of targets. A success in place of a refusal is a violation.
func (c *run) mustBe(what string, err error, targets ...error) {
	c.tb.Helper()
	if errors.Is(err, pawl.ErrUnavailable) && !strings.Contains(err.Error(), pawl.ErrUnavailable.Error()) {
		c.failf("%s: the error of an outage does not say %q: %v", what, pawl.ErrUnavailable, err)
	}
	for _, t := range targets {
		if !errors.Is(err, t) {
			c.failf("%s%s: got %v, want %v", c.violationIfAccepted(err, targets...), what, err, t)
		}
	}
}

// mustNotAcquire is mustBe for a wait that ends with another error than ErrHeld while the lock has another holder.
func (c *run) mustNotAcquire(what string, err, target error) {
	c.tb.Helper()
	if err == nil {
		c.failf("%s%s: it acquired a lock that has another holder", c.violation(), what)
	}
	c.mustBe(what, err, target)
}

// mustEnd fails the case unless done is closed within due plus the slack.
func (c *run) mustEnd(what string, done <-chan struct{}, due time.Duration) {
	c.tb.Helper()
	if !closedWithin(done, due+c.slack()) {
		c.failf("%s: not over within %v", what, due+c.slack())
	}
}

// mustExpire is mustEnd for the context of l, a lease with a short TTL that is not renewed. It is a violation if l is
// still valid by then.
func (c *run) mustExpire(what string, l *pawl.Lease, done <-chan struct{}) {
	c.tb.Helper()
	timeout := c.shortTTL() + c.slack()
	if !closedWithin(done, timeout) {
		c.failf("%s%s: not over within %v", testkit.ViolationIf(l.Err() == nil), what, timeout)
	}
}

func closedWithin(done <-chan struct{}, timeout time.Duration) bool {
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

// criticalSection checks exclusion and token order among the holders that run it.
type criticalSection struct {
	c       *run
	holders atomic.Int64
	count   atomic.Int64 // incremented by a load and a store, so overlapping holders lose updates
	token   atomic.Int64

	visits atomic.Int64 // incremented atomically
}

// visit runs the critical section once, as the holder with the given token.
func (r *criticalSection) visit(token int64) {
	if n := r.holders.Add(1); n != 1 {
		r.c.errorf("%s%d holders at once", r.c.violation(), n)
	}
	if before := r.token.Swap(token); before >= token && token != 0 {
		r.c.errorf("%sthe token %d of a holder is followed by %d", r.c.violation(), before, token)
	}
	n := r.count.Load()
	time.Sleep(time.Millisecond)
	r.count.Store(n + 1)
	r.visits.Add(1)
	r.holders.Add(-1)
}

// done fails the case unless the counter shows n visits.
func (r *criticalSection) done(n int) {
	r.c.tb.Helper()
	if got := r.count.Load(); got != int64(n) {
		r.c.failf("%s%d of %d visits are in the counter", r.c.violationIf(got != r.visits.Load()), got, n)
	}
}

// tokenOf returns the fencing token that ctx's lease of a name carries.
func tokenOf(ctx context.Context, name string) int64 { return pawl.FromContext(ctx, name).Token() }

var allKinds = []driver.Kind{driver.Exclusive, driver.Fair, driver.Read, driver.Write, driver.Permits, driver.Leader,
	driver.Once}
