package etcdlock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// place is one contender, and, once granted, one hold.
type place struct {
	d     *Driver
	r     driver.Request
	base  string // the prefix and the name
	value string // of its key
	news  task.Notifier

	// Of a semaphore: what its key says.
	limit   int
	resized int

	// Under Driver.mu.
	lease   *lease // nil: nothing of the place is in the store, nor on its way there
	key     string
	rev     int64 // create revision of its key; 0: not known to be there
	held    bool
	left    bool
	token   int64
	ttl     time.Duration  // of the hold: the longest one that it was promised
	renewed driver.Instant // when it last was
	moves   []move         // of its key to shared leases: the last one that was applied, and those that may be
	watch   *watch         // on what is in front; once held, on its own key
	timer   *time.Timer    // keeps the lease alive while it waits; once held, begins the watch
}

func newPlace(d *Driver, r driver.Request) *place {
	p := &place{d: d, r: r, base: d.base(r.Name), limit: r.Limit, news: task.Notifier{Notify: r.Notify}}
	p.r.Value = bytes.Clone(r.Value)
	p.value = p.note()
	return p
}

// note returns the value of its key.
func (p *place) note() string {
	r := &p.r
	if r.Kind == driver.Leader {
		return string(r.Value)
	}
	return record{ID: storedID(r.Hold), Kind: r.Kind.String(), Holder: r.Who,
		Peer: p.peer(), Limit: p.limit, Resized: p.resized}.text()
}

// peer reports whether its token is a plain revision.
func (p *place) peer() bool { return p.d.opts.PeerToken && peers(p.r.Kind) }

// errAgain says that the attempt has to begin anew, since the place's key or lease is gone.
var errAgain = errors.New("again")

// Try makes one attempt. Alone at the name it is one transaction.
func (p *place) Try(ctx context.Context, span int) (driver.Grant, error) {
	if err := p.d.life.Ready(ctx); err != nil {
		return driver.Grant{}, err
	}
	if span < 1 {
		return driver.Grant{}, invalid("a grant has at least one token, not %d", span)
	}
	ctx, stop := p.d.bound(ctx, p.r.TTL)
	defer stop()
	for range 8 {
		g, err := p.attempt(ctx, span)
		if !errors.Is(err, errAgain) {
			return g, p.failed(err)
		}
	}
	return driver.Grant{}, errors.New("etcd: the place in line was lost again and again")
}

// attempt looks at the line and acts on what it finds: the place is granted, refused, or lines up and waits.
func (p *place) attempt(ctx context.Context, span int) (driver.Grant, error) {
	if p.left {
		return driver.Grant{}, task.ErrLeft
	}
	q, err := p.look(ctx)
	for err == nil {
		n, in := q.find(p.key)
		v := q.judge(&p.r, n, p.peer())
		switch {
		case v.done:
			return driver.Grant{}, p.retreat(ctx, p.d.doneError(ctx, q.result))
		case v.wrong != nil:
			return driver.Grant{}, p.retreat(ctx, v.wrong)
		case !v.free && !p.r.Wait:
			return driver.Grant{}, p.retreat(ctx, heldError(p.r.Name, q, v))
		case !in:
			q, err = p.lineUp(ctx, q)
			continue
		}
		if p.learn(q) { // the limit was changed while the key was on its way
			if _, _, err := p.d.txn(ctx, created(p.key, p.rev), []op{rewrite(p.key, p.value)}, nil); err != nil {
				return driver.Grant{}, err
			}
		}
		if v.free {
			return p.granted(ctx, q.rev, span)
		}
		p.follow(v)
		return driver.Grant{}, heldError(p.r.Name, q, v)
	}
	return driver.Grant{}, err
}

// look reads the line. A place that is not in it yet takes a free name at once, and is then alone in it.
func (p *place) look(ctx context.Context) (*queue, error) {
	if p.rev != 0 {
		q, err := p.d.look(ctx, p.base)
		if err != nil {
			return nil, err
		}
		if n, in := q.find(p.key); !in || q.line[n].rev != p.rev { // deleted by another's hand, or with the lease
			p.d.retire(p.clear())
			return nil, errAgain
		}
		return q, nil
	}
	if p.lease == nil {
		l, err := p.d.lease(ctx, p.r.TTL)
		if err != nil {
			return nil, err
		}
		p.d.mu.Lock()
		p.lease, p.key = l, keyOf(p.base, l.id, p.r.Hold, p.peer())
		p.d.places[p.r.ID] = p
		p.d.mu.Unlock()
	}
	return p.put(ctx, vacant(p.base))
}

// lineUp puts the place at the end of the line.
func (p *place) lineUp(ctx context.Context, q *queue) (*queue, error) {
	p.learn(q)
	return p.put(ctx, created(p.key, 0), readLine(p.base))
}

