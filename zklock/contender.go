package zklock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/outcome"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// contender is a driver.Place: one node in a queue, which is the children of a directory in the order of their sequence
// numbers. It holds the lock if no earlier node conflicts.
//
//	no node ──enqueue──▶ creating ──resolveCreate──▶ in the queue ──grant──▶ a hold
//	   ▲                    │                             │
//	   ├──── not applied ───┘                             │
//	   └──────────────────── dequeue ─────────────────────┘
//
// A request to create the node is never repeated while its outcome is unknown. If its response is lost, the same Try
// looks for the hold's ID in a listing (Driver.createdNodes), and continues if the node is there. If Try's context ends
// before that, the contender stays in the state creating until the next Try or Leave. The node is ephemeral, but the
// session may live for ever, so Leave does not give up.
type contender struct {
	driver   *Driver
	req      driver.Request
	dir      string      // of the name
	queueDir string      // dir, or its subdirectory locksDir for a semaphore
	kind     driver.Kind // of its node
	data     []byte
	notify   *driverkit.Notifier
	permits  *permits // nil unless it is a semaphore's

	node       string            // its name in queueDir; "": there is none
	creating   *session.Creation // the request to create the node, until its outcome is known
	created    driver.Instant    // after the outcome of that request became known
	generation int               // holdTable.generation when that request was sent
	lastWrite  driver.Instant    // before the request that created its node or its leases
	reserved   int               // bytes of the budget
	watched    []session.Target
	blocked    *blockedState // nil unless it waits far back in the queue
	queued     bool          // a Try has reported that it waits in the queue
	leaving    bool
	left       chan struct{} // closed when it has no nodes any more
}

func newContender(d *Driver, r driver.Request) *contender {
	c := &contender{driver: d, req: r, dir: d.dir(r.Name), kind: r.Kind, data: nodeData(&r),
		notify: &driverkit.Notifier{Notify: r.Notify}, left: make(chan struct{})}
	c.queueDir = c.dir
	switch r.Kind {
	case driver.Fair:
		c.kind = driver.Exclusive // every queue is fair
	case driver.Permits:
		c.queueDir, c.kind = c.dir+"/"+locksDir, driver.Exclusive
		c.permits = &permits{contender: c, dir: c.dir + "/" + leasesDir}
	case driver.Once:
		d.sweeper.start()
	}
	return c
}

// Try makes one attempt to acquire the lock.
func (c *contender) Try(ctx context.Context, span int) (driver.Grant, error) {
	if err := c.driver.life.Ready(ctx); err != nil {
		return driver.Grant{}, err
	}
	if c.leaving {
		return driver.Grant{}, driverkit.ErrLeft
	}

	ctx, cancel := c.driver.life.WithTimeout(ctx, c.req.TTL)
	defer cancel()
	if g, ok := c.driver.holds.grantOf(c.req.Hold); ok { // a duplicate of a request that was granted
		return g, nil
	}

	if err := c.waitForBackpressure(ctx); err != nil {
		return driver.Grant{}, outcome.NotApplied(err)
	}
	if err := c.reserve(); err != nil {
		return driver.Grant{}, err
	}
	defer c.unreserve()

	attempt := c.attempt
	if c.permits != nil {
		attempt = c.permits.attempt
	}
	g, err := attempt(ctx, span)
	for errors.Is(err, errRetry) {
		g, err = attempt(ctx, span)
	}
	if err == nil {
		c.unwatch()
		return g, nil
	}

	if errors.Is(err, driver.ErrDenied) && !c.queued { // final, so the client does not call Leave
		err = c.abort(ctx, err)
	}
	if errors.Is(err, driver.ErrHeld) {
		c.queued = c.req.Wait
	}
	return driver.Grant{}, c.withOutcome(err)
}

// withOutcome states the outcome of a Try that has failed with err. That depends on the nodes that the contender is left
// with, not on which of its requests has failed. The client calls Leave after an unknown outcome.
func (c *contender) withOutcome(err error) error {
	switch {
	case driverkit.IsAny(err, driver.ErrHeld, driver.ErrDone, driver.ErrMismatch, driver.ErrInvalid):
		return err // A decision: the attempt has left the queue, unless it waits.
	case c.hasNoNodes():
		return outcome.NotApplied(err)
	case c.queued:
		// A create may still be pending, but nothing was granted, and this mark lets the waiter keep its position. The
		// client calls Try or Leave next, and both resolve what is pending.
		return outcome.NotApplied(err)
	case errors.Is(err, driver.ErrDenied): // It may not even delete its node, so Leave would fail too.
		return err
	}
	return outcome.Unknown(err)
}

// waitForBackpressure delays a contender without nodes while a renewal is slow, and while many contenders that are
// leaving may still have a node: callers who cancel faster than the ensemble responds would fill the queue.
func (c *contender) waitForBackpressure(ctx context.Context) error {
	for c.hasNoNodes() && (c.driver.leaving.Load() >= maxInFlight || c.driver.renewals.acquisitionsWait()) {
		if !task.Sleep(ctx, task.Jitter(10*time.Millisecond)) {
			return fmt.Errorf("zookeeper: earlier requests have no response yet: %w", context.Cause(ctx))
		}
	}
	return nil
}

