package clienttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/suite"
)

var expiryCases = []Case{
	{
		Name: "dead candidates",
		Sentence: "Many crashed candidates delay an election by about as much as one does, and not by one wait each, " +
			"unless the harness says so.",
		with: elects,
		check: func(c *run) {
			const many = 8
			for attempt := 1; ; attempt++ { // The delays are measured, so a busy machine can spoil an attempt.
				one, all := c.electionDelays(many)
				c.tb.Logf("one dead candidate delays the election by %v, and %d by %v", one, many, all)
				// A backend may need one wait to notice that the first is dead, and one more to check all the others.
				waits := time.Duration(2)
				if c.h.DeadWaitersAddUp {
					waits = many + 1
				}
				if all <= waits*one+min(c.slack(), 2*time.Second) {
					return
				}
				if attempt == 3 {
					c.failf("one dead candidate delays the election by %v, and %d by %v", one, many, all)
				}
				c.name = freshName()
			}
		},
	},
	{
		Name: "free or shown as held",
		Sentence: "After its holder has died, a name that Inspect shows as free can be acquired, also by a new client " +
			"and as another kind. Otherwise it is shown as held, and can be force-released.",
		with:  mutex.with,
		needs: suite.Inspects,
		check: func(c *run) {
			ttl := c.shortTTL()
			if c.fakeTime() {
				ttl = c.longTTL() // Only this tells a second wait for the TTL from the slack.
			}
			dead, operator := c.connected(c.node(pawl.Options{TTL: ttl})), c.node(pawl.Options{})
			var successions []succession
			for k, s := range allSuccessions {
				if c.h.supports(s.with...) {
					s.name = fmt.Sprint(c.name, "-", k)
					successions = append(successions, s)
					defer c.acquireFirst(dead, s).Unlock()
				}
			}
			dead.crash()
			defer dead.heal() // The closed driver ends the cleanups, so that Close need not wait.
			expired := time.Now().Add(ttl + c.slack())
			for _, s := range successions {
				c.awaitFree(operator, s.name, expired)
				c.succeed(operator, s)
			}
		},
	},
}

// succession is a lock whose holder dies, and the call with which a new client then acquires its name.
type succession struct {
	what        string
	with        []driver.Kind
	first, next acquisition
	name        string
}

type acquisition func(ctx context.Context, n *node, name string) (*pawl.Lease, error)

var allSuccessions = []succession{
	{what: "TryLock after a mutex", with: mutex.with, first: locking(mutex), next: trying(mutex)},
	{what: "Lock after a mutex", with: mutex.with, first: locking(mutex), next: locking(mutex)},
	{what: "TryLock of a mutex after a reader", with: reader.with, first: locking(reader), next: trying(mutex)},
	{what: "Lock of a semaphore after a mutex", with: one.with, first: locking(mutex), next: locking(one)},
	{what: "Lock of two permits after a semaphore of one", with: one.with, first: locking(one),
		next: func(ctx context.Context, n *node, name string) (*pawl.Lease, error) {
			return n.Semaphore(name, 2).Weight(2).Lock(ctx)
		}},
	{what: "Campaign after a leader", with: elects, first: campaigning, next: campaigning},
	{what: "Campaign after a mutex", with: elects, first: locking(mutex), next: campaigning},
	{what: "TryLock of a mutex after a leader", with: elects, first: campaigning, next: trying(mutex)},
}

func locking(v variant) acquisition {
	return func(ctx context.Context, n *node, name string) (*pawl.Lease, error) {
		return v.lock(n.Client, name).Lock(ctx)
	}
}

func trying(v variant) acquisition {
	return func(ctx context.Context, n *node, name string) (*pawl.Lease, error) {
		return v.lock(n.Client, name).TryLock(ctx)
	}
}

func campaigning(ctx context.Context, n *node, name string) (*pawl.Lease, error) {
	return n.Election(name).Campaign(ctx, "v")
}

// acquireFirst acquires the first lock of s.
func (c *run) acquireFirst(n *node, s succession) (l *pawl.Lease) {
	c.tb.Helper()
	c.within(0, "the first holder acquires "+s.name, func() bool {
		l, _ = s.first(c.ctx, n, s.name)
		return l != nil
	})
	return l
}