// put puts the place's key into the line on a condition, and returns the line after that: what read reads, or the place
// alone.
func (p *place) put(ctx context.Context, cond []cond, read ...op) (*queue, error) {
	own := put(p.key, p.value, p.lease)
	r, late, err := p.d.txn(ctx, cond, append([]op{own}, read...), []op{readLine(p.base)})
	if late {
		p.lease.late.Store(true)
	}
	switch {
	case leaseGone(err):
		p.clear()
		return nil, errAgain
	case certain(err) && !p.lease.late.Load():
		p.d.giveBack(p.clear())
		return nil, err
	case err != nil:
		return nil, err
	}
	var q *queue
	if rev := r.Header.GetRevision(); r.Succeeded && read == nil {
		q = &queue{rev: rev, line: []contender{{key: p.key, id: p.r.ID, rev: rev}}}
	} else {
		q = line(p.base, r)
	}
	if n, in := q.find(p.key); in {
		if q.line[n].id != p.r.ID { // somebody else used the lease
			p.d.retire(p.clear())
			return nil, errAgain
		}
		p.d.mu.Lock()
		defer p.d.mu.Unlock()
		p.rev = q.line[n].rev
	}
	return q, nil
}

// learn takes in the limit of a semaphore that is in use. It returns true if it was another one.
func (p *place) learn(q *queue) bool {
	limit, resized := q.limit()
	if p.r.Kind != driver.Permits || limit == 0 || limit == p.limit && resized == p.resized {
		return false
	}
	p.limit, p.resized = limit, resized
	p.value = p.note()
	return true
}

// follow tells the client when to try again: when the watch on what is in front begins, since it may have gone before,
// and when it goes. From now on the driver keeps the place's lease alive.
func (p *place) follow(v verdict) {
	d := p.d
	key, end := v.watch, ""
	if key == "" {
		key, end = first(p.base), last(p.base)
	}
	resizes := p.r.Kind == driver.Permits // they change keys
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.watch == nil || string(p.watch.create.Key) != key {
		d.watches.drop(p.watch)
		p.watch = d.watches.add(key, end, resizes, func() { p.news.Tell(driver.Changed) })
	}
	if l := p.lease; p.timer == nil {
		p.timer = time.AfterFunc(l.due(), func() { d.life.Go(func() { p.stay(l) }) })
	}
}

// stay keeps the lease of a place in line alive.
func (p *place) stay(l *lease) {
	d := p.d
	ctx, stop := d.bound(d.life, l.ttl/4)
	err := d.refresh(ctx, l)
	stop()
	if leaseGone(err) {
		p.news.Tell(driver.Changed)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if p.lease == l && !p.held && p.timer != nil {
		p.timer.Reset(l.due())
	}
}

// failed makes the error of an attempt that failed. A place that the client knows to be in line has only been reading:
// it stays in line. One that may have just come there must not be forgotten: the error is not certain.
func (p *place) failed(err error) error {
	switch {
	case err == nil, p.lease == nil, task.IsAny(err, driver.ErrHeld, driver.ErrDone, driver.ErrMismatch):
		return err
	case errors.Is(err, driver.ErrDenied): // for good: nobody keeps the place alive any more
		p.d.retire(p.clear())
		return err
	case p.timer != nil: // it waits
		return undone(err)
	case certain(err):
		return fmt.Errorf("%s; the place may be in line", err)
	}
	return err
}

// retreat ends an attempt with err. If a race has put the key into the line, it is taken out again.
func (p *place) retreat(ctx context.Context, err error) error {
	if p.rev == 0 {
		p.d.giveBack(p.clear())
		return err
	}
	if e := p.d.revoke(ctx, p.lease); e != nil {
		return fmt.Errorf("etcd: %s; the place is still in line: %s", err, e)
	}
	p.clear()
	return err
}

// clear takes the place out of the driver's books, and returns the lease that it had.
func (p *place) clear() *lease {
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	l := p.lease
	p.idle()
	p.lease, p.key, p.rev, p.held = nil, "", 0, false
	if d.places[p.r.ID] == p {
		delete(d.places, p.r.ID)
	}
	return l
}

// idle ends the place's watch and timer. The caller has Driver.mu.
func (p *place) idle() {
	p.d.watches.drop(p.watch)
	if p.timer != nil {
		p.timer.Stop()
	}
	p.watch, p.timer = nil, nil
}

// Leave gives the place up, by ending its lease.
func (p *place) Leave(ctx context.Context) error {
	p.mute()
	p.d.mu.Lock()
	l, first := p.lease, !p.left
	p.left = true
	p.d.mu.Unlock()
	if l == nil {
		return nil
	}
	ctx, stop := p.d.bound(ctx, p.r.TTL)
	defer stop()
	if err := p.d.revoke(ctx, l); err != nil {
		if first { // it must not stay in line for as long as it is kept alive
			p.d.retire(l)
		}
		return err
	}
	p.clear()
	return nil
}

// mute begins the end of a place: it ends all news, and what keeps a waiting place alive. It returns whether the place
// is held. When it is called again, an earlier request to end the place may still be on its way, so nobody may use the
// lease after it. It is not called with Driver.mu held, since Notify may be running.
func (p *place) mute() (held bool) {
	again := !p.news.Stop()
	p.d.mu.Lock()
	defer p.d.mu.Unlock()
	p.idle()
	if again && p.lease != nil {
		p.lease.late.Store(true)
	}
	return p.held
}
