package zklock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// place is a contender. It stands in a line, the children of one directory, served by their sequence numbers. Its
// node's name begins with the hold's ID, so that it is found again when the reply to its creation was lost.
type place struct {
	d       *Driver
	r       driver.Request
	dir     string      // of the name
	line    string      // where its node is: in dir, but for semaphores
	kind    driver.Kind // of its node
	data    []byte
	notify  *task.Notifier
	permits *permits // of a semaphore

	node      string         // its name in the line; "": there is none
	asked     *reply[string] // the request to create it, until its outcome is known
	session   int            // the live one when that was sent
	lastWrite driver.Instant // before the request that created its node or its leases
	reserved  int            // bytes of the budget
	watched   []source
	waits     bool // a Try has said that it is in line
	leaving   bool
	left      chan struct{} // closed when nothing of it is in the store any more
}

// Try makes one attempt.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	if err := p.d.life.Ready(ctx); err != nil {
		return driver.Grant{}, err
	} else if p.leaving {
		return driver.Grant{}, task.ErrLeft
	}
	ctx, cancel := p.d.life.Bound(ctx, p.r.TTL)
	defer cancel()
	if g, ok := p.d.holds.granted(p.r.Hold); ok { // this very request came twice
		return g, nil
	}
	// Callers who give up faster than the ensemble answers would fill the line, and each listing would take longer.
	for p.nothing() && p.d.leaving.Load() >= atOnce {
		if !task.Sleep(ctx, task.Jitter(10*time.Millisecond)) {
			return driver.Grant{}, fmt.Errorf("%w: %w", driver.ErrNotDone, context.Cause(ctx))
		}
	}
	if err := p.reserve(); err != nil {
		return driver.Grant{}, err
	}
	defer p.unreserve()
	try := p.try
	if p.permits != nil {
		try = p.permits.try
	}
	g, err := try(ctx, span)
	for errors.Is(err, errCounterReset) {
		g, err = try(ctx, span)
	}
	switch {
	case err == nil:
		p.unwatch()
	case errors.Is(err, driver.ErrHeld):
		p.waits = p.r.Wait
	case task.IsAny(err, driver.ErrMismatch, driver.ErrInvalid, driver.ErrNotDone):
	case p.waits, p.nothing(): // it stays in line, or is not there
		err = fmt.Errorf("%w: %w", driver.ErrNotDone, err)
	}
	return g, err
}

// reserve makes room in the session for all nodes that the place may create.
func (p *place) reserve() error {
	if p.reserved > 0 {
		return nil
	}
	nodes := 1
	if p.permits != nil {
		nodes += p.r.Permits
	}
	n := nodes * pathBytes(p.dir, p.r.Hold)
	err := p.d.budget.reserve(n)
	if err == nil {
		p.reserved = n
	}
	return err
}

// unreserve frees that room if the place has no nodes.
func (p *place) unreserve() {
	if p.nothing() {
		p.d.budget.free(p.reserved)
		p.reserved = 0
	}
}

// nothing reports whether surely nothing of the place is in the store.
func (p *place) nothing() bool {
	return p.node == "" && p.asked == nil && (p.permits == nil || p.permits.nothing())
}

