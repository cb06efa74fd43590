package zklock

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// hold is a hold that this driver got, and what is in the store for it. Its session lives on when nobody renews it, so
// the driver ends it at its time.
type hold struct {
	driver.Hold
	d      *Driver
	dir    string
	nodes  []node // one, or one for each permit
	grant  driver.Grant
	notify *task.Notifier

	// under holds.mu
	reserved int            // bytes of the budget
	deadline driver.Instant // unless renewed, it is over then
	expiry   *time.Timer    // runs expire
	watching *time.Timer    // runs watch
	ending   bool           // its nodes are to be deleted: it cannot be renewed any more
}

func (h *hold) path(n node) string { return h.dir + "/" + n.name }

const (
	watchAfter   = 50 * time.Millisecond  // how old a hold must be before its node is watched: short ones do without
	retryAfter   = 250 * time.Millisecond // the pause before the driver tries something again by itself
	releaseLimit = 5 * time.Second        // bounds a request for a hold whose TTL says nothing
)

// holds are all holds of a driver.
type holds struct {
	mu      sync.Mutex
	byID    map[string]*hold
	session int           // rises when a session is over
	closed  bool          // the driver was closed
	empty   chan struct{} // closed when nothing is held after that
}

// now returns the number of the live session.
func (hs *holds) now() int {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.session
}

// add enters a hold that was got in that session. It returns false if the session is over or ends now.
func (hs *holds) add(h *hold, session int) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.session != session || hs.closed && len(hs.byID) == 0 {
		return false
	}
	hs.byID[h.ID] = h
	h.expiry = time.AfterFunc(h.deadline.Until(), h.expire)
	h.watching = time.AfterFunc(watchAfter, func() { h.watch(driver.Changed) })
	return true
}

// find returns the live hold that h names, or nil.
func (hs *holds) find(h driver.Hold) *hold {
	x := hs.byID[h.ID]
	if x == nil || x.Name != h.Name || x.Kind.Family() != h.Kind.Family() || h.Token != 0 && h.Token != x.Token {
		return nil
	}
	return x
}

// granted returns the grant of a live hold.
func (hs *holds) granted(h driver.Hold) (driver.Grant, bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if x := hs.find(h); x != nil && !x.ending {
		return x.grant, true
	}
	return driver.Grant{}, false
}

// end marks a hold as ending, so that no renewal interferes. It returns nil if there is none.
func (hs *holds) end(h driver.Hold) *hold {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	x := hs.find(h)
	if x != nil {
		x.ending = true
	}
	return x
}

// renew gives a hold its TTL from now on, so that it does not run out while the ensemble is asked. It returns nil if
// there is no such hold.
func (hs *holds) renew(h driver.Hold) *hold {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	now := driver.Now()
	x := hs.find(h)
	if x == nil || x.ending || x.deadline <= now {
		return nil
	}
	x.deadline = max(x.deadline, now.Add(h.TTL))
	return x
}

// drop forgets a hold whose nodes are gone. It returns false if that was done before.
func (hs *holds) drop(h *hold) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.byID[h.ID] != h {
		return false
	}
	h.expiry.Stop()
	h.watching.Stop()
	delete(hs.byID, h.ID)
	h.d.budget.free(h.reserved)
	h.reserved = 0
	if hs.closed && len(hs.byID) == 0 {
		close(hs.empty)
	}
	return true
}

// close makes empty be closed with the last hold.
func (hs *holds) close() {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.closed = true; len(hs.byID) == 0 {
		close(hs.empty)
	}
}

// sessionOver returns the holds that ended with the session.
func (hs *holds) sessionOver() []*hold {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.session++
	return slices.Collect(maps.Values(hs.byID))
}

// lost is called when the nodes are gone without a release.
func (h *hold) lost() {
	if h.d.holds.drop(h) {
		h.notify.Tell(driver.Lost)
	}
}

