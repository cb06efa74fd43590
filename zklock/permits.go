package zklock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// permits is what a contender for permits has beside its place in line, in the layout of Curator's
// InterProcessSemaphoreV2: whoever is first in P/locks may add to P/leases, one node for each permit, as long as there
// are no more of them than the limit. A place waits in P/locks, at the head for P/leases to shrink.
type permits struct {
	*place
	leases string
	taking *reply[[]zk.MultiResponse] // the transaction for the leases, until its outcome is known
	won    []node                     // the leases, until there is a grant
	limit  int                        // that they were taken by
	born   int64                      // their directory's czxid
	zxid   int64                      // a lower bound of the current zxid

	// What this place knows of the limit in the store; see semaphore.
	looked  bool
	version int32 // of the limit, when it looked first
	inUse   bool  // somebody else has had permits since
}

func (p *permits) nothing() bool { return p.taking == nil && p.won == nil }

// semaphore is what the store has of one.
//
// The limit that counts for pawl's clients is the data of P/leases, which Curator leaves empty. Whoever takes permits
// when no pawl client has any writes it, in the same transaction; everybody else checks in theirs that it has not
// changed. What is left there when nobody uses the name any more counts for nobody, and goes with the directory.
type semaphore struct {
	leases  view
	limit   int         // 0: none was written
	version int32       // of the limit; -1: there is no directory
	clash   driver.Kind // the name is in use as this; 0: it is not
}

func (s *semaphore) used() int { return len(s.leases.nodes) + len(s.leases.strangers) }

// semaphore reads all of it at once. fetch reads the leases.
func (d *Driver) semaphore(ctx context.Context, dir string, fetch func(source) (content, error)) (*semaphore, error) {
	path := dir + "/" + leasesDir
	get := func(fetch func(source) (content, error), s source) *reply[content] {
		return ask(func() (content, error) { return read(ctx, func() (content, error) { return fetch(s) }) })
	}
	leases, limit := get(fetch, source{path, true}), get(fetch, source{path, false})
	above := get(d.fetch, source{dir, true})
	for _, r := range []*reply[content]{leases, limit, above} {
		if _, err := r.wait(ctx); err != nil && !errors.Is(err, zk.ErrNoNode) {
			return nil, describe("read", path, err)
		}
	}
	s := &semaphore{leases: d.view(path, leases.value), version: -1}
	if limit.err == nil {
		s.limit, _ = strconv.Atoi(string(limit.value.data))
		s.version = limit.value.stat.Version
	}
	if v := d.view(dir, above.value); len(v.nodes) > 0 {
		s.clash = v.nodes[0].kind
	}
	return s, nil
}

// semaphoreInUse returns driver.Permits if a semaphore has contenders in the directory, else 0.
func (d *Driver) semaphoreInUse(ctx context.Context, dir string) (driver.Kind, error) {
	for _, sub := range []string{leasesDir, locksDir} {
		v, err := d.list(ctx, dir+"/"+sub)
		if err != nil {
			return 0, err
		}
		if len(v.nodes)+len(v.strangers) > 0 {
			return driver.Permits, nil
		}
	}
	return 0, nil
}

// look reads the semaphore. With watch the place hears of the next change of the leases and the limit.
func (p *permits) look(ctx context.Context, watch bool) (*semaphore, error) {
	if !watch {
		return p.d.semaphore(ctx, p.dir, p.d.fetch)
	}
	p.unwatch()
	p.watched = []source{{p.leases, true}, {p.leases, false}}
	return p.d.semaphore(ctx, p.dir, func(s source) (content, error) { return p.d.watches.listen(ctx, s, p.notify) })
}

// capacity returns the limit that counts: the one in the store, if somebody else has used the semaphore since this
// place came. An error says why the place can never get in.
func (p *permits) capacity(s *semaphore) (int, error) {
	if !p.looked {
		p.looked, p.version = true, s.version
	}
	p.inUse = p.inUse || s.leases.ours() || s.version != p.version
	limit := p.r.Limit
	if p.inUse && s.limit > 0 {
		limit = s.limit
	}
	switch {
	case s.clash != 0:
		return 0, &driver.MismatchError{Have: s.clash, Want: driver.Permits}
	case p.r.Permits > limit:
		return 0, &driver.MismatchError{Have: driver.Permits, Want: driver.Permits, HaveLimit: limit,
			WantPermits: p.r.Permits}
	}
	return limit, nil
}

