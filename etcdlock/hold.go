package etcdlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// watchAfter is how old a hold must be before its key is watched, so that a steal is told at once. Shorter ones do
// without that cost.
const watchAfter = 50 * time.Millisecond

// granted makes the grant of a place that is at the head. rev is the store's revision at which it was found there.
func (p *place) granted(ctx context.Context, rev int64, span int) (driver.Grant, error) {
	d, l := p.d, p.lease
	if l.age() > l.ttl/2 { // too little trust is left: the lease may even be over
		if err := d.refresh(ctx, l); leaseGone(err) {
			p.clear()
			return driver.Grant{}, errAgain
		} else if err != nil {
			return driver.Grant{}, err
		}
	}
	token, span := p.rev<<spanBits, min(span, 1<<spanBits)
	if p.peer() {
		span = 1
		if token = rev; p.r.Kind == driver.Leader {
			token = p.rev
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.life.Err() != nil {
		return driver.Grant{}, task.ErrCut
	}
	if !p.held { // else it is the same request again
		p.idle()
		p.held, p.token, p.ttl = true, token, l.ttl
		p.timer = time.AfterFunc(watchAfter, p.watchOwn)
	}
	return driver.Grant{Sent: driver.Instant(l.sent.Load()), TTL: l.ttl, Token: p.token, Span: span, Limit: p.limit},
		nil
}

// watchOwn watches the key of a hold.
func (p *place) watchOwn() {
	d := p.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if key, rev := p.key, p.rev; p.held && p.watch == nil {
		p.watch = d.watches.add(key, "", false, func() { d.life.Go(func() { p.verify(key, rev) }) })
	}
}

// verify tells the loss of a hold whose key is gone.
func (p *place) verify(key string, rev int64) {
	ctx, stop := p.d.bound(p.d.life, minLimit)
	defer stop()
	// A transaction that reads nothing would be answered by a member that lags behind and has never heard of the key.
	r, _, err := p.d.txn(ctx, created(key, rev), nil, []op{read(&pb.RangeRequest{Key: []byte(key), KeysOnly: true})})
	if err == nil && !r.Succeeded {
		p.lost(rev)
	}
}

// lost tells the client that its hold is over.
func (p *place) lost(rev int64) {
	p.d.mu.Lock()
	mine := p.held && p.rev == rev
	p.d.mu.Unlock()
	if mine {
		if l := p.clear(); l != nil {
			p.d.retire(l)
		}
		p.news.Tell(driver.Lost)
	}
}

// hold is what the store calls a driver.Hold.
type hold struct {
	driver.Hold
	key string
	rev int64
	p   *place // nil: another driver got it
	own *lease // the place's
}

// find finds a hold: among those of this driver, else in the store.
func (d *Driver) find(ctx context.Context, h driver.Hold) (hold, error) {
	if err := d.life.Ready(ctx); err != nil {
		return hold{}, err
	}
	d.mu.Lock()
	p := d.places[h.ID]
	if p != nil && p.held && p.r.Name == h.Name {
		defer d.mu.Unlock()
		if h.Token != 0 && h.Token != p.token {
			return hold{}, driver.ErrNotHeld
		}
		return hold{h, p.key, p.rev, p, p.lease}, nil
	}
	d.mu.Unlock()
	q, err := d.look(ctx, d.base(h.Name))
	if err != nil {
		return hold{}, err
	}
	c, err := q.hold(h)
	if err != nil {
		return hold{}, err
	}
	h.Kind = c.kind()
	return hold{Hold: h, key: c.key, rev: c.rev}, nil
}

// Renew extends holds of this driver.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	errs := make([]error, len(hs))
	ctx, stop := d.bound(ctx, task.Longest(hs, 0))
	defer stop()
	begun := driver.Now()
	alike := map[time.Duration][]renewal{}
	for i, h := range hs {
		switch x, err := d.find(ctx, h); {
		case err != nil:
			errs[i] = err
		case x.p == nil:
			errs[i] = fmt.Errorf("etcd: only the driver that got a hold can renew it: %w", errors.ErrUnsupported)
		default:
			d.mu.Lock()
			x.p.renewed = begun
			ttl := max(x.p.ttl, time.Duration(seconds(h.TTL))*time.Second)
			alike[ttl] = append(alike[ttl], renewal{hold: x, mustMove: x.p.ttl < ttl, err: &errs[i]})
			d.mu.Unlock()
		}
	}
	for ttl, rs := range alike {
		time.AfterFunc(ttl, func() {
			for _, r := range rs {
				d.expire(r.hold, begun)
			}
		})
		// In the same order each time, so that those which share a lease stay together.
		slices.SortFunc(rs, func(a, b renewal) int { return cmp.Compare(a.rev, b.rev) })
		batches := slices.Collect(slices.Chunk(rs, perTxn))
		task.Each(batches, cap(d.beats), func(_ int, some []renewal) { d.renew(ctx, ttl, some) })
	}
	return errs
}

// renewal is one hold of a Renew.
type renewal struct {
	hold
	mustMove bool // keepalives are not enough: the TTL grows, or an earlier move may still be applied
	err      *error
	leaseID  int64 // that the key was attached to when it was read
}

// maxLeasesPerBatch is how many leases the keys of one batch may have before they move to a shared one.
const maxLeasesPerBatch = 4

// renew extends holds of one TTL. It reads their keys, and either keeps their leases alive or moves them to a new one.
func (d *Driver) renew(ctx context.Context, ttl time.Duration, batch []renewal) {
	live, leases, err := d.readLeases(ctx, batch)
	mustMove := slices.ContainsFunc(live, func(r renewal) bool { return r.mustMove })
	if mustMove || len(leases) > maxLeasesPerBatch {
		err = d.move(ctx, ttl, live)
		if certain(err) && !mustMove {
			err = nil // a full cluster grants no leases, but keeps the existing ones alive
		} else {
			leases = nil
		}
	}
	for _, l := range leases {
		if err == nil {
			err = d.refresh(ctx, l)
		}
	}
	for _, r := range batch {
		if *r.err == nil {
			*r.err = err
		}
	}
}

// readLeases reads the keys of a batch. It returns the holds that still exist, and their leases.
func (d *Driver) readLeases(ctx context.Context, batch []renewal) (live []renewal, _ map[int64]*lease, _ error) {
	ops := make([]op, len(batch))
	for i, r := range batch {
		ops[i] = read(&pb.RangeRequest{Key: []byte(r.key)}) // with KeysOnly, etcd 3.7 leaves out the lease
	}
	resp, _, err := d.txn(ctx, nil, ops, nil)
	if err != nil {
		return nil, nil, err
	}
	leases := map[int64]*lease{}
	for i, r := range batch {
		if !d.checkKey(&r, resp.Responses[i]) {
			continue
		}
		live = append(live, r)
		if leases[r.leaseID] = r.own; r.leaseID != r.own.id {
			leases[r.leaseID] = &lease{id: r.leaseID}
		}
	}
	return live, leases, nil
}

// checkKey updates a renewal from a read of its key, and reports whether the hold still exists. A key that is attached
// to a lease which the hold never had was released with a minimum hold.
func (d *Driver) checkKey(r *renewal, resp *pb.ResponseOp) bool {
	if kvs := resp.GetResponseRange().GetKvs(); len(kvs) > 0 && kvs[0].CreateRevision == r.rev {
		r.leaseID = kvs[0].Lease
		d.mu.Lock()
		ours := r.leaseID == r.own.id || slices.ContainsFunc(r.p.moves, func(m move) bool { return m.to == r.leaseID })
		r.mustMove = r.mustMove || slices.ContainsFunc(r.p.moves, func(m move) bool { return m.from == r.leaseID })
		d.mu.Unlock()
		if ours {
			return true
		}
	}
	*r.err = driver.ErrNotHeld
	r.p.lost(r.rev)
	return false
}

// move is a request to attach a key to another lease. It is conditional on the present lease, and a key never returns
// to a lease that it has left, so of all moves from one lease at most one is applied.
//
// While a move may still be applied, keepalives of the present lease prove nothing: the key may yet go to a lease that
// ends earlier. The next renewal must therefore move the key itself.
type move struct{ from, to int64 }

var errMoved = errors.New("etcd: another renewal moved the key meanwhile")

// move attaches the keys of a batch to one new lease. They keep their names and their positions in the queue.
func (d *Driver) move(ctx context.Context, ttl time.Duration, batch []renewal) error {
	l, err := d.grant(ctx, seconds(ttl))
	if err != nil {
		return err
	}
	ops := make([]op, len(batch))
	d.mu.Lock()
	for i, r := range batch {
		if at := slices.IndexFunc(r.p.moves, func(m move) bool { return m.to == r.leaseID }); at > 0 {
			r.p.moves = slices.Delete(r.p.moves, 0, at) // these began at leases that the key has left
		}
		r.p.moves = append(r.p.moves, move{r.leaseID, l.id})
		ops[i] = nested(append(created(r.key, r.rev), attachedTo(r.key, r.leaseID)), []op{relet(r.key, l)},
			[]op{read(&pb.RangeRequest{Key: []byte(r.key)})})
	}
	d.mu.Unlock()
	resp, late, err := d.txn(ctx, nil, ops, nil)
	switch {
	case err != nil && late:
		return fmt.Errorf("%s; the keys may have moved", err)
	case err != nil:
		d.mu.Lock()
		for _, r := range batch {
			r.p.moves = slices.DeleteFunc(r.p.moves, func(m move) bool { return m.to == l.id })
		}
		d.mu.Unlock()
		d.giveBack(l)
		return err
	}
	for i, r := range batch {
		if txn := resp.Responses[i].GetResponseTxn(); !txn.Succeeded {
			if !d.checkKey(&r, txn.Responses[0]) {
				continue
			}
			if r.leaseID != l.id { // else a duplicate of this request was first
				*r.err = errMoved
				continue
			}
		}
		d.mu.Lock()
		r.p.ttl = ttl
		d.mu.Unlock()
	}
	return nil
}

// expire ends a hold that nobody has renewed since: its lease lives for as long as any hold that shares it is renewed.
func (d *Driver) expire(h hold, renewed driver.Instant) {
	d.mu.Lock()
	over := h.p.held && h.p.rev == h.rev && h.p.renewed == renewed
	d.mu.Unlock()
	if !over {
		return
	}
	d.life.Go(func() {
		ctx, stop := d.bound(d.life, minLimit)
		defer stop()
		if _, err := d.finish(ctx, h, driver.End{}); err != nil {
			time.AfterFunc(silence, func() { d.expire(h, renewed) })
			return
		}
		h.p.lost(h.rev)
	})
}

// Release ends exactly h, whoever has it.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	ctx, stop := d.bound(ctx, h.TTL)
	defer stop()
	x, err := d.find(ctx, h)
	if err != nil {
		return err
	}
	if x.p != nil && !x.p.mute() {
		return driver.ErrNotHeld
	}
	finish := d.finish
	if x.p != nil && end.Keep == 0 {
		finish = d.delete
	}
	there, err := finish(ctx, x, end)
	if err != nil {
		return err
	}
	if x.p != nil {
		x.p.ended(end.Keep > 0)
	}
	if !there {
		return driver.ErrNotHeld
	}
	return nil
}

