package goredis

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// nodeOf returns the node that is believed to have a key.
func (c *client) nodeOf(ctx context.Context, key string) (*node, error) {
	one, err := c.cluster.MasterForKey(ctx, key)
	if err != nil {
		return nil, err
	}
	return c.node(one), nil
}

// node returns the node of a client.
func (c *client) node(one *redis.Client) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[one]
	if n == nil {
		n = newNode(one)
		c.nodes[one] = n
	}
	return n
}

// nodeAt returns the node of that address, or nil if the client does not know it yet.
func (c *client) nodeAt(ctx context.Context, addr string) *node {
	var mu sync.Mutex
	var found *redis.Client
	all := map[*redis.Client]bool{}
	err := c.cluster.ForEachShard(ctx, func(_ context.Context, one *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		all[one] = true
		if one.Options().Addr == addr {
			found = one
		}
		return nil
	})
	if err != nil || found == nil {
		return nil
	}
	c.mu.Lock()
	for one := range c.nodes { // those that have left the cluster
		if !all[one] {
			delete(c.nodes, one)
		}
	}
	c.mu.Unlock()
	return c.node(found)
}

// Do sends a command to its node, and follows it to where its slot is.
func (c *client) Do(ctx context.Context, until time.Time, cmd wire.Command) (wire.Reply, error) {
	bounded, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	n, err := c.nodeOf(bounded, cmd.Keys[0])
	if err != nil {
		c.cluster.ReloadState(context.Background())
		return wire.Reply{}, wire.Unsent{Why: problem(err)}
	}
	ask := false // the slot is being moved to n
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		cmds := []wire.Command{{Name: "ASKING"}, cmd}
		if !ask {
			cmds = cmds[1:]
		}
		n.send(ctx, until, cmds)
		out := cmds[len(cmds)-1]
		if out.Err == nil {
			return out.Reply, nil
		}
		refusal, ok := errors.AsType[wire.Refusal](out.Err)
		if !ok {
			c.cluster.ReloadState(context.Background()) // the node may be gone
			return wire.Reply{}, out.Err
		}
		var addr string
		addr, ask = redirection(string(refusal), n.Options().Addr)
		if addr == "" {
			return wire.Reply{}, refusal
		}
		if !ask {
			c.cluster.ReloadState(context.Background())
		}
		next := c.nodeAt(bounded, addr)
		if next != nil && next != n {
			n = next
			continue
		}
		c.cluster.ReloadState(context.Background())
		ask = false
		if !task.Sleep(bounded, pause) {
			return wire.Reply{}, refusal
		}
		if next, err := c.nodeOf(bounded, cmd.Keys[0]); err == nil {
			n = next
		}
	}
}

// redirection reads MOVED and ASK, which came from the node at that address. It returns "" if it is neither.
func redirection(text, from string) (addr string, ask bool) {
	f := strings.Fields(text)
	if len(f) != 3 || f[0] != "MOVED" && f[0] != "ASK" {
		return "", false
	}
	if host, port, err := net.SplitHostPort(f[2]); err == nil && host == "" { // the host that was asked
		host, _, _ = net.SplitHostPort(from)
		return net.JoinHostPort(host, port), f[0] == "ASK"
	}
	return f[2], f[0] == "ASK"
}

func (c *client) Nodes(ctx context.Context) ([]wire.Node, error) {
	var mu sync.Mutex
	var out []wire.Node
	err := c.cluster.ForEachMaster(ctx, func(_ context.Context, one *redis.Client) error {
		n := c.node(one)
		mu.Lock()
		defer mu.Unlock()
		out = append(out, func(ctx context.Context, cmd wire.Command) (wire.Reply, error) {
			until, _ := ctx.Deadline()
			cmds := []wire.Command{cmd}
			n.send(ctx, until, cmds)
			return cmds[0].Reply, cmds[0].Err
		})
		return nil
	})
	return out, problem(err)
}