func (p *permits) try(ctx context.Context, span int) (driver.Grant, error) {
	sent := driver.Now()
	if err := p.settle(ctx); err != nil {
		return driver.Grant{}, err
	}
	if p.won != nil {
		return p.granted(ctx, sent, span)
	}
	if !p.r.Wait && p.place.nothing() {
		if err := p.peek(ctx); err != nil {
			return driver.Grant{}, err
		}
	}
	for watch := false; ; sent = driver.Now() {
		line, own, err := p.queue(ctx)
		if err != nil {
			return driver.Grant{}, err
		}
		if w := line.judge(driver.Exclusive, own); w.blocker != "" {
			err := p.behind(ctx, w)
			if errors.Is(err, zk.ErrNoNode) {
				continue // who was in front has just left
			}
			return driver.Grant{}, err
		}
		// First in line: nobody else adds to the leases from here on.
		s, err := p.look(ctx, watch)
		if err != nil {
			return driver.Grant{}, err
		}
		limit, err := p.capacity(s)
		if err != nil {
			return driver.Grant{}, p.refuse(ctx, err)
		}
		if s.used()+p.r.Permits > limit {
			switch {
			case !p.r.Wait:
				return driver.Grant{}, p.refuse(ctx, p.full(ctx, s, 0))
			case !watch:
				watch = true // and look again behind that
				continue
			}
			return driver.Grant{}, p.full(ctx, s, 0)
		}
		p.zxid = max(line.zxid, s.leases.zxid)
		switch err := p.take(ctx, s, limit); {
		case err == nil:
			return p.granted(ctx, sent, span)
		case task.IsAny(err, zk.ErrBadVersion, zk.ErrNoNode): // the limit has changed, or something is gone
		default:
			return driver.Grant{}, err
		}
	}
}

// behind is for a place that is not the first.
func (p *permits) behind(ctx context.Context, w verdict) error {
	held := &driver.HeldError{Ahead: w.ahead + 1}
	if !p.r.Wait {
		return p.refuse(ctx, held)
	}
	if !p.looked {
		s, err := p.look(ctx, false)
		if err != nil {
			return err
		}
		p.capacity(s)
	}
	if _, err := p.watch(ctx, p.line+"/"+w.blocker); err != nil {
		return err
	}
	return held
}

// peek refuses a request that would have to wait and will not, without a write that others would see.
func (p *permits) peek(ctx context.Context) error {
	for synced := false; ; synced = true {
		s, err := p.look(ctx, false)
		if err != nil {
			return err
		}
		line, err := p.d.list(ctx, p.line)
		if err != nil {
			return err
		}
		limit, err := p.capacity(s)
		switch {
		case err == nil && len(line.nodes) == 0 && s.used()+p.r.Permits <= limit:
			return nil
		case synced && err != nil:
			return err
		case synced:
			return p.full(ctx, s, len(line.nodes))
		}
		if err := p.d.sync(ctx, p.dir); err != nil { // the member that was asked may lag behind a release
			return err
		}
	}
}

// full says that there are not enough permits. If there is one holder only, it is shown.
func (p *permits) full(ctx context.Context, s *semaphore, ahead int) error {
	e := &driver.HeldError{Ahead: ahead}
	if len(s.leases.nodes) == 1 {
		c, err := p.d.get(ctx, p.leases+"/"+s.leases.nodes[0].name)
		if err != nil {
			return err
		}
		if c.stat != nil {
			e.By = p.d.heldBy(p.r.Name, s.leases.born, s.leases.nodes[0], c)
		}
	}
	return e
}

// take creates the leases and leaves the line, in one transaction that fails if the limit was changed meanwhile.
func (p *permits) take(ctx context.Context, s *semaphore, limit int) error {
	if s.version < 0 {
		if err := p.d.makeDir(ctx, p.leases); err != nil {
			return err
		}
		s.version = 0
	}
	ops := []any{&zk.CheckVersionRequest{Path: p.leases, Version: s.version}}
	if !s.leases.ours() {
		ops[0] = &zk.SetDataRequest{Path: p.leases, Data: []byte(strconv.Itoa(limit)), Version: s.version}
	}
	path, data := p.leases+"/"+tag(p.r.ID)+baseOf(driver.Permits), p.data
	for range p.r.Permits {
		ops = append(ops, &zk.CreateRequest{Path: path, Data: data, Acl: p.d.opts.ACL, Flags: zk.FlagEphemeralSequential})
		data = []byte{} // readers take the holder from the first node
	}
	ops = append(ops, &zk.DeleteRequest{Path: p.line + "/" + p.node, Version: -1})
	p.limit, p.born, p.lastWrite = limit, s.leases.born, driver.Now()
	p.taking = ask(func() ([]zk.MultiResponse, error) { return p.d.conn.Multi(ops...) })
	return p.settle(ctx)
}