// expire ends a hold that nobody renewed in time. What cannot be deleted now is tried again.
func (h *hold) expire() {
	hs := &h.d.holds
	hs.mu.Lock()
	left, over := h.deadline.Until(), hs.byID[h.ID] != h
	switch {
	case over:
	case left > 0:
		h.expiry.Reset(left)
	default:
		h.ending = true
	}
	hs.mu.Unlock()
	if over || left > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseLimit)
	defer cancel()
	if _, err := h.d.removeAll(ctx, h.dir, h.nodes); err != nil && -left < h.d.transport.sessionTimeout() {
		h.expiry.Reset(retryAfter)
		return
	}
	h.lost()
}

// watch makes the driver hear of it when somebody else deletes the node. It does not block.
func (h *hold) watch(driver.Signal) { h.d.tasks.Go(h.listen) }

func (h *hold) listen() {
	hs := &h.d.holds
	lives := func() bool {
		hs.mu.Lock()
		defer hs.mu.Unlock()
		return hs.byID[h.ID] == h && !h.ending
	}
	if !lives() {
		return
	}
	ctx, cancel := h.d.life.Bound(context.Background(), releaseLimit)
	defer cancel()
	_, err := h.d.watches.listen(ctx, source{path: h.path(h.nodes[0])}, &task.Notifier{Notify: h.watch})
	switch {
	case err == nil || !lives():
	case errors.Is(err, zk.ErrNoNode):
		h.lost()
	case h.d.life.Err() == nil:
		h.watching.Reset(retryAfter)
	}
}

// Release ends a hold: one of this driver by deleting its node, with one request; any other after a look at who holds
// the name. If the ensemble cannot be reached, the driver goes on trying in the background.
//
// End.Keep leaves another node in the place of the hold's, with the same number, so that everybody's order stays as it
// is. The driver deletes it when its time is over, also after Close.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	ctx, cancel := d.life.Bound(ctx, max(h.TTL, releaseLimit))
	defer cancel()
	x := d.holds.end(h)
	if x == nil {
		var err error
		if x, err = d.locate(ctx, h); err != nil {
			return err
		}
	}
	if end.Keep > 0 {
		return d.keep(ctx, x, end.Keep)
	}
	there, err := d.removeAll(ctx, x.dir, x.nodes)
	if err != nil {
		return err
	}
	x.notify.Stop()
	d.holds.drop(x)
	if !there {
		return driver.ErrNotHeld
	}
	return nil
}

// locate finds a hold that this driver did not get, by its ID, which for another client's is the node's name.
func (d *Driver) locate(ctx context.Context, h driver.Hold) (*hold, error) {
	x := &hold{d: d, Hold: h, dir: d.dir(h.Name), notify: &task.Notifier{}}
	if h.Kind == driver.Permits {
		x.dir += "/" + leasesDir
	}
	v, err := d.syncAndList(ctx, x.dir)
	if err != nil {
		return nil, err
	}
	holders := v.holders()
	if h.Kind == driver.Permits {
		holders = v.nodes
	}
	for _, n := range holders {
		if n.kind.Family() == h.Kind.Family() && (n.id == h.ID || n.name == h.ID) {
			x.nodes = append(x.nodes, n)
		}
	}
	if len(x.nodes) == 0 {
		return nil, driver.ErrNotHeld
	}
	if h.Token == 0 {
		return x, nil
	}
	c, err := d.get(ctx, x.path(x.nodes[0]))
	if err != nil {
		return nil, err
	}
	if c.stat == nil {
		return nil, driver.ErrNotHeld
	}
	if token, _, err := d.token(v.born, x.nodes[0], c.stat, 1); err != nil || token != h.Token {
		return nil, driver.ErrNotHeld
	}
	return x, nil
}

