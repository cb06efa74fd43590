package zklock

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// reply is the outcome of a call of the client library, which knows no context.
type reply[T any] struct {
	done  chan struct{} // closed when the others are set
	value T
	err   error
}

func newReply[T any]() *reply[T] { return &reply[T]{done: make(chan struct{})} }

func (r *reply[T]) fill(f func() (T, error)) {
	defer close(r.done)
	r.value, r.err = f()
}

// ask runs a call of the library on a goroutine of its own. That ends when the library answers: at the latest when the
// connection is lost and found again, given up, or closed.
func ask[T any](f func() (T, error)) *reply[T] {
	r := newReply[T]()
	go r.fill(f)
	return r
}

// wait returns the reply, or an error when ctx ends before.
func (r *reply[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-r.done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, context.Cause(ctx)
	}
}

func call[T any](ctx context.Context, f func() (T, error)) (T, error) {
	if ctx.Err() != nil {
		var none T
		return none, context.Cause(ctx)
	}
	return ask(f).wait(ctx)
}

// read is call for what changes nothing: it asks again when the connection was lost, until ctx ends.
func read[T any](ctx context.Context, f func() (T, error)) (T, error) {
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		v, err := call(ctx, f)
		if !unanswered(err) && !task.IsAny(err, zk.ErrNoServer, zk.ErrSessionMoved) {
			return v, err
		}
		if !task.Sleep(ctx, task.Jitter(pause)) {
			return v, errors.Join(context.Cause(ctx), err)
		}
	}
}

const atOnce = 64 // requests that one call has under way

// source is what can be read and watched: a node's data, or the children of a directory.
type source struct {
	path     string
	children bool
}

// content is what a node has. Its stat is nil if it is not there.
type content struct {
	data     []byte
	children []string
	stat     *zk.Stat
}

func (d *Driver) fetch(s source) (c content, err error) {
	if s.children {
		c.children, c.stat, err = d.conn.Children(s.path)
	} else {
		c.data, c.stat, err = d.conn.Get(s.path)
	}
	return c, err
}

// fetchAndWatch is fetch that also sets a watch, whose event the library reports to Driver.event. One on a directory
// that is missing waits for its creation.
func (d *Driver) fetchAndWatch(s source) (c content, err error) {
	if !s.children {
		c.data, c.stat, _, err = d.conn.GetW(s.path)
		return c, err
	}
	for {
		c.children, c.stat, _, err = d.conn.ChildrenW(s.path)
		if !errors.Is(err, zk.ErrNoNode) {
			return c, err
		}
		if there, _, _, failed := d.conn.ExistsW(s.path); failed != nil {
			return c, failed
		} else if !there {
			return c, err
		}
	}
}

// get reads a node, which need not be there.
func (d *Driver) get(ctx context.Context, path string) (content, error) {
	c, err := read(ctx, func() (content, error) { return d.fetch(source{path: path}) })
	if errors.Is(err, zk.ErrNoNode) {
		return content{}, nil
	}
	return c, describe("read", path, err)
}

// list reads a directory. One that is missing is empty.
func (d *Driver) list(ctx context.Context, dir string) (view, error) {
	c, err := read(ctx, func() (content, error) { return d.fetch(source{dir, true}) })
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		return view{}, describe("list", dir, err)
	}
	return d.view(dir, c), nil
}

// sync makes every change visible that was complete before: the member of the ensemble that is asked may lag behind.
func (d *Driver) sync(ctx context.Context, path string) error {
	_, err := read(ctx, func() (string, error) { return d.conn.Sync(path) })
	return describe("sync", path, err)
}

func (d *Driver) syncAndList(ctx context.Context, dir string) (view, error) {
	if err := d.sync(ctx, dir); err != nil {
		return view{}, err
	}
	return d.list(ctx, dir)
}

// view makes a view of a directory's content, and warns of what is strange in it.
func (d *Driver) view(dir string, c content) view {
	v := look(c.children)
	if c.stat != nil {
		v.born, v.zxid = c.stat.Czxid, c.stat.Pzxid
	}
	d.warn(dir, v)
	return v
}

// remove deletes a node. It returns false if there was none.
func (d *Driver) remove(ctx context.Context, path string) (bool, error) {
	_, err := call(ctx, func() (struct{}, error) { return struct{}{}, d.conn.Delete(path, -1) })
	if errors.Is(err, zk.ErrNoNode) {
		return false, nil
	}
	return err == nil, describe("delete", path, err)
}

// removeAll deletes nodes of a directory. It returns false if none of them was there.
func (d *Driver) removeAll(ctx context.Context, dir string, nodes []node) (found bool, err error) {
	if len(nodes) > 1 {
		ops := make([]any, len(nodes))
		for i, n := range nodes {
			ops[i] = &zk.DeleteRequest{Path: dir + "/" + n.name, Version: -1}
		}
		if err := d.transact(ctx, ops); !errors.Is(err, zk.ErrNoNode) {
			return err == nil, describe("delete nodes in", dir, err)
		}
	}
	for _, n := range nodes { // there is one, or somebody else deleted some
		there, err := d.remove(ctx, dir+"/"+n.name)
		if err != nil {
			return found, err
		}
		found = found || there
	}
	return found, nil
}

// transact does all of ops or none.
func (d *Driver) transact(ctx context.Context, ops []any) error {
	_, err := call(ctx, func() ([]zk.MultiResponse, error) { return d.conn.Multi(ops...) })
	return err
}

// checkExists asks the leader whether a node exists and the session is alive, in a transaction that changes nothing.
func (d *Driver) checkExists(ctx context.Context, path string) error {
	err := d.transact(ctx, []any{&zk.CheckVersionRequest{Path: path, Version: -1}})
	if errors.Is(err, zk.ErrNoNode) {
		return errGone
	}
	return describe("confirm", path, err)
}

func (d *Driver) createDir(dir string) (string, error) {
	return d.conn.CreateContainer(dir, []byte{}, zk.FlagContainer, d.opts.ACL)
}

// makeDir makes a directory and whatever is missing above it, as containers, which the servers remove when they have
// been empty for a while. What exists is not touched, and needs no rights.
func (d *Driver) makeDir(ctx context.Context, dir string) error {
	_, err := call(ctx, func() (string, error) { return d.createDir(dir) })
	switch {
	case err == nil, errors.Is(err, zk.ErrNodeExists):
		return nil
	case errors.Is(err, zk.ErrNoNode):
		i := strings.LastIndexByte(dir, '/')
		if i <= 0 {
			return fmt.Errorf("zookeeper: the node / does not exist: is the server's chroot wrong?: %w", err)
		}
		if err := d.makeDir(ctx, dir[:i]); err != nil {
			return err
		}
		return d.makeDir(ctx, dir)
	}
	return describe("create the directory", dir, err)
}
