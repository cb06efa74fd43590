package server

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// This file lists keys and locks, with SCAN on every primary.

// Scan calls f with each batch of the keys that begin with prefix, on all primaries, until f returns an error. A key
// may be passed twice. Unless it is "", keyType is the Redis type of the keys.
func (s *Server) Scan(ctx context.Context, prefix, keyType string, f func(keys []string) error) error {
	nodes, err := s.primaries(ctx)
	if err != nil {
		return err
	}
	args := []string{"MATCH", globs.Replace(prefix) + "*", "COUNT", "1000"}
	if keyType != "" {
		args = append(args, "TYPE", keyType)
	}
	for _, do := range nodes {
		for cursor := ""; cursor != "0"; {
			r, err := do("SCAN", append([]string{cmp.Or(cursor, "0")}, args...)...)
			if err != nil {
				return err
			}
			var keys []string
			for key := range r.At(1).All {
				keys = append(keys, key.String())
			}
			if err := f(keys); err != nil {
				return err
			}
			cursor = cmp.Or(r.At(0).String(), "0")
		}
	}
	return nil
}

// List is driver.Inspector's. It scans all nodes for keys with these prefixes, and inspects some names at once. nameOf
// returns the lock that a key may be, or "".
func (s *Server) List(ctx context.Context, d driver.Inspector, nameOf func(key string) string,
	prefixes ...string) iter.Seq2[driver.Record, error] {
	return driverkit.List(func() ([]string, error) { return s.scan(ctx, nameOf, prefixes) },
		func(name string) (driver.Record, error) { return d.Inspect(ctx, name) })
}

func (s *Server) scan(ctx context.Context, nameOf func(string) string, prefixes []string) (names []string, err error) {
	nodes, err := s.primaries(ctx)
	if err != nil {
		return nil, err
	}
	if !s.Cluster { // a replica would respond to SCAN; a user who is denied this key may still scan
		if _, err := s.Read(ctx, "EXISTS", s.probeKey()); err != nil && !isFinal(err) {
			return nil, err
		}
	}
	for _, do := range nodes {
		for _, prefix := range prefixes {
			for cursor := ""; cursor != "0"; {
				r, err := do("SCAN", cmp.Or(cursor, "0"), "MATCH", globs.Replace(prefix)+"*", "COUNT", "1000")
				if err != nil {
					return nil, err
				}
				for key := range r.At(1).All {
					if name := nameOf(key.String()); name != "" && len(name) <= driver.MaxName {
						names = append(names, name)
					}
				}
				cursor = cmp.Or(r.At(0).String(), "0")
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil // a scan may show a key twice
}

// globs quotes what SCAN's patterns give a meaning to.
var globs = strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`, `\`, `\\`)
