package clienttest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

var waitingCases = []Case{
	{
		Name:     "an unlock wakes",
		Sentence: "A waiter in another client is notified by Unlock, and does not wait for the TTL.",
		variants: exclusive,
		check: func(c *run) {
			o := pawl.Options{TTL: 4 * c.longTTL()}
			a, b := c.node(o), c.node(o)
			for range 3 {
				l := c.acquire(c.lock(a, c.name), 0)
				got := make(chan *pawl.Lease, 1)
				c.enqueue(b, func() {
					defer close(got)
					next, err := c.lock(b, c.name).Lock(c.ctx)
					if err != nil {
						c.errorf("Lock: %v", err)
					}
					got <- next
				})
				select {
				case next := <-got:
					c.failf("%sthe wait ended beside the holder", c.violationIf(next != nil))
				case <-time.After(100 * time.Millisecond):
				}
				c.release(l)
				var next *pawl.Lease
				c.within(0, "the waiter gets in", func() bool {
					select {
					case next = <-got:
						return true
					default:
						return false
					}
				})
				c.release(next)
				a, b = b, a
			}
		},
	},
	{
		Name:     "first come, first served",
		Sentence: "A FairMutex serves the waiters of all clients in order of arrival.",
		variants: []variant{fair},
		check:    (*run).checkOrderOfArrival,
	},
	{
		Name:     "others have their turn",
		Sentence: "Hand-off inside one client does not starve another client.",
		variants: []variant{mutex, fair},
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			r := &criticalSection{c: c}
			var stop atomic.Bool
			var mine atomic.Int64
			var wg sync.WaitGroup
			for range 6 {
				wg.Go(func() {
					for !stop.Load() {
						err := c.lock(a, c.name).Do(c.ctx, func(ctx context.Context) error {
							r.visit(tokenOf(ctx, c.name))
							mine.Add(1)
							return nil
						})
						if err != nil {
							c.errorf("Do: %v", err)
							return
						}
					}
				})
			}
			defer wg.Wait()
			defer stop.Store(true)
			for range 5 {
				before := mine.Load()
				c.within(0, "the other client works too", func() bool { return mine.Load() > before })
				l := c.acquire(c.lock(b, c.name), c.slack())
				r.visit(l.Token())
				c.release(l)
			}
		},
	},
	{
		Name: "beside a loop",
		Sentence: "A caller that acquires a lock again as soon as it has released it keeps no more distant client from " +
			"acquiring or releasing it.",
		variants: []variant{mutex, permit},
		needs:    servesDistantClients,
		check:    (*run).checkBesideLoop,
	},
	{
		Name:     "a wait ends with its context",
		Sentence: "A Lock whose context ends returns the cause and the holder, and leaves nothing behind.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx, stop := context.WithCancel(c.ctx)
			ended := make(chan error, 1)
			c.enqueue(b, func() {
				_, err := c.lock(b, c.name).Lock(ctx)
				ended <- err
			})
			stop()
			c.within(0, "the wait ends", func() bool { return len(ended) > 0 })
			err := <-ended
			c.mustBe("a cancelled wait", err, context.Canceled, pawl.ErrHeld)
			_, err = c.lock(&node{Client: b.With(pawl.Options{Wait: 50 * time.Millisecond})}, c.name).Lock(c.ctx)
			c.mustNotAcquire("a wait of 50 ms", err, context.DeadlineExceeded)
			c.release(l)
			c.release(c.acquire(c.lock(a, c.name), 0)) // No abandoned waiter blocks the queue.
			c.release(c.acquire(c.lock(b, c.name), 0))
		},
	},
	{
		Name: "busy while others give up",
		Sentence: "TryLock returns ErrHeld for a lock that another client holds, also while other waiters of its " +
			"process are cancelled.",
		variants: exclusive,
		check: func(c *run) {
			a, b := c.node(pawl.Options{}), c.node(pawl.Options{})
			l := c.acquire(c.lock(a, c.name), 0)
			ctx, stop := context.WithCancel(c.ctx)
			var wg sync.WaitGroup
			for k := range 20 {
				wg.Go(func() {
					for n := 0; n < 100 && ctx.Err() == nil; n++ { // bounded, so that it also ends on a busy machine
						brief, stop := context.WithTimeout(ctx, time.Duration(10+k)*time.Millisecond)
						l, err := c.lock(b, c.name).Lock(brief)
						stop()
						if err == nil {
							c.errorf("%sgot in beside the holder", c.violation())
							l.Unlock()
							return
						}
					}
				})
			}
			c.pause()
			for held := 0; held < 3; {
				_, err := c.lock(b, c.name).TryLock(c.ctx)
				if slow(err) { // so many cancelled requests may be too much for a busy machine
					continue
				}
				c.mustBe("TryLock of what another holds", err, pawl.ErrHeld)
				held++
			}
			stop()
			wg.Wait()
			c.release(l)
		},
	},
	{
		Name: "what is free is had at once",
		Sentence: "Requests for a shared lock that has room for all of them are sent concurrently, at the latest " +
			"after the first response.",
		variants: []variant{reader, permit},
		check: func(c *run) {
			a := c.node(pawl.Options{Slice: c.longTTL()}) // A reader that starts late may still join the first.
			a.stall()
			got := make(chan *pawl.Lease, permits)
			for range cap(got) {
				go func() {
					l, err := c.lock(a, c.name).Lock(c.ctx)
					if err != nil {
						c.errorf("Lock: %v", err)
					}
					got <- l
				}()
			}
			c.within(0, "one asks", func() bool { return a.blockedRequests() > 0 })
			// Only one request passes. A backend may queue concurrent ones behind each other, as ZooKeeper does, and one
			// that stalls at the head of that queue would have all others refused.
			a.passOne(c.ctx)
			c.within(0, "one has it", func() bool { return len(got) > 0 })
			c.within(0, "all others ask as well, or have it", func() bool {
				return len(got)+a.blockedRequests() == cap(got)
			})
			a.heal()
			c.within(0, "all have it", func() bool { return len(got) == cap(got) })
			for range cap(got) {
				c.release(<-got)
			}
		},
	},
	{
		Name:     "a try for permits among Locks",
		Sentence: "Lock calls that follow each other do not keep a TryLock of a semaphore from its result.",
		with:     permit.with,
		check: func(c *run) {
			for _, weight := range []int{2, 1} {
				c.tryAmongLocks(func(n *node, name string) (lock, try pawl.Locker) {
					s := n.Semaphore(name, 2)
					return s.Weight(2), s.Weight(weight)
				})
			}
		},
	},
	{
		Name:     "a try to write among readers",
		Sentence: "RLock calls that follow each other do not keep a TryLock from its result.",
		with:     reader.with,
		check: func(c *run) {
			c.tryAmongLocks(func(n *node, name string) (lock, try pawl.Locker) {
				m := n.With(pawl.Options{MaxHold: time.Hour}).RWMutex(name) // so that readers share no hold
				return m.RLocker(), m
			})
		},
	},
}