// ended gives the lease of a hold back that was released. kept says that its key may still be there.
func (p *place) ended(kept bool) {
	l := p.clear()
	switch {
	case l == nil:
	case l.late.Load(): // Leave waits until that is settled
		p.d.mu.Lock()
		p.lease = l
		p.d.mu.Unlock()
		p.d.retire(l)
	case kept:
		p.d.retire(l)
	default:
		p.d.giveBack(l)
	}
}

// delete ends a hold of this driver by deleting its key. It returns whether it was there. A condition, which costs the
// server as much as the deletion, is not needed: nobody else has a key with this lease in its name, and the lease is
// not used again while a request may still arrive (see mute).
func (d *Driver) delete(ctx context.Context, h hold, _ driver.End) (there bool, err error) {
	r, late, err := ask(ctx, d, func(ctx context.Context) (*pb.DeleteRangeResponse, error) {
		return d.kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(h.key)})
	})
	if late {
		h.own.late.Store(true)
	}
	return err == nil && (r.Deleted > 0 || late), err
}

// finish ends a hold, by the create revision of its key. It returns whether it was there.
func (d *Driver) finish(ctx context.Context, h hold, end driver.End) (there bool, err error) {
	then := []op{del(h.key)}
	if end.Keep > 0 {
		if then, err = d.keep(ctx, h, end); err != nil {
			return false, err
		}
	}
	r, late, err := d.txn(ctx, created(h.key, h.rev), then, nil)
	if err != nil {
		return false, err
	}
	return r.Succeeded || late, nil // a copy of this very request may have been first
}

// keep prepares what leaves a name taken after its hold. It lives by a lease of its own, so that the name gets free
// even if this process dies. Leases end by whole seconds, so a short one is ended in time by the driver.
func (d *Driver) keep(ctx context.Context, h hold, end driver.End) ([]op, error) {
	l, err := d.grant(ctx, seconds(min(end.Keep, driver.MaxTTL)))
	if err != nil {
		return nil, err
	}
	if end.Keep < time.Minute {
		time.AfterFunc(end.Keep, func() { d.retire(l) })
	}
	beside := plainKey(d.base(h.Name), l.id) + "/"
	if h.Kind == driver.Once {
		return []op{del(h.key), put(beside+string(formResult)+h.ID, string(end.Value), l)}, nil
	}
	stay := relet(h.key, l)
	if h.Kind == driver.Leader {
		stay = put(h.key, "", l) // nobody leads
	}
	return []op{stay, put(beside+string(formKept)+h.ID, "", l)}, nil
}