// settle finds out what became of a transaction for the leases.
func (p *permits) settle(ctx context.Context) error {
	if p.taking == nil {
		return nil
	}
	made, err := p.taking.wait(ctx)
	switch {
	case err == nil:
		var names []string
		for _, m := range made[1 : len(made)-1] {
			names = append(names, m.String[strings.LastIndexByte(m.String, '/')+1:])
		}
		p.won = look(names).nodes
	case ctx.Err() != nil:
		return fmt.Errorf("zookeeper: the request to create leases in %s has no answer yet: %w", p.leases, err)
	case unanswered(err):
		v, lookErr := p.d.syncAndList(ctx, p.leases)
		if lookErr != nil {
			return errors.Join(err, lookErr)
		}
		p.won = v.own(p.r.ID)
	}
	p.taking = nil
	if p.won == nil {
		return describe("create leases in", p.leases, err)
	}
	p.node = ""
	return nil
}

// granted makes the Grant of leases that are there.
func (p *permits) granted(ctx context.Context, sent driver.Instant, span int) (driver.Grant, error) {
	if p.born == 0 { // the directory was made for them
		v, err := p.d.list(ctx, p.leases)
		if err != nil {
			return driver.Grant{}, err
		}
		p.born = v.born
	}
	if slices.ContainsFunc(p.won, node.counterExhausted) {
		if err := p.undo(ctx); err != nil {
			return driver.Grant{}, err
		}
		return driver.Grant{}, p.d.resetCounter(ctx, p.leases)
	}
	var g driver.Grant
	var err error
	if first := p.won[0]; !p.d.opts.PeerToken {
		err = p.d.advanceZxid(ctx, p.leases+"/"+first.name, p.born+int64(first.seq)-max(p.zxid, p.born))
	}
	if err == nil {
		g, err = p.grant(ctx, p.leases, p.born, p.won, sent, span)
	}
	switch {
	case err == nil:
		p.won = nil
	case errors.Is(err, errGone): // perhaps not: they may belong to the next session
		err = errors.Join(err, p.undo(ctx))
	}
	g.Limit = p.limit
	return g, err
}

// undo deletes leases that nobody heard of.
func (p *permits) undo(ctx context.Context) error {
	if err := p.settle(ctx); p.taking != nil {
		return err
	}
	if p.won == nil {
		return nil
	}
	_, err := p.d.removeAll(ctx, p.leases, p.won)
	if err == nil {
		p.won = nil
	}
	return err
}

// Resize changes the capacity of a semaphore for all clients of pawl, until none of them has or waits for a permit.
// Curator's clients keep the limits that they were given. A semaphore that only they use is ErrNotHeld.
func (d *Driver) Resize(ctx context.Context, name string, limit int) error {
	if err := cmp.Or(d.life.Ready(ctx), driver.CheckLimit(limit)); err != nil {
		return err
	}
	ctx, cancel := d.life.Bound(ctx, inspectLimit)
	defer cancel()
	dir := d.dir(name)
	if err := d.sync(ctx, dir); err != nil {
		return err
	}
	leases := dir + "/" + leasesDir
	for {
		s, err := d.semaphore(ctx, dir, d.fetch)
		if err != nil {
			return err
		}
		line, err := d.list(ctx, dir+"/"+locksDir)
		switch {
		case err != nil:
			return err
		case s.clash != 0:
			return &driver.MismatchError{Have: s.clash, Want: driver.Permits}
		case !s.leases.ours() && !line.ours():
			return driver.ErrNotHeld
		case s.version < 0:
			err = d.makeDir(ctx, leases)
		default:
			data := []byte(strconv.Itoa(limit))
			_, err = call(ctx, func() (*zk.Stat, error) { return d.conn.Set(leases, data, s.version) })
			if err == nil {
				return nil
			}
		}
		if err != nil && !task.IsAny(err, zk.ErrBadVersion, zk.ErrNoNode) {
			return describe("change the limit in", leases, err)
		}
	}
}
