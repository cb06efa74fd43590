package clienttest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var serverCases = []Case{
	{
		Name: "frozen",
		Sentence: "While the server does not respond, a lock call ends with its context and is not ErrHeld, and a " +
			"lease is lost in time. Locks work again when it resumes.",
		variants: []variant{mutex},
		needs:    freezes,
		check: func(c *run) {
			o := pawl.Options{TTL: c.shortTTL()}
			a, b := c.node(o), c.node(o)
			l := c.acquire(c.lock(a, c.name), 0)
			c.release(c.acquire(c.lock(b, c.name+"-other"), 0)) // it is connected
			resume := c.h.Freeze(c.tb)
			defer resume()
			ctx, stop := context.WithTimeout(c.ctx, 300*time.Millisecond)
			defer stop()
			start := time.Now()
			_, err := c.lock(b, c.name).TryLock(ctx)
			if d := time.Since(start); d > 300*time.Millisecond+c.slack() {
				c.failf("TryLock with 300 ms returned after %v", d)
			}
			if err == nil || errors.Is(err, pawl.ErrHeld) {
				c.failf("%sTryLock without a response: got %v", testkit.ViolationIf(err == nil && l.Err() == nil), err)
			}
			c.mustExpire("a lease that cannot be renewed", l, l.Done())
			c.mustBe("the lease", l.Err(), pawl.ErrLost)
			resume()
			c.recovers(b, l.Token())
			c.mustBe("Unlock of the lost lease", l.Unlock(), pawl.ErrLost)
		},
	},
	{
		Name: "killed",
		Sentence: "While the server is down, a lock call returns an error other than ErrHeld, and a lease is lost in " +
			"time. After its restart locks work and tokens have not decreased.",
		variants: []variant{mutex},
		needs:    kills,
		check: func(c *run) {
			o := pawl.Options{TTL: c.shortTTL()}
			a, b := c.node(o), c.node(o)
			l := c.acquire(c.lock(a, c.name), 0)
			c.release(c.acquire(c.lock(b, c.name+"-other"), 0))
			restart := c.h.Kill(c.tb)
			defer restart()
			ctx, stop := context.WithTimeout(c.ctx, 300*time.Millisecond)
			defer stop()
			_, err := c.lock(b, c.name).TryLock(ctx)
			if err == nil || errors.Is(err, pawl.ErrHeld) {
				c.failf("%sTryLock of a dead server: got %v", testkit.ViolationIf(err == nil && l.Err() == nil), err)
			}
			c.mustExpire("a lease that cannot be renewed", l, l.Done())
			restart()
			c.recovers(b, l.Token())
			c.mustBe("Unlock of the lost lease", l.Unlock(), pawl.ErrLost)
		},
	},
	{
		Name: "killed under a waiter",
		Sentence: "A waiter that is queued when the server goes down notices that within a few seconds, and ends with " +
			"ErrUnavailable and not with ErrHeld.",
		with:  mutex.with,
		needs: kills,
		check: func(c *run) {
			for range 3 { // The machine may be slow.
				if c.killUnderWaiters() {
					return
				}
				c.name = freshName()
			}
			c.failf("a waiter with a long TTL has sent no request within %v of an outage", noticeLimit)
		},
	},
	{
		Name: "killed under a leader",
		Sentence: "A leader stops in time when the server is down, and when it is back somebody leads again, " +
			"with a larger term.",
		with:  []driver.Kind{driver.Leader},
		needs: kills,
		check: func(c *run) {
			nodes := c.newNodes(2, pawl.Options{TTL: c.shortTTL()})
			ctx, stop := context.WithCancel(c.ctx)
			defer stop()
			var starts, stops, term atomic.Int64
			var leader atomic.Pointer[pawl.Lease]
			var wg sync.WaitGroup
			for _, n := range nodes {
				wg.Go(func() {
					err := n.Election(c.name).Run(ctx, "v", func(ctx context.Context) error {
						l := pawl.FromContext(ctx, c.name)
						leader.Store(l)
						starts.Add(1)
						defer stops.Add(1)
						if before := term.Swap(l.Token()); before >= l.Token() {
							c.errorf("%sthe term %d is followed by %d", testkit.ViolationIf(l.Err() == nil), before, l.Token())
						}
						<-ctx.Done()
						return nil
					})
					c.endsWith("Run", err, context.Canceled)
				})
			}
			c.within(0, "somebody leads", func() bool { return starts.Load() == 1 })
			restart := c.h.Kill(c.tb)
			defer restart()
			c.mustExpire("a term that cannot be renewed", leader.Load(), leader.Load().Done())
			c.within(0, "the leader has stopped", func() bool { return stops.Load() == 1 })
			restart()
			c.within(4*c.shortTTL(), "somebody leads again", func() bool { return starts.Load() > 1 })
			stop()
			wg.Wait()
			if starts.Load() != stops.Load() {
				c.failf("%d starts and %d stops", starts.Load(), stops.Load())
			}
		},
	},
	{
		Name: "killed under a run",
		Sentence: "If the server was down during a Once, its caller gets an error unless the result was recorded, and all " +
			"later callers get the recorded result.",
		with:  []driver.Kind{driver.Once},
		needs: kills,
		check: func(c *run) {
			o := pawl.Options{TTL: c.shortTTL()}
			a, b := c.node(o), c.node(o)
			c.release(c.acquire(c.subtest.lock(b.Client, c.name+"-other"), 0)) // it is connected
			_, first := pawl.Once(c.ctx, a.Client, c.name, c.longTTL(), func(ctx context.Context) (order, error) {
				restart := c.h.Kill(c.tb)
				defer restart()
				c.mustExpire("the context of a run without a server", pawl.FromContext(ctx, c.name), ctx.Done())
				return order{ID: 1}, nil
			})
			var got order
			c.within(4*c.shortTTL(), "the next caller gets a result", func() bool {
				var err error
				got, err = pawl.Once(c.ctx, b.Client, c.name, c.longTTL(), func(context.Context) (order, error) {
					return order{ID: 2}, nil
				})
				return err == nil
			})
			if first == nil && got.ID != 1 { // After ErrLost, the result may have been recorded at a second try.
				c.failf("%sthe first caller was told %v, the next got %+v", c.violation(), first, got)
			}
			later, err := pawl.Once(c.ctx, c.node(o).Client, c.name, c.longTTL(), func(context.Context) (order, error) {
				return order{ID: 3}, nil
			})
			if err != nil || later != got {
				c.failf("%slater: got %+v, %v, want %+v", testkit.ViolationIf(err == nil), later, err, got)
			}
		},
	},
	{
		Name:     "killed under a schedule",
		Sentence: "A schedule runs nothing while the server is down, and continues after its restart.",
		with:     []driver.Kind{driver.Exclusive, driver.Once},
		needs:    kills,
		check: func(c *run) {
			ctx, stop := context.WithCancel(c.ctx)
			defer stop()
			var in, runs atomic.Int64
			var wg sync.WaitGroup
			for _, n := range c.newNodes(2, pawl.Options{TTL: c.shortTTL()}) {
				wg.Go(func() {
					err := n.Schedule(c.name, time.Second).Run(ctx, func(ctx context.Context) error {
						if in.Add(1) != 1 {
							c.errorf("VIOLATION: two runs at once")
						}
						defer in.Add(-1)
						runs.Add(1)
						return nil
					})
					c.endsWith("Run", err, context.Canceled)
				})
			}
			c.within(2*time.Second, "a tick is run", func() bool { return runs.Load() > 0 })
			restart := c.h.Kill(c.tb)
			defer restart()
			atKill := runs.Load()
			time.Sleep(3 * time.Second)
			before := runs.Load()
			if before > atKill+1 { // one was in progress
				c.failf("VIOLATION: %d runs while the server was down", before-atKill)
			}
			restart()
			c.within(4*c.shortTTL()+2*time.Second, "two more ticks are run", func() bool {
				return runs.Load() >= before+2
			})
			stop()
			wg.Wait()
		},
	},
	{
		Name: "the same errors in every call",
		Sentence: "In an outage every call fails with ErrUnavailable, or with ErrUnknown if a write may have been " +
			"applied.",
		with:  mutex.with,
		last:  true,
		check: (*run).everyCallInAnOutage,
	},
}