// try is Try for everything but semaphores.
func (p *place) try(ctx context.Context, span int) (driver.Grant, error) {
	sent := driver.Now()
	if !p.r.Wait && p.nothing() {
		if err := p.peek(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	for ; ; sent = driver.Now() {
		v, own, err := p.queue(ctx)
		if err != nil {
			return driver.Grant{}, err
		}
		w := v.judge(p.kind, own)
		if w.mismatch == 0 && v.semaphore {
			if w.mismatch, err = p.d.semaphoreInUse(ctx, p.dir); err != nil {
				return driver.Grant{}, err
			}
		}
		switch {
		case w.mismatch != 0:
			return driver.Grant{}, p.refuse(ctx, &driver.MismatchError{Have: w.mismatch, Want: p.r.Kind})
		case w.blocker == "":
			return p.grant(ctx, p.dir, v.born, []node{*own}, sent, span)
		case !p.r.Wait:
			return driver.Grant{}, p.refuse(ctx, &driver.HeldError{Ahead: w.ahead})
		}
		c, err := p.watch(ctx, p.dir+"/"+w.blocker)
		if errors.Is(err, zk.ErrNoNode) {
			continue // it went meanwhile
		}
		if err == nil && w.holder.name != w.blocker {
			c, err = p.d.get(ctx, p.dir+"/"+w.holder.name)
		}
		if err != nil {
			return driver.Grant{}, err
		}
		return driver.Grant{}, p.held(v, w, c)
	}
}

// peek refuses a request that would have to wait and will not, without a write that others would see. The member of the
// ensemble that is asked may lag behind a release, so what is in the way must still be there after a sync.
func (p *place) peek(ctx context.Context) error {
	for {
		v, err := p.d.list(ctx, p.dir)
		if err != nil {
			return err
		}
		w := v.judge(p.kind, nil)
		if w.blocker == "" {
			return nil // what a semaphore has there is seen later
		}
		if err := p.d.sync(ctx, p.dir); err != nil {
			return err
		}
		c, err := p.d.get(ctx, p.dir+"/"+w.oldest) // the others may only wait, and come and go
		if err == nil && c.stat != nil && w.mismatch == 0 && w.holder.name != w.oldest {
			c, err = p.d.get(ctx, p.dir+"/"+w.holder.name)
		}
		switch {
		case err != nil:
			return err
		case c.stat == nil: // it just left
		case w.mismatch != 0:
			return &driver.MismatchError{Have: w.mismatch, Want: p.r.Kind}
		default:
			return p.held(v, w, c)
		}
	}
}

// held says who has the name. c is what the holder's node has.
func (p *place) held(v view, w verdict, c content) error {
	e := &driver.HeldError{Ahead: w.ahead}
	if c.stat != nil {
		e.By = p.d.heldBy(p.r.Name, v.born, w.holder, c)
	}
	return e
}

// watch reads a node of the line, and lets the place hear of its next change, and of nothing else.
func (p *place) watch(ctx context.Context, path string) (content, error) {
	p.unwatch()
	p.watched = []source{{path: path}}
	return p.d.watches.listen(ctx, p.watched[0], p.notify)
}

func (p *place) unwatch() {
	for _, s := range p.watched {
		p.d.watches.forget(s, p.notify)
	}
	p.watched = nil
}

// refuse takes the place out of the line before it returns err.
func (p *place) refuse(ctx context.Context, err error) error {
	if failed := p.dequeue(ctx); failed != nil {
		return failed
	}
	return err
}

// queue lists the line. Who is not in it yet, or not any more, goes to its end.
func (p *place) queue(ctx context.Context) (view, *node, error) {
	for {
		err := p.settle(ctx)
		if err == nil && p.node != "" && p.session != p.d.holds.now() {
			// The node may have been created in the session before this one, or, by a request that had to wait for a
			// connection, in this one. Then it would stand in the way of the next for as long as the session lives.
			err = p.dequeue(ctx)
		}
		var v view
		switch {
		case err != nil:
		case p.node != "":
			v, err = p.d.list(ctx, p.line)
		default:
			v, err = p.enqueue(ctx)
		}
		if err != nil {
			return view{}, nil, err
		}
		switch own := v.named(p.node); {
		case own == nil:
			p.node = "" // somebody deleted it
		case !own.counterExhausted():
			return v, own, nil
		default:
			if err := p.dequeue(ctx); err != nil {
				return view{}, nil, err
			}
			return view{}, nil, p.d.resetCounter(ctx, p.line)
		}
	}
}

// enqueue creates the node and lists the line, both in one round trip.
func (p *place) enqueue(ctx context.Context) (view, error) {
	for {
		p.session, p.lastWrite = p.d.holds.now(), driver.Now()
		c, err := p.create().wait(ctx) // the later reply first, so that this goroutine is woken once
		if _, err := p.asked.wait(ctx); errors.Is(err, zk.ErrNoNode) {
			p.asked = nil
			if err := p.d.makeDir(ctx, p.line); err != nil {
				return view{}, err
			}
			continue
		}
		if err := p.settle(ctx); err != nil {
			return view{}, err
		}
		if v := p.d.view(p.line, c); err == nil && v.named(p.node) != nil {
			return v, nil
		}
		return p.d.list(ctx, p.line)
	}
}

// create sends the requests of enqueue, and before them one that makes the directory if it may be missing. Each is sent
// by a goroutine that starts when the one before it waits for its answer, so they leave in this order. Should one
// overtake another, the listing does not show the node, or the creation fails, and is sent again.
func (p *place) create() (listed *reply[content]) {
	asked, listed := newReply[string](), newReply[content]()
	create := func() (string, error) {
		go listed.fill(func() (content, error) { return p.d.fetch(source{p.line, true}) })
		return p.d.conn.Create(p.line+"/"+tag(p.r.ID)+baseOf(p.kind), p.data, zk.FlagEphemeralSequential, p.d.opts.ACL)
	}
	p.asked = asked
	if !p.d.dirs.First(p.line) {
		go asked.fill(create)
		return listed
	}
	go func() {
		go asked.fill(create)
		p.d.createDir(p.line) // whatever comes of it: the creation tells
	}()
	return listed
}

// settle finds out what became of a request to create the node.
func (p *place) settle(ctx context.Context) error {
	if p.asked == nil {
		return nil
	}
	path, err := p.asked.wait(ctx)
	if err == nil {
		p.node, p.asked = path[len(p.line)+1:], nil
		return nil
	}
	if ctx.Err() != nil {
		return fmt.Errorf("zookeeper: the request to create a node in %s has no answer yet: %w", p.line, err)
	}
	if unanswered(err) {
		// It may have been created. Nothing can arrive any more after a sync: the servers refuse a request of a
		// connection that is gone once its session has moved to another.
		v, lookErr := p.d.syncAndList(ctx, p.line)
		if lookErr != nil {
			return errors.Join(err, lookErr)
		}
		if own := v.own(p.r.ID); len(own) > 0 {
			p.node, p.asked = own[0].name, nil
			return nil
		}
	}
	p.asked = nil
	return describe("create a node in", p.line, err)
}

// dequeue deletes the node. After that nothing of it can arrive any more.
func (p *place) dequeue(ctx context.Context) error {
	if err := p.settle(ctx); p.asked != nil {
		return err
	}
	if p.node == "" {
		return nil
	}
	_, err := p.d.remove(ctx, p.line+"/"+p.node)
	if err == nil {
		p.node = ""
	}
	return err
}

// Leave gives the place up. If the store cannot be reached, the driver goes on trying by itself: the session, and with
// it the place, may outlive the caller's patience.
func (p *place) Leave(ctx context.Context) error {
	p.notify.Stop()
	if !p.leaving {
		p.leaving = true
		p.unwatch()
		p.d.tasks.Go(func() {
			p.d.leaving.Add(1)
			defer p.d.leaving.Add(-1)
			for p.undo() != nil {
				if !task.Sleep(p.d.transport.life, retryAfter) {
					return
				}
			}
			p.unreserve()
			close(p.left)
		})
	}
	select {
	case <-p.left:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("zookeeper: the place in %s is not left yet: %w", p.dir, context.Cause(ctx))
	case <-p.d.life.Done():
		return task.ErrClosed
	}
}

func (p *place) undo() error {
	ctx, cancel := context.WithTimeout(p.d.transport.life, max(p.r.TTL, time.Second))
	defer cancel()
	if h := p.d.holds.end(p.r.Hold); h != nil { // nobody heard of the grant
		if _, err := p.d.removeAll(ctx, h.dir, h.nodes); err != nil {
			return err
		}
		p.d.holds.drop(h)
	}
	if p.permits != nil {
		if err := p.permits.undo(ctx); err != nil {
			return err
		}
	}
	return p.dequeue(ctx)
}

// grant makes the Grant of a hold whose nodes are in a directory that was created at born.
func (p *place) grant(ctx context.Context, dir string, born int64, nodes []node, sent driver.Instant, span int) (
	driver.Grant, error) {
	var c content
	if p.d.opts.PeerToken {
		var err error
		if c, err = p.d.get(ctx, dir+"/"+nodes[0].name); err != nil {
			return driver.Grant{}, err
		}
		if c.stat == nil {
			return driver.Grant{}, errGone
		}
	}
	token, span, err := p.d.token(born, nodes[0], c.stat, span)
	if err != nil {
		return driver.Grant{}, p.refuse(ctx, err)
	}
	g := driver.Grant{TTL: min(p.r.TTL, p.d.trusted()), Token: token, Span: span}
	// Only a write proves that the session is alive: a follower serves reads for a while after it has lost the leader.
	// The trust therefore ends d.trusted() after the last one. If that costs the grant too much, write again.
	if g.Sent = min(sent, p.lastWrite.Add(p.d.trusted()-g.TTL)); sent.Sub(g.Sent) > g.TTL/8 {
		if err := p.d.checkExists(ctx, dir+"/"+nodes[0].name); err != nil {
			return driver.Grant{}, err
		}
		g.Sent = sent
	}
	h := &hold{d: p.d, Hold: p.r.Hold, dir: dir, nodes: nodes, grant: g, notify: p.notify, deadline: sent.Add(p.r.TTL)}
	h.Token, h.reserved = token, len(nodes)*pathBytes(p.dir, p.r.Hold)
	unused := p.reserved - h.reserved
	if !p.d.holds.add(h, p.session) {
		return driver.Grant{}, errGone
	}
	p.d.budget.free(unused)
	p.reserved = 0
	return g, nil
}