// errRetry makes Try repeat its attempt at once, because what the attempt has read is out of date.
var errRetry = errors.New("zookeeper: the lock's directory has changed")

// reserve makes room in the session for all nodes that the contender may create.
func (c *contender) reserve() error {
	if c.reserved > 0 {
		return nil
	}
	nodes := 1
	if c.permits != nil {
		nodes += c.req.Permits
	}
	n := nodes * pathBytes(c.dir, c.req.Hold)
	err := c.driver.budget.reserve(n)
	if err == nil {
		c.reserved = n
	}
	return err
}

// unreserve frees that room if the contender has no nodes.
func (c *contender) unreserve() {
	if c.hasNoNodes() {
		c.driver.budget.free(c.reserved)
		c.reserved = 0
	}
}

// hasNoNodes reports whether no node of the contender exists or can still be created.
func (c *contender) hasNoNodes() bool {
	return c.node == "" && c.creating == nil && (c.permits == nil || c.permits.hasNoLeases())
}

// attempt is one pass of Try for every kind but Permits.
func (c *contender) attempt(ctx context.Context, span int) (driver.Grant, error) {
	begun := driver.Now()
	if !c.req.Wait && c.hasNoNodes() {
		if err := c.precheck(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	if err := c.pollBlocker(ctx); err != nil {
		return driver.Grant{}, err
	}

	l, own, err := c.readQueue(ctx)
	if err != nil {
		return driver.Grant{}, err
	}
	if err := c.checkResults(ctx, l); err != nil {
		return driver.Grant{}, err
	}

	dec := l.decide(c.kind, own)
	if dec.mismatch == 0 && l.hasSemaphore {
		dec.mismatch, err = c.semaphoreInUse(ctx)
		if err != nil {
			return driver.Grant{}, err
		}
	}

	if dec.mismatch == 0 && dec.blocker == "" {
		return c.grant(ctx, c.dir, l.czxid, []node{*own}, begun, span)
	}
	return driver.Grant{}, c.refuse(ctx, l, dec)
}

// refuse ends the attempt of a contender that conflicts with an earlier node, or returns errRetry if one has expired.
func (c *contender) refuse(ctx context.Context, l listing, dec decision) error {
	next, err := c.expireMinHolds(ctx, c.dir, l)
	switch {
	case err != nil:
		return err
	case dec.mismatch != 0:
		return c.abort(ctx, &driver.MismatchError{Have: dec.mismatch, Want: c.req.Kind})
	case c.req.Wait:
		return expiringIn(next, c.waitInQueue(ctx, l, dec))
	case next == 0:
		return c.abort(ctx, &driver.HeldError{Ahead: dec.ahead})
	}

	holder, err := c.driver.session.Get(ctx, c.dir+"/"+dec.holder.name) // precheck has not read it
	if err != nil {
		return err
	}
	return c.abort(ctx, expiringIn(next, c.heldError(l, dec, holder)))
}

// waitInQueue watches the blocker and returns the *driver.HeldError.
func (c *contender) waitInQueue(ctx context.Context, l listing, dec decision) error {
	holder, err := c.watchNode(ctx, c.dir+"/"+dec.blocker)
	if err == nil && dec.holder.name != dec.blocker {
		holder, err = c.driver.session.Get(ctx, c.dir+"/"+dec.holder.name)
	}
	if err != nil {
		return err
	}
	held := c.heldError(l, dec, holder)
	if dec.ahead >= longQueue && len(l.persistentMinHolds()) == 0 { // pollBlocker would not notice their expiry
		c.blocked = &blockedState{holder: dec.holder.name, by: held.By}
	}
	return held
}

// longQueue is the number of earlier waiters from which three reads are cheaper than a listing.
const longQueue = 16

// blockedState is what the last listing showed a waiter.
type blockedState struct {
	holder string // its node
	by     driver.HeldBy
}

// pollBlocker returns a *driver.HeldError without a listing if a waiter in a long queue, its blocker and the holder all
// still exist. It returns nil if the queue has to be listed.
func (c *contender) pollBlocker(ctx context.Context) error {
	b := c.blocked
	c.blocked = nil
	if b == nil || !c.driver.session.IsSubscribed(c.watched[0], c.notify) {
		return nil
	}
	got, err := c.driver.session.GetAll(ctx, c.watched[0].Path, c.dir+"/"+b.holder, c.dir+"/"+c.node)
	if err != nil || slices.ContainsFunc(got, func(n session.Content) bool { return !n.Exists() }) {
		return err
	}
	c.blocked = b
	return &driver.HeldError{By: b.by, Ahead: -1}
}

// precheck refuses a request without Wait for a held lock, and writes nothing that others would see. The server may lag
// behind a release, so the conflicting node must still exist after a sync.
func (c *contender) precheck(ctx context.Context) error {
	l, err := c.driver.list(ctx, c.dir)
	if err != nil {
		return err
	}

	dec := l.decide(c.kind, nil)
	if len(l.results) > 0 || len(l.persistentMinHolds()) > 0 || dec.blocker == "" {
		return nil // expiries and semaphores are checked from inside the queue
	}

	if err := c.driver.session.Sync(ctx, c.dir); err != nil {
		return err
	}
	holder, err := c.driver.session.Get(ctx, c.dir+"/"+dec.oldest) // later nodes may be waiters, which come and go
	if err == nil && holder.Exists() && dec.mismatch == 0 && dec.holder.name != dec.oldest {
		holder, err = c.driver.session.Get(ctx, c.dir+"/"+dec.holder.name)
	}
	switch {
	case err != nil:
		return err
	case !holder.Exists():
		return errRetry
	case dec.mismatch != 0:
		return &driver.MismatchError{Have: dec.mismatch, Want: c.req.Kind}
	}
	return c.heldError(l, dec, holder)
}

func (c *contender) heldError(l listing, dec decision, holder session.Content) *driver.HeldError {
	e := &driver.HeldError{Ahead: dec.ahead}
	if holder.Exists() {
		e.By = c.driver.heldBy(c.req.Name, l.czxid, dec.holder, holder)
	}
	return e
}

// watchNode reads a node and makes it the only one that the contender watches. It returns errRetry if the node is gone.
func (c *contender) watchNode(ctx context.Context, path string) (session.Content, error) {
	c.unwatch()
	c.watched = []session.Target{session.DataOf(path)}
	data, err := c.driver.session.Subscribe(ctx, c.watched[0], c.notify)
	if err == nil && !data.Exists() {
		err = errRetry
	}
	return data, err
}

func (c *contender) unwatch() {
	for _, t := range c.watched {
		c.driver.session.Unsubscribe(t, c.notify)
	}
	c.watched = nil
}

// Leave deletes the contender's nodes. If the ensemble cannot be reached, the driver keeps trying in the background:
// the session, and with it the nodes, may outlive ctx.
func (c *contender) Leave(ctx context.Context) error {
	c.notify.Stop()
	if !c.leaving {
		c.leaving = true
		c.unwatch()
		c.driver.tasks.Go(func() {
			c.driver.leaving.Add(1)
			defer c.driver.leaving.Add(-1)
			for c.removeNodes() != nil {
				if !task.Sleep(c.driver.tasks, retryDelay) {
					return
				}
			}
			c.unreserve()
			close(c.left)
		})
	}

	select {
	case <-c.left:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("zookeeper: the waiter's node in %s is not deleted yet: %w", c.dir, context.Cause(ctx))
	case <-c.driver.life.Done():
		return driverkit.ErrClosed
	}
}

// removeNodes makes one attempt to delete everything that the contender's requests have created.
func (c *contender) removeNodes() error {
	ctx, cancel := context.WithTimeout(c.driver.tasks, max(c.req.TTL, time.Second))
	defer cancel()
	if h := c.driver.holds.beginRelease(c.req.Hold); h != nil { // the grant never reached the caller
		if _, err := h.removeNodes(ctx); err != nil {
			return err
		}
		c.driver.holds.drop(h)
	}
	if c.permits != nil {
		if err := c.permits.removeLeases(ctx); err != nil {
			return err
		}
	}
	return c.dequeue(ctx)
}

// grant turns nodes in dir into a hold. begun is when the attempt began.
func (c *contender) grant(ctx context.Context, dir string, dirCzxid int64, nodes []node, begun driver.Instant,
	span int) (driver.Grant, error) {
	d, path := c.driver, dir+"/"+nodes[0].name
	var first session.Content
	if d.opts.PeerToken {
		var err error
		first, err = d.session.Get(ctx, path)
		if err != nil {
			return driver.Grant{}, err
		}
		if !first.Exists() {
			return driver.Grant{}, errNodeGone
		}
	}
	token, span, err := d.token(dirCzxid, nodes[0], first.Stat, span)
	if err != nil {
		return driver.Grant{}, c.abort(ctx, err)
	}

	maxTTL := d.maxTTL()
	g := driver.Grant{TTL: min(c.req.TTL, maxTTL), Token: token, Span: span}
	// Only a write proves that the session is alive: a follower serves reads for a while after it has lost the leader.
	// The lease must therefore end maxTTL after the last write. If that shortens it by more than an eighth, write again.
	g.Sent = min(begun, c.lastWrite.Add(maxTTL-g.TTL))
	if begun.Sub(g.Sent) > g.TTL/8 {
		if err := d.checkExists(ctx, path); err != nil {
			return driver.Grant{}, err
		}
		g.Sent = begun
	}

	size := len(nodes) * pathBytes(c.dir, c.req.Hold)
	h := &hold{driver: d, Hold: c.req.Hold, dir: dir, nodes: nodes, grant: g, notify: c.notify,
		deadline: begun.Add(c.req.TTL), reserved: size}
	h.Token = token
	if !d.holds.add(h, c.generation) {
		return driver.Grant{}, errNodeGone
	}

	d.budget.free(c.reserved - size)
	c.reserved = 0
	return g, nil
}
