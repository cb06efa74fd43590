package clienttest

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

// These cases run alone: they need responses within the timeout of a TryLock, also from a slow server.
var winnerCases = []Case{
	{
		Name:     "among simultaneous tries",
		Sentence: "Of simultaneous TryLocks for a free name, one succeeds and the others return ErrHeld.",
		variants: exclusive,
		last:     true,
		check: func(c *run) {
			c.contests(1, func(n *node, _, _ int) (unlocker, error) { return c.lock(n, c.name).TryLock(c.ctx) })
		},
	},
	{
		Name:     "a reader or a writer",
		Sentence: "Of a TryRLock and simultaneous TryLocks for a free name, one succeeds and the others return ErrHeld.",
		with:     reader.with,
		last:     true,
		check: func(c *run) {
			c.contests(1, func(n *node, k, round int) (unlocker, error) {
				if k == round%contestants {
					return n.RWMutex(c.name).TryRLock(c.ctx)
				}
				return n.RWMutex(c.name).TryLock(c.ctx)
			})
		},
	},
	{
		Name:     "for the last permits",
		Sentence: "Of simultaneous TryLocks that each want most of a semaphore's permits, one succeeds.",
		with:     permit.with,
		last:     true,
		check: func(c *run) {
			c.contests(1, func(n *node, _, _ int) (unlocker, error) {
				return n.Semaphore(c.name, 3).Weight(2).TryLock(c.ctx)
			})
		},
	},
	{
		Name:     "all who fit",
		Sentence: "Simultaneous TryLocks that do not exclude each other all succeed.",
		variants: []variant{reader, permit},
		last:     true,
		check: func(c *run) {
			c.contests(contestants, func(n *node, _, _ int) (unlocker, error) {
				return c.lock(n, c.name).TryLock(c.ctx)
			})
		},
	},
	{
		Name:     "of several names",
		Sentence: "Of simultaneous TryLocks for the same free names, listed in any order, one acquires all of them.",
		with:     mutex.with,
		last:     true,
		check: func(c *run) {
			c.contests(1, func(n *node, k, _ int) (unlocker, error) {
				locks := []pawl.Locker{n.Mutex(c.name + "-a"), n.Mutex(c.name + "-b")}
				return pawl.All(locks[k%2], locks[1-k%2]).TryLock(c.ctx)
			})
		},
	},
	{
		Name:     "of a tick",
		Sentence: "Of clients that try a tick simultaneously, one runs it and the others get ErrHeld.",
		with:     mutex.with,
		last:     true,
		check: func(c *run) {
			first := time.Now().Truncate(time.Hour)
			c.contests(1, func(n *node, _, round int) (unlocker, error) {
				turn, err := n.Schedule(c.name, time.Hour).Try(c.ctx, first.Add(time.Duration(round)*time.Hour))
				return turnEnd{turn}, err
			})
		},
	},
	{
		Name:     "after its own Unlock",
		Sentence: "The only user of a name never gets ErrHeld, not even right after its own Unlock.",
		variants: exclusive,
		last:     true,
		check: func(c *run) {
			n := c.connected(c.node(pawl.Options{}))
			c.rounds(12, func(int) error {
				l, err := c.lock(n, c.name).TryLock(c.ctx)
				if errors.Is(err, pawl.ErrHeld) {
					c.failf("TryLock of a name that nobody else uses: %v", err)
				}
				if err != nil {
					return err
				}
				return l.Unlock()
			})
		},
	},
}

// contestants is how many clients try at the same time. Three can split a quorum's votes so that none has a majority.
const contestants = 3

type unlocker interface{ Unlock() error }

// contests lets several clients call try at the same time, in several rounds. It fails the case unless want of them
// succeed and the others get ErrHeld. k is the index of the client.
func (c *run) contests(want int, try func(n *node, k, round int) (unlocker, error)) {
	c.tb.Helper()
	nodes := c.newNodes(contestants, pawl.Options{})
	for _, n := range nodes {
		c.connected(n)
	}
	c.rounds(6, func(round int) error {
		leases, errs := make([]unlocker, len(nodes)), make([]error, len(nodes))
		start := make(chan struct{})
		var wg sync.WaitGroup
		for k, n := range nodes {
			wg.Go(func() {
				<-start
				leases[k], errs[k] = try(n, k, round)
			})
		}
		began := time.Now()
		close(start)
		wg.Wait()
		took := time.Since(began)

		winners := 0
		var failure error
		for k, err := range errs {
			switch {
			case err == nil:
				winners++
				failure = errors.Join(failure, leases[k].Unlock())
			case !errors.Is(err, pawl.ErrHeld):
				failure = errors.Join(failure, err)
			}
		}
		if winners > want {
			c.failf("%s%d clients acquired at once", c.violation(), winners)
		}
		if winners == want || failure != nil {
			return failure
		}
		tooFew := fmt.Errorf("%d clients acquired, want %d: %v", winners, want, errs)
		if winners > 0 && took > 200*time.Millisecond { // Where permits pass through a queue, a slow winner blocks it.
			return errors.Join(tooFew, pawl.ErrUnavailable)
		}
		return tooFew
	})
}

// rounds calls f until it has succeeded n times. A TryLock times out on a busy machine, so a round may fail that way.
// The next one then has a new name, since the request may still be applied. The case fails if most rounds end so.
func (c *run) rounds(n int, f func(round int) error) {
	c.tb.Helper()
	for succeeded, failed := 0, 0; succeeded < n; {
		err := f(succeeded + failed)
		if err == nil {
			succeeded++
			continue
		}
		failed++
		if !timedOut(err) || failed > 2*n {
			c.failf("%d of %d rounds failed, the last with: %v", failed, succeeded+failed, err)
		}
		c.name = freshName()
	}
}
