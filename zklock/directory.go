package zklock

import (
	"context"
	"errors"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// list reads a lock's directory. A missing one is empty.
func (d *Driver) list(ctx context.Context, dir string) (listing, error) {
	c, err := d.session.Children(ctx, dir)
	if err != nil {
		return listing{}, err
	}
	return d.listing(dir, c), nil
}

// syncAndList is list for a listing that shows every change that was applied before the call.
func (d *Driver) syncAndList(ctx context.Context, dir string) (listing, error) {
	if err := d.session.Sync(ctx, dir); err != nil {
		return listing{}, err
	}
	return d.list(ctx, dir)
}

// listing parses the children of a lock's directory, and warns about unexpected ones.
func (d *Driver) listing(dir string, c session.Content) listing {
	l := parseListing(c.Children)
	if c.Exists() {
		l.czxid, l.pzxid = c.Stat.Czxid, c.Stat.Pzxid
	}
	d.warn(dir, l)
	return l
}

// removeAll deletes nodes of a directory. It returns false if none of them existed.
func (d *Driver) removeAll(ctx context.Context, dir string, nodes []node) (found bool, err error) {
	if len(nodes) > 1 {
		ops := make([]session.Op, len(nodes))
		for i, n := range nodes {
			ops[i] = session.DeleteOp(dir + "/" + n.name)
		}
		_, err := d.session.Transact(ctx, ops...)
		if !errors.Is(err, zk.ErrNoNode) {
			return err == nil, session.Describe("delete nodes in", dir, err)
		}
	}
	for _, n := range nodes { // there is only one, or somebody else deleted some
		existed, err := d.session.Delete(ctx, dir+"/"+n.name)
		if err != nil {
			return found, err
		}
		found = found || existed
	}
	return found, nil
}

// checkExists has the leader confirm that a node exists and the session is alive, in a transaction that changes nothing.
func (d *Driver) checkExists(ctx context.Context, path string) error {
	_, err := d.session.Transact(ctx, session.ExistsOp(path))
	if errors.Is(err, zk.ErrNoNode) {
		return errNodeGone
	}
	return session.Describe("confirm", path, err)
}
