package zklock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// permits is the state that a semaphore's contender has beside its node in the queue. The contender waits for its
// predecessor, and at the head of the queue for the leases to shrink. See semaphore for the layout.
type permits struct {
	contender *contender
	dir       string // of the leases

	creating *session.Creation // the transaction that creates the leases, until its outcome is known
	leases   []node            // from their creation until the grant
	limit    int               // the semaphore's limit when they were created
	dirCzxid int64             // 0: not known yet
	zxid     int64             // a lower bound of the current zxid
	hadRoom  bool              // enough permits were free when it joined the queue behind other contenders

	// What decides between the stored limit and the requested one.
	seen         bool  // the stored limit has been read
	firstVersion int32 // of the stored limit, when it was first seen
	inUse        bool  // another client of pawl has held permits since then
}

func (p *permits) hasNoLeases() bool { return p.creating == nil && p.leases == nil }

// attempt is one pass of contender.Try.
func (p *permits) attempt(ctx context.Context, span int) (driver.Grant, error) {
	begun := driver.Now()
	if err := p.resolveCreate(ctx); err != nil {
		return driver.Grant{}, err
	}
	if !p.contender.req.Wait && p.contender.hasNoNodes() {
		if err := p.precheck(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	if p.leases == nil {
		if err := p.acquire(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	return p.grant(ctx, begun, span)
}

// acquire joins the queue, and creates the leases if the contender is first and there is room for them.
func (p *permits) acquire(ctx context.Context) error {
	c := p.contender
	queue, own, err := c.readQueue(ctx)
	if err != nil {
		return err
	}
	if dec := queue.decide(driver.Exclusive, own); dec.blocker != "" {
		if !c.req.Wait {
			return p.tryInQueue(ctx, dec)
		}
		return p.waitInQueue(ctx, dec)
	}

	// Nobody else adds leases while this contender is first. A waiter that finds no room reads again, with a watch.
	read := p.read
	for watching := false; ; watching = true {
		s, err := read(ctx)
		if err != nil {
			return err
		}
		if err := c.checkResults(ctx, s.parent); err != nil {
			return err
		}
		next, err := p.expireMinHolds(ctx, s)
		if err != nil {
			return err
		}

		limit, err := p.effectiveLimit(s)
		switch {
		case err != nil:
			return c.abort(ctx, err)
		case s.leases.size()+c.req.Permits <= limit:
			p.zxid = max(queue.pzxid, s.leases.pzxid)
			err := p.createLeases(ctx, s, limit)
			if driverkit.IsAny(err, zk.ErrBadVersion, zk.ErrNoNode) { // the limit has changed, or a node is gone
				return errRetry
			}
			return err
		case !c.req.Wait:
			return c.abort(ctx, expiringIn(next, p.heldError(ctx, s, 0)))
		case watching:
			return expiringIn(next, p.heldError(ctx, s, 0))
		}
		read = p.readAndWatch
	}
}

// expireMinHolds is contender.expireMinHolds for a semaphore. It reads the leases only if they can change the outcome.
func (p *permits) expireMinHolds(ctx context.Context, s *semaphore) (next time.Duration, err error) {
	c := p.contender
	if _, err := c.expireMinHolds(ctx, c.dir, s.parent); err != nil {
		return 0, err
	}
	if s.limit == c.req.Limit && s.leases.size()+c.req.Permits <= s.limit {
		return 0, nil
	}
	return c.expireMinHolds(ctx, p.dir, s.leases)
}

func (p *permits) read(ctx context.Context) (*semaphore, error) {
	return p.contender.driver.readSemaphore(ctx, p.contender.dir, p.contender.driver.session.Read)
}

// readAndWatch is read that has the contender notified of the next change of the leases or the limit.
func (p *permits) readAndWatch(ctx context.Context) (*semaphore, error) {
	c := p.contender
	c.unwatch()
	c.watched = []session.Target{session.ChildrenOf(p.dir), session.DataOf(p.dir)}
	return c.driver.readSemaphore(ctx, c.dir, func(ctx context.Context, t session.Target) (session.Content, error) {
		return c.driver.session.Subscribe(ctx, t, c.notify)
	})
}

// effectiveLimit returns the stored limit if another client of pawl has used the semaphore since this contender
// arrived, else the requested one. It returns a *driver.MismatchError if the request can never be granted.
func (p *permits) effectiveLimit(s *semaphore) (int, error) {
	if !p.seen {
		p.seen, p.firstVersion = true, s.version
	}
	p.inUse = p.inUse || s.leases.hasPawlNodes() || s.version != p.firstVersion
	r := &p.contender.req
	limit := r.Limit
	if p.inUse && s.limit > 0 {
		limit = s.limit
	}
	switch {
	case s.otherKind() != 0:
		return 0, &driver.MismatchError{Have: s.otherKind(), Want: driver.Permits}
	case s.foreign:
		return 0, invalid("the node %s has data of another program, which the semaphore's limit would overwrite: "+
			"use another name or root", p.dir)
	case r.Permits > limit:
		return 0, &driver.MismatchError{Have: driver.Permits, Want: driver.Permits, HaveLimit: limit,
			WantPermits: r.Permits}
	}
	return limit, nil
}

// maxTryInQueue is how long a contender that does not wait for permits still waits for its turn in the queue.
const maxTryInQueue = 250 * time.Millisecond

// tryInQueue ends the attempt of such a contender if it is not first. Every acquisition passes through the queue, so
// those ahead need not be waiting for permits: it returns errRetry if its predecessor leaves in time.
func (p *permits) tryInQueue(ctx context.Context, dec decision) error {
	c := p.contender
	left := c.created.Add(maxTryInQueue).Until()
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline)/2) // leave time to delete the node
	}

	if left > 0 {
		changed, blocker := make(chan struct{}, 1), session.DataOf(c.queueDir+"/"+dec.blocker)
		n := &driverkit.Notifier{Notify: func(driver.Signal) { task.Wake(changed) }}
		defer c.driver.session.Unsubscribe(blocker, n)
		node, err := c.driver.session.Subscribe(ctx, blocker, n)
		if err != nil {
			return err
		}
		if !node.Exists() {
			return errRetry
		}

		select {
		case <-changed:
			return errRetry
		case <-time.After(left):
		case <-ctx.Done():
		}
	}

	return c.abort(ctx, &driver.HeldError{Ahead: dec.ahead + 1})
}

// waitInQueue ends the attempt of a waiter that is not first.
func (p *permits) waitInQueue(ctx context.Context, dec decision) error {
	c, held := p.contender, &driver.HeldError{Ahead: dec.ahead + 1}
	if !p.seen {
		s, err := p.read(ctx)
		if err != nil {
			return err
		}
		limit, _ := p.effectiveLimit(s) // A mismatch is decided at the head of the queue.
		p.hadRoom = s.leases.size()+c.req.Permits <= limit
	}

	if _, err := c.watchNode(ctx, c.queueDir+"/"+dec.blocker); err != nil {
		return err
	}

	if p.hadRoom {
		return fmt.Errorf("%w: %w", held, driverkit.ErrPermitsFree)
	}
	return held
}

// precheck is contender.precheck for a semaphore.
func (p *permits) precheck(ctx context.Context) error {
	c := p.contender
	for synced := false; ; synced = true {
		s, err := p.read(ctx)
		if err != nil {
			return err
		}
		limit, err := p.effectiveLimit(s)
		if !synced { // It may show a holder that has left before this contender arrived.
			p.seen, p.inUse = false, false
		}

		switch {
		case err == nil && s.leases.size()+c.req.Permits <= limit:
			return nil
		case len(s.leases.persistentMinHolds())+len(s.parent.persistentMinHolds()) > 0:
			return nil // expiries are checked from inside the queue
		case synced && err != nil:
			return err
		case synced:
			queue, err := c.driver.list(ctx, c.queueDir)
			if err != nil {
				return err
			}
			return p.heldError(ctx, s, len(queue.nodes))
		}

		if err := c.driver.session.Sync(ctx, c.dir); err != nil {
			return err
		}
	}
}

// heldError reports that too few permits are free, and the holder if there is only one.
func (p *permits) heldError(ctx context.Context, s *semaphore, ahead int) error {
	dec := decision{ahead: ahead}
	var holder session.Content
	if len(s.leases.nodes) == 1 {
		dec.holder = s.leases.nodes[0]
		var err error
		holder, err = p.contender.driver.session.Get(ctx, p.dir+"/"+dec.holder.name)
		if err != nil {
			return err
		}
	}
	return p.contender.heldError(s.leases, dec, holder)
}

// createLeases creates the leases and leaves the queue, in one transaction that fails if the limit has changed.
func (p *permits) createLeases(ctx context.Context, s *semaphore, limit int) error {
	c, d := p.contender, p.contender.driver
	if s.version < 0 {
		if err := d.session.MkdirAll(ctx, p.dir); err != nil {
			return err
		}
		s.version = 0
	}
	ops := []session.Op{&zk.CheckVersionRequest{Path: p.dir, Version: s.version}}
	if !s.leases.hasPawlNodes() {
		ops[0] = &zk.SetDataRequest{Path: p.dir, Data: []byte(strconv.Itoa(limit)), Version: s.version}
	}
	prefix, data := p.dir+"/"+tag(c.req.ID)+baseOf(driver.Permits), c.data
	for range c.req.Permits {
		ops = append(ops, d.session.CreateOp(prefix, data, zk.FlagEphemeralSequential))
		data = []byte{} // readers take the holder from the first node
	}
	ops = append(ops, session.DeleteOp(c.queueDir+"/"+c.node))
	p.limit = limit
	p.dirCzxid = s.leases.czxid
	c.lastWrite = driver.Now()
	p.creating = d.session.StartTransaction("create leases in", p.dir, ops...)
	return p.resolveCreate(ctx)
}

// resolveCreate is contender.resolveCreate for the transaction that creates the leases.
func (p *permits) resolveCreate(ctx context.Context) error {
	if p.creating == nil {
		return nil
	}
	names, known, err := p.contender.driver.createdNodes(ctx, p.creating, p.contender.req.ID)
	if !known {
		return err
	}
	p.creating = nil
	if err != nil {
		return err
	}
	p.leases = parseListing(names).nodes
	p.contender.node = "" // The same transaction has deleted it.
	return nil
}

// grant turns the leases into a hold.
func (p *permits) grant(ctx context.Context, begun driver.Instant, span int) (g driver.Grant, err error) {
	d := p.contender.driver
	if slices.ContainsFunc(p.leases, node.counterExhausted) {
		if err := p.removeLeases(ctx); err != nil {
			return g, err
		}
		return g, d.resetCounter(ctx, p.dir)
	}

	// Tokens need the czxid of the leases' directory. It is not known if the directory was missing in the listing. And a
	// lease with the number 0 may be in a new directory, created after the listed one was deleted.
	if p.dirCzxid == 0 || p.leases[0].seq == 0 {
		l, err := d.list(ctx, p.dir)
		if err != nil {
			return g, err
		}
		p.dirCzxid = l.czxid
	}

	if first := p.leases[0]; !d.opts.PeerToken {
		err = d.advanceZxid(ctx, p.dir+"/"+first.name, p.dirCzxid+int64(first.seq)-max(p.zxid, p.dirCzxid))
	}
	if err == nil {
		g, err = p.contender.grant(ctx, p.dir, p.dirCzxid, p.leases, begun, span)
	}
	switch {
	case err == nil:
		p.leases = nil
	case errors.Is(err, errNodeGone): // If the transaction was sent in the next session, the leases exist.
		err = errors.Join(err, p.removeLeases(ctx))
	}
	g.Limit = p.limit
	return g, err
}

// removeLeases deletes leases that were not granted.
func (p *permits) removeLeases(ctx context.Context) error {
	err := p.resolveCreate(ctx)
	if p.creating != nil {
		return err
	}
	_, err = p.contender.driver.removeAll(ctx, p.dir, p.leases)
	if err == nil {
		p.leases = nil
	}
	return err
}
