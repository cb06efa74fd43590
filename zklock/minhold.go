package zklock

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// A minimum hold replaces the nodes of a hold by others at the same positions, which the driver deletes on time.
//
// If the session is certain to last that long even without this process, they are ephemeral. Otherwise they are persistent
// and have a window, like a result. Once that has ended by the servers' clock, any contender or sweep deletes them.

// beginMinHold replaces the nodes of x, in one transaction, by those of a hold that nobody renews. It returns false if
// x did not exist.
func (d *Driver) beginMinHold(ctx context.Context, x *hold, keep time.Duration) (existed bool, err error) {
	minHold := &hold{driver: d, Hold: x.Hold, dir: x.dir, notify: &driverkit.Notifier{},
		deadline: driver.Now().Add(keep), reserved: len(x.nodes) * pathBytes(d.dir(x.Name), x.Hold)}
	minHold.ID += roleMinHold

	generation := d.holds.currentGeneration()
	if x.expiryTimer == nil {
		// The hold is another driver's. Adopt it, so that the new nodes count and expire whatever the outcome is.
		if err := d.budget.reserve(minHold.reserved); err != nil {
			return false, err
		}
		x.reserved = minHold.reserved
		x.releasing = true
		x.deadline = driver.Now().Add(max(keep, requestTimeout))
		if !d.holds.add(x, generation) {
			d.budget.free(minHold.reserved)
			return false, errNodeGone
		}
	}

	minHold.nodes = d.holds.replacementsOf(x)
	if minHold.nodes == nil {
		minHold.nodes = d.minHoldNodes(x, keep)
	}

	err = d.replaceNodes(ctx, x, minHold.nodes)
	switch {
	case errors.Is(err, zk.ErrNoNode):
		_, err = d.removeAll(ctx, x.dir, x.nodes) // some of its permits may be left
		return false, err
	case errors.Is(err, zk.ErrNodeExists): // an earlier request was applied
	case err != nil: // Either set of nodes may exist.
		d.holds.expireWith(x, minHold)
		return false, session.Describe("replace a node in", x.dir, err)
	}

	d.budget.transfer(minHold.reserved)
	if !d.holds.add(minHold, generation) {
		d.budget.free(minHold.reserved)
	}
	return true, nil
}

// minHoldNodes returns the nodes that keep the name of x held for keep.
func (d *Driver) minHoldNodes(x *hold, keep time.Duration) []node {
	var window time.Duration
	if keep > d.maxTTL() {
		window = windowOf(keep)
	}
	nodes := make([]node, len(x.nodes))
	for i, n := range x.nodes {
		nodes[i] = n.asMinHold(window)
	}
	return nodes
}

// replaceNodes replaces the nodes of x by those of its minimum hold. Its errors are the library's.
func (d *Driver) replaceNodes(ctx context.Context, x *hold, replacements []node) error {
	persistent := replacements[0].window > 0
	mode := int32(zk.FlagEphemeral)
	if persistent {
		mode = zk.FlagPersistent
	}

	var ops []session.Op
	for _, n := range replacements {
		ops = append(ops, d.session.CreateOp(x.path(n), []byte{}, mode))
	}
	for _, n := range x.nodes {
		ops = append(ops, session.DeleteOp(x.path(n)))
	}

	if !persistent {
		_, err := d.session.Transact(ctx, ops...)
		return err
	}
	d.sweeper.start() // Processes that exit before their own entries are due delete those of earlier ones.
	return d.transactAndIndex(ctx, ops, x.Name, replacements[0])
}

// persistentMinHolds returns one node of each minimum hold in the listing that has a window.
func (l listing) persistentMinHolds() (nodes []node) {
	for _, n := range l.nodes { // The nodes of one hold are adjacent.
		if n.window > 0 && (len(nodes) == 0 || nodes[len(nodes)-1].id != n.id) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// expireMinHolds deletes the expired minimum holds among l, the listing of dir, and then returns errRetry. If there are
// none, it returns the time until the next one expires, or 0. The contender must be in the queue: the ctime of its node
// tells the servers' clock.
func (c *contender) expireMinHolds(ctx context.Context, dir string, l listing) (next time.Duration, err error) {
	minHolds := l.persistentMinHolds()
	if len(minHolds) == 0 {
		return 0, nil
	}

	paths := []string{c.queueDir + "/" + c.node}
	for _, n := range minHolds {
		paths = append(paths, dir+"/"+n.name)
	}
	age := driver.Now().Sub(c.created)
	got, err := c.driver.session.GetAll(ctx, paths...)
	if err != nil {
		return 0, err
	}
	if slices.ContainsFunc(got, func(n session.Content) bool { return !n.Exists() }) {
		return 0, errRetry
	}

	nowMs := got[0].Stat.Ctime + age.Milliseconds()
	next = driver.MaxTTL
	for i, n := range minHolds {
		left := remaining(n, got[i+1].Stat, nowMs)
		next = min(next, left)
		if left > 0 {
			continue
		}
		if _, err := c.driver.removeAll(ctx, dir, l.nodesOf(n.id)); err != nil {
			return 0, err
		}
	}
	if next <= 0 {
		return 0, errRetry
	}
	return next, nil
}

// expiringIn adds the result of expireMinHolds to a *driver.HeldError, since an expiry notifies no waiter.
func expiringIn(next time.Duration, err error) error {
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		held.Remaining = next
	}
	return err
}

// withoutExpired returns l, the listing of dir, without the minimum holds that have expired. It deletes nothing.
func (d *Driver) withoutExpired(ctx context.Context, dir string, l listing) (listing, error) {
	serverClock := d.serverClock(ctx)
	err := d.readEach(ctx, dir, l.persistentMinHolds(), func(minHold node, c session.Content) {
		if remainingNow(minHold, c.Stat, serverClock) <= 0 {
			l.nodes = slices.DeleteFunc(l.nodes, func(n node) bool { return n.id == minHold.id })
		}
	})
	return l, err
}