// keep puts nodes of nobody in the place of a hold's, in one transaction. They are a hold of the driver that nobody
// renews.
func (d *Driver) keep(ctx context.Context, x *hold, keep time.Duration) error {
	after := &hold{d: d, Hold: x.Hold, dir: x.dir, notify: &task.Notifier{}, deadline: driver.Now().Add(keep)}
	after.ID += kept
	session := d.holds.now()
	var create, remove []any
	for _, n := range x.nodes {
		if n.id == "" {
			return invalid("only pawl's own holds can keep a name taken after their end")
		}
		remove = append(remove, &zk.DeleteRequest{Path: x.path(n), Version: -1})
		n.name = tag(n.id+kept) + strings.TrimPrefix(n.name, tag(n.id))
		after.nodes = append(after.nodes, n)
		create = append(create, &zk.CreateRequest{Path: after.path(n), Data: []byte{}, Acl: d.opts.ACL,
			Flags: zk.FlagEphemeral})
	}
	// The new nodes take the room of the old ones, unless those belong to another session.
	size, inherited := len(x.nodes)*pathBytes(d.dir(x.Name), x.Hold), x.grant.TTL != 0
	if !inherited {
		if err := d.budget.reserve(size); err != nil {
			return err
		}
		defer d.budget.free(size)
	}
	err := d.transact(ctx, append(create, remove...))
	switch {
	case errors.Is(err, zk.ErrNoNode):
		d.holds.drop(x)
		return driver.ErrNotHeld
	case errors.Is(err, zk.ErrNodeExists): // a repetition
	case err != nil:
		return describe("replace a node in", x.dir, err)
	}
	x.notify.Stop()
	after.reserved = size
	d.budget.transfer(size)
	if !d.holds.add(after, session) {
		d.budget.free(size)
	}
	d.holds.drop(x)
	return nil
}

// renewal is one hold of a Renew.
type renewal struct {
	*hold
	err *error
}

// Renew confirms holds, many with one request: a transaction that changes nothing and only checks that the nodes exist.
// Unlike a read, which a member that lags behind may answer, it goes through the leader, which refuses it for a session
// that is over.
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	ctx, cancel := d.life.Bound(ctx, task.Longest(hs, releaseLimit))
	defer cancel()
	errs := make([]error, len(hs))
	var batches [][]renewal
	size := maxBatch
	for i, h := range hs {
		x := d.holds.renew(h)
		if x == nil {
			errs[i] = driver.ErrNotHeld
			continue
		}
		n := len(x.nodes) * (len(x.dir) + 128)
		if size+n > maxBatch {
			batches, size = append(batches, nil), 0
		}
		last := len(batches) - 1
		batches[last], size = append(batches[last], renewal{x, &errs[i]}), size+n
	}
	task.Each(batches, atOnce, func(_ int, batch []renewal) { d.confirm(ctx, batch) })
	return errs
}

// maxBatch is how many bytes of paths one renewal has.
const maxBatch = 64 << 10

// confirm asks the ensemble for the holds of one batch.
func (d *Driver) confirm(ctx context.Context, batch []renewal) {
	var ops []any
	for _, r := range batch {
		for _, n := range r.nodes {
			ops = append(ops, &zk.CheckVersionRequest{Path: r.path(n), Version: -1})
		}
	}
	err := d.transact(ctx, ops)
	gone := errors.Is(err, zk.ErrNoNode)
	if gone && len(batch) > 1 { // one is gone at least: the halves tell which
		half := len(batch) / 2
		d.confirm(ctx, batch[:half])
		d.confirm(ctx, batch[half:])
		return
	}
	for _, r := range batch {
		switch {
		case gone:
			*r.err = driver.ErrNotHeld
			r.lost()
		case err != nil:
			*r.err = describe("confirm", r.dir, err)
		case r.grant.TTL > d.trusted():
			*r.err = fmt.Errorf("zookeeper: the session timeout fell to %v, too short for a TTL of %v",
				d.transport.sessionTimeout(), r.grant.TTL)
		}
	}
}