// noticeLimit is how soon a waiter tries again in an outage. It has no slack, which would hide a waiter that only polls.
const noticeLimit = 5 * time.Second

// killUnderWaiters kills the server under two waiters: one that ends with its TTL, and one that ends with its context.
// It reports whether the second has tried again within noticeLimit.
func (c *run) killUnderWaiters() (inTime bool) {
	blocker := c.acquire(c.node(pawl.Options{}).Mutex(c.name), 0)
	defer blocker.Unlock()
	nodes := []*node{c.node(pawl.Options{TTL: c.shortTTL()}), c.node(pawl.Options{})}
	ctx, stop := context.WithCancel(c.ctx)
	defer stop()
	var errs [2]error
	var ended [2]<-chan struct{}
	for k, n := range nodes {
		ended[k] = c.enqueue(n, func() {
			for n.waiting() == 0 && ctx.Err() == nil { // On a slow machine, a short TTL may end before it is queued.
				errs[k] = unlock(n.Mutex(c.name).Lock(ctx))
				c.pause()
			}
		})
	}
	time.Sleep(500 * time.Millisecond) // Some drivers try again when their subscription begins.

	long := nodes[1]
	before := long.tries.Load()
	restart := c.h.Kill(c.tb)
	defer restart()
	killed := time.Now()
	for long.tries.Load() == before && time.Since(killed) < noticeLimit {
		time.Sleep(5 * time.Millisecond)
	}
	inTime = long.tries.Load() != before
	c.mustEnd("a Lock with a short TTL", ended[0], noticeLimit+c.shortTTL())
	// A TryLock beside a waiter gets the waiter's last refusal, until the client knows of the outage. That may take
	// the timeouts of a request and of its cleanup.
	c.within(3*noticeLimit, "the waiter with a long TTL has noticed the outage", func() bool {
		return !errors.Is(unlock(long.Mutex(c.name).TryLock(c.ctx)), pawl.ErrHeld)
	})
	stop()
	c.mustEnd("a Lock whose context has ended", ended[1], 0)
	for _, err := range errs {
		c.mustNotAcquire("a Lock that waited", err, pawl.ErrUnavailable)
		if errors.Is(err, pawl.ErrHeld) {
			c.failf("a Lock that waited: got %v, which matches ErrHeld", err)
		}
	}
	return inTime
}

// endsWith is mustBe for goroutines of a case.
func (c *run) endsWith(what string, err, target error) {
	c.tb.Helper()
	if !errors.Is(err, target) {
		c.errorf("%s: got %v, want %v", what, err, target)
	}
}

// recovers fails the case unless n acquires the lock again after an outage.
func (c *run) recovers(n *node, after int64) {
	c.tb.Helper()
	end := time.Now().Add(4*c.shortTTL() + c.slack())
	for {
		ctx, stop := context.WithDeadline(c.ctx, end)
		l, err := c.lock(n, c.name).Lock(ctx)
		stop()
		switch {
		case err == nil:
			if t := l.Token(); t <= after && t != 0 {
				c.failf("VIOLATION: the token %d is followed by %d", after, t)
			}
			c.release(l)
			return
		case time.Now().After(end):
			c.failf("the server is back, but the lock answers %v", err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
