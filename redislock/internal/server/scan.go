package server

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
)

// List is driver.Inspector's. It scans all nodes for keys with these prefixes, and inspects some names at once. nameOf
// returns the lock that a key may be, or "".
func (s *Server) List(ctx context.Context, d driver.Inspector, nameOf func(key string) string,
	prefixes ...string) iter.Seq2[driver.Record, error] {
	return task.List(func() ([]string, error) { return s.scan(ctx, nameOf, prefixes) },
		func(name string) (driver.Record, error) { return d.Inspect(ctx, name) })
}

func (s *Server) scan(ctx context.Context, nameOf func(string) string, prefixes []string) (names []string, err error) {
	nodes, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, do := range nodes {
		for _, prefix := range prefixes {
			for cursor := ""; cursor != "0"; {
				r, err := do("SCAN", cmp.Or(cursor, "0"), "MATCH", globs.Replace(prefix)+"*", "COUNT", "1000")
				if err != nil {
					return nil, err
				}
				for _, key := range r.At(1).Strings() {
					if name := nameOf(key); name != "" && len(name) <= driver.MaxName {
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