// awaitFree returns when Inspect shows name as free. From the time expired on, it force-releases the holders.
func (c *run) awaitFree(operator *node, name string, expired time.Time) {
	c.tb.Helper()
	for ; ; time.Sleep(250 * time.Millisecond) {
		info, err := operator.Inspect(c.ctx, name)
		switch {
		case err == nil && len(info.Holders) == 0:
			return
		case time.Since(expired) > c.slack():
			c.failf("the hold of a dead client neither expires nor can be force-released: got %+v, %v", info, err)
		case time.Now().After(expired):
			c.forceRelease(operator, name, info.Holders)
		}
	}
}

func (c *run) forceRelease(operator *node, name string, holders []pawl.Holder) {
	for _, h := range holders {
		if err := operator.Steal(c.ctx, name, h); err != nil && !errors.Is(err, pawl.ErrNotHeld) {
			c.tb.Logf("force-release of %s: %v", name, err)
		}
	}
}

// succeed fails the case unless a new client acquires the name of s, which Inspect has shown as free. The call may wait
// if Inspect then shows the dead holder again, and a force-release ends that wait.
func (c *run) succeed(operator *node, s succession) {
	c.tb.Helper()
	next := c.connected(c.node(pawl.Options{Holder: "next"}))
	defer next.Close()
	var err error
	done := c.start(1, func(int) {
		for retry := true; retry; retry = timedOut(err) && c.ctx.Err() == nil {
			var l *pawl.Lease
			l, err = s.next(c.ctx, next, s.name)
			if err == nil {
				l.Unlock()
			}
		}
	})
	for end := time.Now().Add(c.slack()); time.Now().Before(end); {
		select {
		case <-done:
			if err != nil {
				c.failf("%s whose name Inspect shows as free: %v", s.what, err)
			}
			return
		case <-time.After(250 * time.Millisecond):
		}
		info, _ := operator.Inspect(c.ctx, s.name)
		isNext := func(h pawl.Holder) bool { return h.Label == "next" }
		c.forceRelease(operator, s.name, slices.DeleteFunc(info.Holders, isNext))
	}
	c.failf("%s still waits after %v, and there is no holder to force-release", s.what, c.slack())
}

// electionDelays returns how long a candidate waits after the leader has resigned: behind one dead candidate, and
// behind many. The two elections run at the same time, and so under the same load.
func (c *run) electionDelays(many int) (one, all time.Duration) {
	c.tb.Helper()
	var candidates sync.WaitGroup
	defer candidates.Wait()
	ctx, stop := context.WithCancel(c.ctx)
	defer stop()
	leader, survivor := c.node(pawl.Options{}), c.node(pawl.Options{})
	names := []string{c.name + "-one", c.name + "-many"}
	var terms []*pawl.Lease
	for _, name := range names {
		terms = append(terms, c.acquireFirst(leader, succession{first: campaigning, name: name}))
	}

	// enqueue returns when n is a candidate for name. The channel receives the time at which it leads.
	enqueue := func(n *node, name string) <-chan time.Time {
		leads := make(chan time.Time, 1)
		candidates.Add(1)
		c.enqueue(n, func() {
			defer candidates.Done()
			for ctx.Err() == nil && n.err() == nil {
				if l, err := campaigning(ctx, n, name); err == nil {
					leads <- time.Now()
					l.Unlock()
					return
				}
				c.pause()
			}
		})
		return leads
	}

	// A backend with sessions waits for this TTL. It is above the time for which others reserve a name for a waiter.
	ttl := max(c.shortTTL(), 5*time.Second)
	doomed := c.newNodes(many, pawl.Options{TTL: ttl})
	for _, n := range doomed {
		enqueue(n, names[1])
	}
	enqueue(doomed[many-1], names[0])
	leads := []<-chan time.Time{enqueue(survivor, names[0]), enqueue(survivor, names[1])}
	for _, n := range doomed {
		n.crash()
		defer n.heal() // The closed driver ends the cleanups, so that Close need not wait.
	}

	resigned := time.Now()
	for _, l := range terms {
		c.release(l)
	}
	c.within(time.Duration(many)*ttl, "the live candidate leads", func() bool {
		return len(leads[0]) > 0 && len(leads[1]) > 0
	})
	return (<-leads[0]).Sub(resigned).Round(time.Millisecond), (<-leads[1]).Sub(resigned).Round(time.Millisecond)
}
