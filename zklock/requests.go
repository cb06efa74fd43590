package zklock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// maxInFlight limits the concurrent requests of one call.
const maxInFlight = 64

// future is the outcome of a call of the client library, which takes no context.
type future[T any] struct {
	done  chan struct{} // closed when value and err are set
	value T
	err   error
}

func newFuture[T any]() *future[T] { return &future[T]{done: make(chan struct{})} }

func (f *future[T]) resolve(value T, err error) {
	f.value, f.err = value, err
	close(f.done)
}

// wait returns the outcome, or an error if ctx ends first.
func (f *future[T]) wait(ctx context.Context) (T, error) {
	select {
	case <-f.done:
		return f.value, f.err
	case <-ctx.Done():
		var zero T
		return zero, context.Cause(ctx)
	}
}

// start runs a call of the library on a goroutine of its own. The library returns at the latest when the connection is
// re-established, abandoned or closed.
func start[T any](request func() (T, error)) *future[T] {
	f := newFuture[T]()
	go func() { f.resolve(request()) }()
	return f
}

// pipeline starts requests without waiting for responses. The library has only blocking calls, so each needs a
// goroutine, and the scheduler usually runs the next one when the previous one blocks. The order is therefore likely
// but not certain: the caller must detect a request that overtook another, and repeat it.
func pipeline(requests ...func()) {
	go func() {
		if len(requests) > 1 {
			pipeline(requests[1:]...)
		}
		requests[0]()
	}()
}

// call sends one request and waits for its response until ctx ends.
func call[T any](ctx context.Context, request func() (T, error)) (T, error) {
	if ctx.Err() != nil {
		var zero T
		return zero, context.Cause(ctx)
	}
	return start(request).wait(ctx)
}

// callIdempotent is call for a request that changes nothing. It retries after a lost connection until ctx ends.
func callIdempotent[T any](ctx context.Context, request func() (T, error)) (T, error) {
	for backoff := 10 * time.Millisecond; ; backoff = min(2*backoff, 500*time.Millisecond) {
		v, err := call(ctx, request)
		if !unknownOutcome(err) && !task.IsAny(err, zk.ErrNoServer, zk.ErrSessionMoved) {
			return v, err
		}
		if !task.Sleep(ctx, task.Jitter(backoff)) {
			return v, errors.Join(context.Cause(ctx), err)
		}
	}
}

// target is what can be read and watched: a node's data or its children.
type target struct {
	path     string
	children bool
}

// content is the result of reading a target. stat is nil if the node does not exist.
type content struct {
	data     []byte
	children []string
	stat     *zk.Stat
}

// fetch sends one read, and blocks without a timeout.
func (d *Driver) fetch(t target) (c content, err error) {
	if t.children {
		c.children, c.stat, err = d.conn.Children(t.path)
	} else {
		c.data, c.stat, err = d.conn.Get(t.path)
	}
	return c, err
}

// read reads a target, which need not exist.
func (d *Driver) read(ctx context.Context, t target) (content, error) {
	c, err := callIdempotent(ctx, func() (content, error) { return d.fetch(t) })
	switch {
	case errors.Is(err, zk.ErrNoNode):
		return content{}, nil
	case t.children:
		return c, describe("list", t.path, err)
	}
	return c, describe("read", t.path, err)
}

// get reads a node's data.
func (d *Driver) get(ctx context.Context, path string) (content, error) {
	return d.read(ctx, target{path: path})
}

// getAll reads the data of several nodes concurrently.
func (d *Driver) getAll(ctx context.Context, paths ...string) ([]content, error) {
	contents, errs := make([]content, len(paths)), make([]error, len(paths))
	task.Each(paths, maxInFlight, func(i int, path string) { contents[i], errs[i] = d.get(ctx, path) })
	return contents, cmp.Or(errs...)
}

// list reads a lock's directory. A missing one is empty.
func (d *Driver) list(ctx context.Context, dir string) (listing, error) {
	c, err := d.read(ctx, target{dir, true})
	if err != nil {
		return listing{}, err
	}
	return d.listing(dir, c), nil
}

