package zklock

import (
	"context"
	"crypto/rand"
	"errors"
	"path"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/zklock/internal/session"
)

// The exercise of pawl doctor has a temporary root. If it created an application's root or expiry index, a private ACL
// would deny the application access, and an open one would give access to everybody.

// No lock's name is escaped to these, so List ignores them.
const (
	scratchPrefix = "%pawl-doctor-"
	scratchOwner  = "%owner" // an ephemeral child, which keeps the servers from deleting the root and its parents
)

// useScratchRoot moves the locks of a driver that is being opened to the temporary root.
func (d *Driver) useScratchRoot(ctx context.Context, shared *callctx.ScratchRoot) error {
	if shared.Path == "" {
		root, err := d.createScratchRoot(ctx)
		if err != nil && !errors.Is(err, zk.ErrNoAuth) { // The first acquisition reports a missing privilege.
			return err
		}
		shared.Path = root
		d.ownsRoot = err == nil
	}
	d.root = shared.Path
	d.session.CreateNothingAbove(d.root)
	return nil
}

// createScratchRoot creates a directory in the root or, if that is missing, in its nearest parent that exists. That
// needs the same privilege as an application's first acquisition.
func (d *Driver) createScratchRoot(ctx context.Context) (string, error) {
	name := scratchPrefix + rand.Text()
	for parent := path.Clean(d.root + "/"); ; parent = path.Dir(parent) {
		root := path.Join(parent, name)
		err := d.session.Mkdir(ctx, root)
		if errors.Is(err, zk.ErrNoNode) && parent != "/" {
			continue
		}
		if err == nil {
			_, err = d.session.Transact(ctx, d.session.CreateOp(root+"/"+scratchOwner, []byte{}, zk.FlagEphemeral))
		}
		return root, session.Describe("create the directory", root, err)
	}
}

// deleteScratchRoot deletes the temporary root, if this driver has created it. No later client would sweep its results.
func (d *Driver) deleteScratchRoot() {
	if !d.ownsRoot {
		return
	}
	ctx, cancel := context.WithTimeout(d.tasks, requestTimeout)
	defer cancel()
	d.deleteTree(ctx, d.root)
}

// deleteTree deletes as much of a tree as it can.
func (d *Driver) deleteTree(ctx context.Context, dir string) {
	c, err := d.session.Children(ctx, dir)
	if err != nil {
		return
	}
	task.Each(c.Children, maxInFlight, func(_ int, child string) { d.deleteTree(ctx, dir+"/"+child) })
	d.session.Delete(ctx, dir)
}