// checkBesideLoop lets a distant client acquire and release a lock that a near one loops on. A first request that happens to
// find the lock free proves nothing, so the calls begin at several points of the loop's cycle.
func (c *run) checkBesideLoop() {
	const ms = time.Millisecond
	starts := []time.Duration{0, 3 * ms, 6 * ms} // after the loop's work has begun
	at := func(delay time.Duration) *node {
		n, proxy := c.proxiedNode(pawl.Options{})
		c.connected(n)
		if proxy != nil {
			proxy.Delay(delay)
		}
		return n
	}
	near, distant := at(ms), at(15*ms)
	c.rounds(len(starts), func(round int) error {
		working, stop := c.loop(c.lock(near, c.name), 5*ms)
		defer stop()
		for range 2 {
			c.mustEnd("a cycle of the loop", working, 0)
		}
		time.Sleep(starts[round%len(starts)])
		l := c.acquire(c.lock(distant, c.name), 0)

		began := time.Now()
		err := l.Unlock()
		if took := time.Since(began); err == nil && took > c.slack() {
			c.failf("Unlock took %v", took)
		}
		return err
	})
}

// loop acquires l again and again until stop is called. A receive from working returns when a hold has just begun.
func (c *run) loop(l pawl.Locker, work time.Duration) (working <-chan struct{}, stop func()) {
	began := make(chan struct{})
	var stopped atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !stopped.Load() {
			l.Do(c.ctx, func(context.Context) error {
				select {
				case began <- struct{}{}:
				default:
				}
				time.Sleep(work)
				return nil
			})
			time.Sleep(time.Millisecond)
		}
	})
	return began, func() {
		stopped.Store(true)
		wg.Wait()
	}
}

