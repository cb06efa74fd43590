package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file finds the primaries, for the commands that go to one server instead of to a key.

// node sends one command to one server.
type node func(name string, args ...string) (wire.Reply, error)

// primary is the one server, or a primary of a cluster.
type primary struct {
	do      node
	addr    string // in a cluster
	noSlots bool   // it is known to own none, as when it has just been added
}

// primaries returns the one server, or the primaries of a cluster. A node whose role cannot be read counts as one. So
// does an owner of slots that the client does not list, and every command to it fails.
func (s *Server) primaries(ctx context.Context) ([]primary, error) {
	if err := s.Life.Ready(ctx); err != nil {
		return nil, err
	}
	if !s.Cluster {
		return []primary{{do: func(name string, args ...string) (wire.Reply, error) {
			response, err := s.Do(ctx, Request{Args: append([]string{name}, args...)})
			return response.Reply, err
		}}}, nil
	}

	nodes, err := s.clusterNodes(ctx)
	var all []primary
	var responsive node
	for addr, send := range nodes {
		do := s.nodeOf(ctx, send)
		info, err := do.info("replication")
		if err == nil || forbidden(err) {
			responsive = do
			callctx.ReportProgress(ctx)
		}
		if info["role"] != "slave" {
			all = append(all, primary{do: do, addr: addr})
		}
	}
	if responsive == nil {
		return all, s.translate(err)
	}

	owners, err := responsive.slotOwners()
	if err != nil {
		return nil, err
	}
	// Otherwise the client rewrites addresses, or the owners cannot be read.
	ownersAreListed := slices.ContainsFunc(owners, func(addr string) bool { return nodes[addr] != nil })
	for i, p := range all {
		all[i].noSlots = ownersAreListed && !slices.Contains(owners, p.addr)
	}

	missing := missingPrimaries(owners, nodes, len(all))
	if len(missing) > 0 {
		s.calls.Go(s.refreshSlots)
	}
	for _, addr := range missing {
		err := notSent(fmt.Errorf("a primary has failed, or the client does not know it yet: see %s in CLUSTER NODES", addr))
		all = append(all, primary{addr: addr, do: func(string, ...string) (wire.Reply, error) { return wire.Reply{}, err }})
	}
	return all, nil
}

// clusterNodes returns the nodes that the client knows. It calls the library in another goroutine, since go-redis first
// loads the slot table, and waits for a silent node whether or not ctx ends.
func (s *Server) clusterNodes(ctx context.Context) (map[string]wire.Node, error) {
	var nodes map[string]wire.Node
	var err error
	returned := make(chan struct{})
	s.calls.Go(func() {
		defer close(returned)
		nodes, err = s.client.Nodes(ctx)
	})

	select {
	case <-returned:
		return nodes, err
	case <-ctx.Done():
		return nil, wire.Unsent{Why: context.Cause(ctx)}
	}
}

// nodeOf returns the node of a cluster that send reaches.
func (s *Server) nodeOf(ctx context.Context, send wire.Node) node {
	return func(name string, args ...string) (wire.Reply, error) {
		limit := timeLimit{deadline: time.Now().Add(maxTimeout)}
		result := s.call(ctx, route{}, limit, func(ctx context.Context) []wire.Result {
			return []wire.Result{send(ctx, wire.Command{Name: name, Args: args})}
		})[0]
		return result.Reply, s.translate(result.Err)
	}
}

// refreshSlots makes a cluster client read the slot table again, so that a later call finds a new primary. rueidis has
// no method for that. It does so after a redirect, which it may never get, or after TRYAGAIN, which this script replies.
func (s *Server) refreshSlots() {
	ctx, cancel := context.WithTimeout(s.Life, maxTimeout)
	defer cancel()
	s.client.Do(ctx, wire.Command{Name: "EVAL", Script: "return redis.error_reply('TRYAGAIN pawl asks for the slots')"})
}

// slotOwners returns the addresses of the primaries that have slots, or none if the user may not read them. CLUSTER
// SHARDS would not do: on Redis 8 it shows no slots for a failed primary that still has them.
func (do node) slotOwners() (owners []string, _ error) {
	ranges, err := do("CLUSTER", "SLOTS")
	if err != nil && !forbidden(err) {
		return nil, err
	}
	for r := range ranges.All {
		primary := r.At(2)
		owners = append(owners, net.JoinHostPort(primary.At(0).String(), strconv.FormatInt(primary.At(1).Int(), 10)))
	}
	slices.Sort(owners)
	return slices.Compact(owners), nil
}

// missingPrimaries returns the owners of slots that the client does not list. Their locks must not seem to be free. A
// client that rewrites addresses lists none of the owners, so then the number of its primaries decides.
func missingPrimaries(owners []string, listed map[string]wire.Node, primaries int) []string {
	missing := slices.DeleteFunc(slices.Clone(owners), func(addr string) bool { return listed[addr] != nil })
	rewritten := len(missing) == len(owners)
	if rewritten && primaries >= len(owners) {
		return nil
	}
	return missing
}

// only returns the one server; a cluster has none.
func (s *Server) only(ctx context.Context) (node, error) {
	if s.Cluster {
		return nil, fmt.Errorf("redislock: a cluster is not one server: %w", errors.ErrUnsupported)
	}
	nodes, err := s.primaries(ctx)
	if err != nil {
		return nil, err
	}
	return nodes[0].do, nil
}