// listing parses the children of a lock's directory, and warns about unexpected ones.
func (d *Driver) listing(dir string, c content) listing {
	l := parseListing(c.children)
	if c.stat != nil {
		l.czxid, l.pzxid = c.stat.Czxid, c.stat.Pzxid
	}
	d.warn(dir, l)
	return l
}

// sync makes every earlier change visible to the reads that follow: the connected server may lag behind the leader.
func (d *Driver) sync(ctx context.Context, path string) error {
	_, err := callIdempotent(ctx, func() (string, error) { return d.conn.Sync(path) })
	return describe("sync", path, err)
}

func (d *Driver) syncAndList(ctx context.Context, dir string) (listing, error) {
	if err := d.sync(ctx, dir); err != nil {
		return listing{}, err
	}
	return d.list(ctx, dir)
}

// remove deletes a node. It returns false if there was none.
func (d *Driver) remove(ctx context.Context, path string) (bool, error) {
	_, err := call(ctx, func() (struct{}, error) { return struct{}{}, d.conn.Delete(path, -1) })
	if errors.Is(err, zk.ErrNoNode) {
		return false, nil
	}
	return err == nil, describe("delete", path, err)
}

// removeAll deletes nodes of a directory. It returns false if none of them existed.
func (d *Driver) removeAll(ctx context.Context, dir string, nodes []node) (found bool, err error) {
	if len(nodes) > 1 {
		ops := make([]any, len(nodes))
		for i, n := range nodes {
			ops[i] = deleteOp(dir + "/" + n.name)
		}
		if err := d.transact(ctx, ops...); !errors.Is(err, zk.ErrNoNode) {
			return err == nil, describe("delete nodes in", dir, err)
		}
	}
	for _, n := range nodes { // there is only one, or somebody else deleted some
		existed, err := d.remove(ctx, dir+"/"+n.name)
		if err != nil {
			return found, err
		}
		found = found || existed
	}
	return found, nil
}

// transact applies all of ops or none.
func (d *Driver) transact(ctx context.Context, ops ...any) error {
	_, err := call(ctx, func() ([]zk.MultiResponse, error) { return d.conn.Multi(ops...) })
	return err
}

func (d *Driver) createOp(path string, data []byte, flags int32) any {
	return &zk.CreateRequest{Path: path, Data: data, Acl: d.opts.ACL, Flags: flags}
}

func deleteOp(path string) any { return &zk.DeleteRequest{Path: path, Version: -1} }

func existsOp(path string) any { return &zk.CheckVersionRequest{Path: path, Version: -1} }

// checkExists has the leader confirm that a node exists and the session is alive, in a transaction that changes nothing.
func (d *Driver) checkExists(ctx context.Context, path string) error {
	err := d.transact(ctx, existsOp(path))
	if errors.Is(err, zk.ErrNoNode) {
		return errNodeGone
	}
	return describe("confirm", path, err)
}

func (d *Driver) createContainer(dir string) (string, error) {
	return d.conn.CreateContainer(dir, []byte{}, zk.FlagContainer, d.opts.ACL)
}

// mkdirAll creates a directory and its missing parents as containers, which the servers delete once they are empty.
// Existing ones are left as they are and need no privileges.
func (d *Driver) mkdirAll(ctx context.Context, dir string) error {
	_, err := call(ctx, func() (string, error) { return d.createContainer(dir) })
	switch {
	case err == nil, errors.Is(err, zk.ErrNodeExists):
		return nil
	case errors.Is(err, zk.ErrNoNode):
		i := strings.LastIndexByte(dir, '/')
		if i <= 0 {
			return fmt.Errorf("zookeeper: the node / does not exist: is the server's chroot wrong?: %w", err)
		}
		if err := d.mkdirAll(ctx, dir[:i]); err != nil {
			return err
		}
		return d.mkdirAll(ctx, dir)
	}
	return describe("create the directory", dir, err)
}