// tryAmongLocks calls TryLock between two Lock calls of its client, and fails the case unless it returns ErrHeld. The
// first Lock is granted while the TryLock waits, and excludes it. The request of the second stays in flight, which
// stands for an endless stream of them.
func (c *run) tryAmongLocks(locks func(n *node, name string) (lock, try pawl.Locker)) {
	c.tb.Helper()
	c.rounds(1, func(int) error {
		var granted atomic.Bool
		respond := make(chan struct{})
		n := c.nodeOver(testkit.WithFault(c.h.Open(c.tb), func(ctx context.Context, call testkit.Call) error {
			if call.Method != "Try" || !call.Request.Wait {
				return call.Send(ctx)
			}
			if granted.Load() {
				<-ctx.Done()
				return driver.ErrNotDone
			}
			if err := call.Send(ctx); err != nil {
				return err
			}
			granted.Store(true)
			select {
			case <-respond:
			case <-c.ctx.Done():
			}
			return nil
		}), pawl.Options{})
		lock, try := locks(n, freshName())

		ctx, stop := context.WithCancel(c.ctx)
		var wg sync.WaitGroup
		hold := func() {
			lock.Do(ctx, func(context.Context) error {
				<-ctx.Done()
				return nil
			})
		}
		wg.Go(hold)
		c.within(0, "the first Lock is granted", granted.Load)
		wg.Go(hold)
		defer wg.Wait()
		defer stop()
		time.AfterFunc(100*time.Millisecond, func() { close(respond) })

		lease, err := try.TryLock(c.ctx)
		if err == nil {
			lease.Unlock()
			c.failf("%sTryLock acquired a lock that has another holder", c.violation())
		}
		if errors.Is(err, pawl.ErrHeld) {
			return nil
		}
		return err
	})
}

var unsupportedCases = []Case{
	{
		Name:     "what the backend lacks",
		Sentence: "A call that needs a capability which the backend lacks returns errors.ErrUnsupported.",
		lacks:    true,
		check: func(c *run) {
			n := c.node(pawl.Options{})
			can := suite.CapabilitiesOf(n.link.Store)
			no := func(what string, err error) { c.tb.Helper(); c.mustBe(what, err, errors.ErrUnsupported) }
			for _, f := range exclusive {
				if !c.h.supports(f.with...) {
					_, err := f.lock(n.Client, freshName()).TryLock(c.ctx)
					no(f.name, err)
					_, err = f.lock(n.Client, freshName()).Lock(c.ctx)
					no(f.name, err)
					_, err = pawl.All(f.lock(n.Client, freshName())).Lock(c.ctx)
					no("All of a "+f.name, err)
				}
			}
			work := func(context.Context) error { c.errorf("work was run"); return nil }
			if !c.h.supports(driver.Leader) {
				_, err := n.Election(c.name).Campaign(c.ctx, "v")
				no("Campaign", err)
				no("Election.Run", n.Election(c.name).Run(c.ctx, "v", work))
			}
			if !c.h.supports(driver.Once) {
				_, err := pawl.Once(c.ctx, n.Client, c.name, time.Hour, func(ctx context.Context) (int, error) {
					return 0, work(ctx)
				})
				no("Once", err)
			}
			if !c.h.supports(driver.Exclusive) {
				no("Schedule.Run", n.Schedule(c.name, time.Second).Run(c.ctx, work))
			}
			if can&suite.Inspects == 0 {
				_, err := n.Inspect(c.ctx, c.name)
				no("Inspect", err)
				for _, err := range n.List(c.ctx, c.name) {
					no("List", err)
				}
				_, err = n.Election(c.name).Leader(c.ctx)
				no("Leader", err)
			}
			if can&suite.Attaches == 0 && c.h.supports(driver.Exclusive) {
				l := c.acquire(n.Mutex(c.name), 0)
				_, err := l.Detach()
				no("Detach", err)
				if err := l.Err(); err != nil {
					c.failf("after a refused Detach the lease is %v", err)
				}
				c.mustBeHeld(c.node(pawl.Options{}).Mutex(c.name))
				c.release(l)
				_, err = n.Attach(c.ctx, "{}")
				no("Attach", err)
			}
		},
	},
}
