package zklock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// contender is a driver.Place: one node in a queue, which is the children of a directory in the order of their sequence
// numbers. The node is named after the hold's ID, so it can be found when the response to its creation is lost.
type contender struct {
	d        *Driver
	r        driver.Request
	dir      string      // of the name
	queueDir string      // dir, or its subdirectory locksDir for a semaphore
	kind     driver.Kind // of its node
	data     []byte
	notify   *task.Notifier
	permits  *permits // nil unless it is a semaphore's

	node      string          // its name in queueDir; "": there is none
	creating  *future[string] // the request to create the node, until its outcome is known
	created   driver.Instant  // after the node was created
	session   int             // holdTable.session when that request was sent
	lastWrite driver.Instant  // before the request that created its node or its leases
	reserved  int             // bytes of the budget
	watched   []target
	blocked   *blockedState // nil unless it waits far back in the queue
	queued    bool          // a Try has reported that it waits in the queue
	leaving   bool
	left      chan struct{} // closed when it has no nodes any more
}

func newContender(d *Driver, r driver.Request) *contender {
	c := &contender{d: d, r: r, dir: d.dir(r.Name), kind: r.Kind, data: nodeData(&r),
		notify: &task.Notifier{Notify: r.Notify}, left: make(chan struct{})}
	c.queueDir = c.dir
	switch r.Kind {
	case driver.Fair:
		c.kind = driver.Exclusive // every queue is fair
	case driver.Permits:
		c.queueDir, c.kind = c.dir+"/"+locksDir, driver.Exclusive
		c.permits = &permits{c: c, dir: c.dir + "/" + leasesDir}
	case driver.Once:
		d.sweeper.start()
	}
	return c
}

// Try makes one attempt to acquire the lock.
func (c *contender) Try(ctx context.Context, span int) (driver.Grant, error) {
	if err := c.d.life.Ready(ctx); err != nil {
		return driver.Grant{}, err
	} else if c.leaving {
		return driver.Grant{}, task.ErrLeft
	}
	ctx, cancel := c.d.life.WithTimeout(ctx, c.r.TTL)
	defer cancel()
	if g, ok := c.d.holds.grantOf(c.r.Hold); ok { // a duplicate of a request that was granted
		return g, nil
	}
	// Backpressure: callers who cancel faster than the ensemble responds would fill the queue. And renewals go first.
	for c.hasNoNodes() && (c.d.leaving.Load() >= maxInFlight || c.d.renewals.acquisitionsWait()) {
		if !task.Sleep(ctx, task.Jitter(10*time.Millisecond)) {
			return driver.Grant{}, fmt.Errorf("%w: %w", driver.ErrNotDone, context.Cause(ctx))
		}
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
	if errors.Is(err, driver.ErrDenied) && !c.queued { // final, so the client does not call Leave
		err = c.abort(ctx, err)
	}
	switch {
	case err == nil:
		c.unwatch()
	case errors.Is(err, driver.ErrHeld):
		c.queued = c.r.Wait
	case driver.Certain(err) && !errors.Is(err, driver.ErrDenied):
	case c.queued, c.hasNoNodes(): // it keeps its position, or has none
		err = fmt.Errorf("%w: %w", driver.ErrNotDone, err)
	}
	return g, err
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
		nodes += c.r.Permits
	}
	n := nodes * pathBytes(c.dir, c.r.Hold)
	err := c.d.budget.reserve(n)
	if err == nil {
		c.reserved = n
	}
	return err
}

// unreserve frees that room if the contender has no nodes.
func (c *contender) unreserve() {
	if c.hasNoNodes() {
		c.d.budget.free(c.reserved)
		c.reserved = 0
	}
}

// hasNoNodes reports whether no node of the contender exists or can still be created.
func (c *contender) hasNoNodes() bool {
	return c.node == "" && c.creating == nil && (c.permits == nil || c.permits.hasNoLeases())
}

