package server

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file lists keys and locks, with SCAN on every primary.

// Scan calls f with each batch of the keys that begin with prefix, on all primaries, until f returns an error. A key
// may be passed twice. Unless it is "", keyType is the Redis type of the keys. Otherwise they include the locks of which
// only a backup is left.
func (s *Server) Scan(ctx context.Context, prefix, keyType string, f func(keys []string) error) error {
	nodes, err := s.primaries(ctx)
	if err != nil {
		return err
	}

	args := []string{"MATCH", globs.Replace(prefix) + "*"}
	switch {
	case keyType != "":
		args = append(args, "TYPE", keyType)
	case s.backups().place != nowhere || s.Cluster: // Some of its nodes may not have been probed.
		args[1] = "*" + args[1]
	}

	for _, p := range nodes {
		err := p.do.scan(ctx, args, func(found []string) error {
			var keys []string
			for _, key := range found {
				if keyType == "" {
					key, _ = s.lockOf(key)
				}
				if strings.HasPrefix(key, prefix) {
					keys = append(keys, key)
				}
			}
			return f(keys)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scan calls f with each batch of the keys that SCAN finds with args, until f returns an error.
func (do node) scan(ctx context.Context, args []string, f func(keys []string) error) error {
	for cursor := ""; cursor != "0"; {
		r, err := do("SCAN", slices.Concat([]string{cmp.Or(cursor, "0")}, args, []string{"COUNT", "1000"})...)
		if err != nil {
			return err
		}
		callctx.ReportProgress(ctx)

		var keys []string
		for key := range r.At(1).All {
			keys = append(keys, key.String())
		}
		if err := f(keys); err != nil {
			return err
		}
		cursor = cmp.Or(r.At(0).String(), "0")
	}
	return nil
}

// findKeys returns the keys that match a pattern. One may occur twice.
func (do node) findKeys(ctx context.Context, pattern string) (all []string, _ error) {
	err := do.scan(ctx, []string{"MATCH", pattern}, func(keys []string) error {
		all = append(all, keys...)
		return nil
	})
	return all, err
}

// ScanNames scans all nodes for keys with these prefixes, and returns the names for a listing, sorted. namesOf returns the
// locks that a batch of keys from one node may be.
func (s *Server) ScanNames(ctx context.Context, namesOf func(keys []string) []string, prefixes ...string) ([]string, error) {
	if !s.Cluster { // a replica would respond to SCAN; a user who is denied this key may still scan
		if _, err := s.Read(ctx, "EXISTS", s.probeKey()); err != nil && !isFinal(err) {
			return nil, err
		}
	}
	var names []string
	for _, prefix := range prefixes {
		err := s.Scan(ctx, prefix, "", func(keys []string) error {
			names = append(names, namesOf(keys)...)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || len(name) > driver.MaxName })
	slices.Sort(names)
	return slices.Compact(names), nil // a scan may show a key twice
}

// WithoutField returns the keys, except for the hashes that have this field or whose backups have. A key that cannot be
// read is returned too. The keys should be on one node.
func (s *Server) WithoutField(ctx context.Context, keys []string, field string) []string {
	if len(keys) == 0 {
		return nil
	}

	var cmds []wire.Command
	place := s.backups().place
	for _, key := range keys {
		cmds = append(cmds, wire.Command{Name: "HEXISTS", Keys: []string{key}, Args: []string{field}})
		if place != nowhere {
			cmds = append(cmds, wire.Command{Name: "HEXISTS", Keys: []string{s.indexOf(place, key) + ":" + key}, Args: []string{field}})
		}
	}
	results := s.readAtNode(ctx, cmds)
	if len(results) < len(cmds) {
		return keys
	}

	var rest []string
	perKey := len(cmds) / len(keys)
	for i, key := range keys {
		if !slices.ContainsFunc(results[i*perKey:][:perKey], func(r wire.Result) bool { return r.Int() == 1 }) {
			rest = append(rest, key)
		}
	}
	return rest
}

// Select sends a command for each key, in one round trip, and returns the keys whose reply matches or is an error. The
// keys should be on one node.
func (s *Server) Select(ctx context.Context, keys []string, command string, matches func(wire.Reply) bool) []string {
	if len(keys) == 0 {
		return nil
	}

	var cmds []wire.Command
	for _, key := range keys {
		cmds = append(cmds, wire.Command{Name: command, Keys: []string{key}})
	}
	results := s.readAtNode(ctx, cmds)
	if len(results) < len(cmds) {
		return keys
	}

	if results[0].Err == nil {
		callctx.ReportProgress(ctx)
	}

	var selected []string
	for i, r := range results {
		if r.Err != nil || matches(r.Reply) {
			selected = append(selected, keys[i])
		}
	}
	return selected
}

// readAtNode sends commands whose keys should be on one node. It uses one pipeline, since a script cannot span the slots
// of a cluster. If that fails as a whole, the only result is the error.
func (s *Server) readAtNode(ctx context.Context, cmds []wire.Command) []wire.Result {
	return s.pipelineToNode(ctx, route{key: cmds[0].Keys[0]}, timeLimit{deadline: time.Now().Add(maxTimeout)}, cmds)
}

// pipelineToNode sends commands to the server of their first key, and follows its redirect.
func (s *Server) pipelineToNode(ctx context.Context, via route, limit timeLimit, cmds []wire.Command) []wire.Result {
	sendTo := func(addr string) []wire.Result {
		return s.call(ctx, via, limit, func(ctx context.Context) []wire.Result { return s.client.Pipeline(ctx, addr, cmds) })
	}

	results := sendTo("")
	var to redirect
	refusal, _ := results[0].Err.(wire.Refusal)
	redirected := s.Cluster && to.follow(refusal)
	if redirected && !to.asking { // With ASK, the other slots have not moved.
		results = sendTo(to.addr)
	}
	return results
}

// globs quotes what SCAN's patterns give a meaning to.
var globs = strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`, `\`, `\\`)
