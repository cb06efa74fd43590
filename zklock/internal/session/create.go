package session

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/go-zookeeper/zk"
)

// Creation is a request that creates sequential nodes in one directory. The server chooses their names, so a second
// request would create further nodes. The caller therefore keeps the Creation until it knows the outcome.
type Creation struct {
	Dir string

	session *Session
	action  string            // for errors
	created *future[[]string] // the names of the nodes
	listed  *future[Content]  // only from CreateAndList
}

// CreateAndList creates an ephemeral sequential node in dir, whose name begins with prefix, and lists dir. That usually
// takes one round trip. It returns when the listing has arrived or ctx has ended.
//
// It also creates dir, unless it has used dir recently or a parent is missing. The creation then fails with
// zk.ErrNoNode if dir does not exist.
func (s *Session) CreateAndList(ctx context.Context, dir, prefix string, data []byte) *Creation {
	c := &Creation{Dir: dir, session: s, action: "create a node in",
		created: newFuture[[]string](), listed: newFuture[Content]()}
	mkdir := func() { s.createContainer(dir, c.listed) } // If this fails, so does create.
	create := func() {
		created, err := s.conn.Create(dir+"/"+prefix, data, zk.FlagEphemeralSequential, s.acl)
		c.created.resolve([]string{path.Base(created)}, err)
	}
	list := func() { c.listed.resolve(s.fetch(ChildrenOf(dir))) }
	if s.containers.firstUse(dir) {
		pipeline(mkdir, create, list)
	} else {
		pipeline(create, list)
	}
	c.listed.wait(ctx) // the later response, so that this goroutine is woken once
	return c
}

// StartTransaction sends a transaction whose CreateOps are all in dir, and does not wait for the response. action says
// what it does to dir, as for [Describe].
func (s *Session) StartTransaction(action, dir string, ops ...Op) *Creation {
	return &Creation{Dir: dir, session: s, action: action, created: start(func() ([]string, error) {
		responses, err := s.conn.Multi(ops...)
		var names []string
		for _, r := range responses {
			if r.String != "" {
				names = append(names, path.Base(r.String))
			}
		}
		return names, err
	})}
}

// Wait returns the names of the nodes that the request has created. If ctx ends first, the error matches [ErrInFlight]
// and Wait can be called again.
func (c *Creation) Wait(ctx context.Context) ([]string, error) {
	names, err := c.created.wait(ctx)
	switch {
	case err == nil:
		return names, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("zookeeper: the request to %s %s %w: %w", c.action, c.Dir, ErrInFlight, err)
	}
	return nil, Describe(c.action, c.Dir, err)
}

// Children returns a listing of the directory that is later than the creation of the node name by CreateAndList. That
// is the pipelined listing, unless it has failed or has overtaken the creation.
func (c *Creation) Children(ctx context.Context, name string) (Content, error) {
	listed, err := c.listed.wait(ctx)
	if err == nil && slices.Contains(listed.Children, name) {
		return listed, nil
	}
	return c.session.Children(ctx, c.Dir)
}