// attempt is one round of Try for every kind but Permits.
func (c *contender) attempt(ctx context.Context, span int) (driver.Grant, error) {
	begun := driver.Now()
	if !c.r.Wait && c.hasNoNodes() {
		if err := c.precheck(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	if err := c.pollBlocker(ctx); err != nil {
		return driver.Grant{}, err
	}
	l, own, err := c.readQueue(ctx)
	if err == nil {
		err = c.checkResults(ctx, l)
	}
	if err != nil {
		return driver.Grant{}, err
	}
	dec := l.decide(c.kind, own)
	if dec.mismatch == 0 && l.hasSemaphore {
		if dec.mismatch, err = c.d.semaphoreInUse(ctx, c.dir); err != nil {
			return driver.Grant{}, err
		}
	}
	switch {
	case dec.mismatch != 0:
		return driver.Grant{}, c.abort(ctx, &driver.MismatchError{Have: dec.mismatch, Want: c.r.Kind})
	case dec.blocker == "":
		return c.grant(ctx, c.dir, l.czxid, []node{*own}, begun, span)
	case !c.r.Wait:
		return driver.Grant{}, c.abort(ctx, &driver.HeldError{Ahead: dec.ahead})
	}
	holder, err := c.watchNode(ctx, c.dir+"/"+dec.blocker)
	if err == nil && dec.holder.name != dec.blocker {
		holder, err = c.d.get(ctx, c.dir+"/"+dec.holder.name)
	}
	if err != nil {
		return driver.Grant{}, err
	}
	held := c.heldError(l, dec, holder)
	if dec.ahead >= longQueue {
		c.blocked = &blockedState{holder: dec.holder.name, by: held.By}
	}
	return driver.Grant{}, held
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
	if b == nil || !c.d.watches.isSubscribed(c.watched[0], c.notify) {
		return nil
	}
	got, err := c.d.getAll(ctx, c.watched[0].path, c.dir+"/"+b.holder, c.dir+"/"+c.node)
	if err != nil || slices.ContainsFunc(got, func(n content) bool { return n.stat == nil }) {
		return err
	}
	c.blocked = b
	return &driver.HeldError{By: b.by, Ahead: -1}
}

// precheck refuses a request without Wait for a held lock, and writes nothing that others would see. The server may lag
// behind a release, so the conflicting node must still exist after a sync.
func (c *contender) precheck(ctx context.Context) error {
	l, err := c.d.list(ctx, c.dir)
	if err != nil {
		return err
	}
	done := c.adoptFormat2Tick(l) || len(l.results) > 0
	dec := l.decide(c.kind, nil)
	if done || dec.blocker == "" {
		return nil // results and semaphores are checked from inside the queue
	}
	if err := c.d.sync(ctx, c.dir); err != nil {
		return err
	}
	holder, err := c.d.get(ctx, c.dir+"/"+dec.oldest) // later nodes may be waiters, which come and go
	if err == nil && holder.stat != nil && dec.mismatch == 0 && dec.holder.name != dec.oldest {
		holder, err = c.d.get(ctx, c.dir+"/"+dec.holder.name)
	}
	switch {
	case err != nil:
		return err
	case holder.stat == nil:
		return errRetry
	case dec.mismatch != 0:
		return &driver.MismatchError{Have: dec.mismatch, Want: c.r.Kind}
	}
	return c.heldError(l, dec, holder)
}

func (c *contender) heldError(l listing, dec decision, holder content) *driver.HeldError {
	e := &driver.HeldError{Ahead: dec.ahead}
	if holder.stat != nil {
		e.By = c.d.heldBy(c.r.Name, l.czxid, dec.holder, holder)
	}
	return e
}

// watchNode reads a node and makes it the only one that the contender watches. It returns errRetry if the node is gone.
func (c *contender) watchNode(ctx context.Context, path string) (content, error) {
	c.unwatch()
	c.watched = []target{{path: path}}
	data, err := c.d.watches.subscribe(ctx, c.watched[0], c.notify)
	if err == nil && data.stat == nil {
		err = errRetry
	}
	return data, err
}

func (c *contender) unwatch() {
	for _, t := range c.watched {
		c.d.watches.unsubscribe(t, c.notify)
	}
	c.watched = nil
}

// abort leaves the queue and then returns err.
func (c *contender) abort(ctx context.Context, err error) error {
	if failed := c.dequeue(ctx); failed != nil {
		return failed
	}
	return err
}

// readQueue lists the queue and returns the contender's node in it. A contender that has none joins at the end.
func (c *contender) readQueue(ctx context.Context) (listing, *node, error) {
	err := c.resolveCreate(ctx)
	if err == nil && c.node != "" && c.session != c.d.holds.currentSession() {
		// The node belongs to an expired session, or to this one if the request had to wait for a connection. In that
		// case it would block the queue for as long as the session lives.
		err = c.dequeue(ctx)
	}
	var l listing
	switch {
	case err != nil:
	case c.node != "":
		l, err = c.d.list(ctx, c.queueDir)
	default:
		l, err = c.enqueue(ctx)
	}
	if err != nil {
		return listing{}, nil, err
	}
	switch own := l.named(c.node); {
	case own == nil: // somebody deleted it
		c.node = ""
		return listing{}, nil, errRetry
	case own.counterExhausted():
		if err := c.dequeue(ctx); err != nil {
			return listing{}, nil, err
		}
		return listing{}, nil, c.d.resetCounter(ctx, c.queueDir)
	default:
		return l, own, nil
	}
}

// enqueue creates the node and lists the queue, usually in one round trip.
func (c *contender) enqueue(ctx context.Context) (listing, error) {
	for {
		c.session, c.lastWrite = c.d.holds.currentSession(), driver.Now()
		children, listErr := c.sendCreateAndList().wait(ctx) // the later response first, to wake this goroutine once
		if _, err := c.creating.wait(ctx); errors.Is(err, zk.ErrNoNode) {
			c.creating = nil
			if err := c.d.mkdirAll(ctx, c.queueDir); err != nil {
				return listing{}, err
			}
			continue
		}
		if err := c.resolveCreate(ctx); err != nil {
			return listing{}, err
		}
		if l := c.d.listing(c.queueDir, children); listErr == nil && l.named(c.node) != nil {
			return l, nil
		}
		return c.d.list(ctx, c.queueDir) // the first listing overtook the creation
	}
}

// sendCreateAndList pipelines the requests of enqueue, after one that creates the directory if it may be missing.
func (c *contender) sendCreateAndList() *future[content] {
	d, id := c.d, c.r.ID
	if c.kind == driver.Once {
		id += roleOnce
	}
	path := c.queueDir + "/" + tag(id) + baseOf(c.kind)
	created, listed := newFuture[string](), newFuture[content]()
	requests := []func(){
		func() { d.createContainer(c.queueDir) }, // if this fails, so does the next
		func() { created.resolve(d.conn.Create(path, c.data, zk.FlagEphemeralSequential, d.opts.ACL)) },
		func() { listed.resolve(d.fetch(target{c.queueDir, true})) },
	}
	if !d.recentDirs.First(c.queueDir) {
		requests = requests[1:]
	}
	c.creating = created
	pipeline(requests...)
	return listed
}

// resolveCreate finds out the outcome of a pending request to create the node.
func (c *contender) resolveCreate(ctx context.Context) error {
	if c.creating == nil {
		return nil
	}
	path, err := c.creating.wait(ctx)
	switch {
	case err == nil:
		c.node = path[len(c.queueDir)+1:]
	case ctx.Err() != nil:
		return fmt.Errorf("zookeeper: the request to create a node in %s has no response yet: %w", c.queueDir, err)
	case unknownOutcome(err):
		// The request cannot be applied after a sync: servers refuse requests from a session's earlier connections.
		l, listErr := c.d.syncAndList(ctx, c.queueDir)
		if listErr != nil {
			return errors.Join(err, listErr)
		}
		if own := l.nodesOf(c.r.ID); len(own) > 0 {
			c.node, err = own[0].name, nil
		}
	}
	c.creating, c.created = nil, driver.Now()
	return describe("create a node in", c.queueDir, err)
}

// dequeue deletes the node, and makes sure that no request to create it is pending.
func (c *contender) dequeue(ctx context.Context) error {
	if err := c.resolveCreate(ctx); c.creating != nil {
		return err
	}
	if c.node == "" {
		return nil
	}
	_, err := c.d.remove(ctx, c.queueDir+"/"+c.node)
	if err == nil {
		c.node = ""
	}
	return err
}

// Leave deletes the contender's nodes. If the ensemble cannot be reached, the driver keeps trying in the background:
// the session, and with it the nodes, may outlive ctx.
func (c *contender) Leave(ctx context.Context) error {
	c.notify.Stop()
	if !c.leaving {
		c.leaving = true
		c.unwatch()
		c.d.tasks.Go(func() {
			c.d.leaving.Add(1)
			defer c.d.leaving.Add(-1)
			for c.removeNodes() != nil {
				if !task.Sleep(c.d.tasks, retryDelay) {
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
	case <-c.d.life.Done():
		return task.ErrClosed
	}
}

func (c *contender) removeNodes() error {
	ctx, cancel := context.WithTimeout(c.d.tasks, max(c.r.TTL, time.Second))
	defer cancel()
	if h := c.d.holds.beginRelease(c.r.Hold); h != nil { // the grant never reached the caller
		if _, err := h.removeNodes(ctx); err != nil {
			return err
		}
		c.d.holds.drop(h)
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
	d, path := c.d, dir+"/"+nodes[0].name
	var first content
	if d.opts.PeerToken {
		var err error
		if first, err = d.get(ctx, path); err != nil {
			return driver.Grant{}, err
		}
		if first.stat == nil {
			return driver.Grant{}, errNodeGone
		}
	}
	token, span, err := d.token(dirCzxid, nodes[0], first.stat, span)
	if err != nil {
		return driver.Grant{}, c.abort(ctx, err)
	}
	maxTTL := d.maxTTL()
	g := driver.Grant{TTL: min(c.r.TTL, maxTTL), Token: token, Span: span}
	// Only a write proves that the session is alive: a follower serves reads for a while after it has lost the leader.
	// The lease must therefore end maxTTL after the last write. If that shortens it by more than an eighth, write again.
	if g.Sent = min(begun, c.lastWrite.Add(maxTTL-g.TTL)); begun.Sub(g.Sent) > g.TTL/8 {
		if err := d.checkExists(ctx, path); err != nil {
			return driver.Grant{}, err
		}
		g.Sent = begun
	}
	size := len(nodes) * pathBytes(c.dir, c.r.Hold)
	h := &hold{d: d, Hold: c.r.Hold, dir: dir, nodes: nodes, grant: g, notify: c.notify, deadline: begun.Add(c.r.TTL),
		reserved: size}
	h.Token = token
	if !d.holds.add(h, c.session) {
		return driver.Grant{}, errNodeGone
	}
	d.budget.free(c.reserved - size)
	c.reserved = 0
	return g, nil
}
