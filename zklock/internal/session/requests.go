package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// MaxInFlight limits the concurrent requests of one call.
const MaxInFlight = 64

// Target is what can be read and watched: a node's data or its children.
type Target struct {
	Path     string
	children bool
}

// DataOf returns the target for a node's data.
func DataOf(path string) Target { return Target{Path: path} }

// ChildrenOf returns the target for a node's children.
func ChildrenOf(path string) Target { return Target{Path: path, children: true} }

// Content is the result of reading a Target.
type Content struct {
	Data     []byte
	Children []string
	Stat     *zk.Stat // nil: the node does not exist
}

// Exists reports whether the node existed.
func (c Content) Exists() bool { return c.Stat != nil }

// fetch sends one read, and blocks without a timeout.
func (s *Session) fetch(t Target) (c Content, err error) {
	if t.children {
		c.Children, c.Stat, err = s.conn.Children(t.Path)
	} else {
		c.Data, c.Stat, err = s.conn.Get(t.Path)
	}
	return c, err
}

// Read reads a target, which need not exist.
func (s *Session) Read(ctx context.Context, t Target) (Content, error) {
	c, err := callIdempotent(ctx, func() (Content, error) { return s.fetch(t) })
	switch {
	case errors.Is(err, zk.ErrNoNode):
		return Content{}, nil
	case t.children:
		return c, Describe("list", t.Path, err)
	}
	return c, Describe("read", t.Path, err)
}

// Get reads a node's data.
func (s *Session) Get(ctx context.Context, path string) (Content, error) {
	return s.Read(ctx, DataOf(path))
}

// Children reads the names of a node's children.
func (s *Session) Children(ctx context.Context, path string) (Content, error) {
	return s.Read(ctx, ChildrenOf(path))
}

// GetAll reads the data of several nodes concurrently.
func (s *Session) GetAll(ctx context.Context, paths ...string) ([]Content, error) {
	contents, errs := make([]Content, len(paths)), make([]error, len(paths))
	task.Each(paths, MaxInFlight, func(i int, path string) { contents[i], errs[i] = s.Get(ctx, path) })
	return contents, cmp.Or(errs...)
}

// Sync makes every earlier change visible to the reads that follow: the connected server may lag behind the leader.
func (s *Session) Sync(ctx context.Context, path string) error {
	_, err := callIdempotent(ctx, func() (string, error) { return s.conn.Sync(path) })
	return Describe("sync", path, err)
}

// AnyVersion is the version that matches every version of a node.
const AnyVersion = -1

// Delete deletes a node. It returns false if there was none.
func (s *Session) Delete(ctx context.Context, path string) (existed bool, err error) {
	_, err = call(ctx, func() (struct{}, error) { return struct{}{}, s.conn.Delete(path, AnyVersion) })
	if errors.Is(err, zk.ErrNoNode) {
		return false, nil
	}
	return err == nil, Describe("delete", path, err)
}

// Set replaces the data of a node that has the given version. Its errors are the library's: see [Describe].
func (s *Session) Set(ctx context.Context, path string, data []byte, version int32) (*zk.Stat, error) {
	return call(ctx, func() (*zk.Stat, error) { return s.conn.Set(path, data, version) })
}

// Op is one operation of a transaction: a *zk.CreateRequest, *zk.DeleteRequest, *zk.SetDataRequest or
// *zk.CheckVersionRequest.
type Op = any

// CreateOp creates a node with the session's ACL.
func (s *Session) CreateOp(path string, data []byte, flags int32) Op {
	return &zk.CreateRequest{Path: path, Data: data, Acl: s.acl, Flags: flags}
}

// DeleteOp deletes a node, and fails if there is none.
func DeleteOp(path string) Op { return &zk.DeleteRequest{Path: path, Version: AnyVersion} }

// ExistsOp changes nothing, and fails if the node does not exist.
func ExistsOp(path string) Op { return &zk.CheckVersionRequest{Path: path, Version: AnyVersion} }

// Transact applies all of ops or none. If the server rejects it, the responses show which operation failed. Its errors
// are the library's: see [Describe].
func (s *Session) Transact(ctx context.Context, ops ...Op) ([]zk.MultiResponse, error) {
	return call(ctx, func() ([]zk.MultiResponse, error) { return s.conn.Multi(ops...) })
}

// createContainer sends one request, and blocks without a timeout. listed is for remember.
func (s *Session) createContainer(dir string, listed *future[Content]) error {
	_, err := s.conn.CreateContainer(dir, []byte{}, zk.FlagContainer, s.acl)
	if err == nil {
		s.remember(dir, listed)
	}
	return err
}

// Mkdir creates a container whose parent exists. Its errors are the library's: see [Describe].
func (s *Session) Mkdir(ctx context.Context, dir string) error {
	_, err := call(ctx, func() (struct{}, error) { return struct{}{}, s.createContainer(dir, nil) })
	return err
}

// MkdirAll creates a directory and its missing parents as containers, which the servers delete once they are empty. The
// parents of the root are persistent, because an application may store data in them later. Existing directories are left
// as they are and need no privileges.
func (s *Session) MkdirAll(ctx context.Context, dir string) error {
	var err error
	if strings.HasPrefix(s.root, dir+"/") {
		_, err = call(ctx, func() (string, error) { return s.conn.Create(dir, []byte{}, zk.FlagPersistent, s.acl) })
	} else {
		err = s.Mkdir(ctx, dir)
	}
	switch {
	case err == nil, errors.Is(err, zk.ErrNodeExists):
		return nil
	case errors.Is(err, zk.ErrNoNode) && dir != s.containers.top:
		i := strings.LastIndexByte(dir, '/')
		if i <= 0 {
			return fmt.Errorf("zookeeper: the node / does not exist: is the server's chroot wrong?: %w", err)
		}
		if err := s.MkdirAll(ctx, dir[:i]); err != nil {
			return err
		}
		return s.MkdirAll(ctx, dir)
	}
	return Describe("create the directory", dir, err)
}
