package server

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/driver"
)

// List is driver.Inspector's. It scans all nodes for keys with these prefixes, and inspects some names at once. nameOf
// returns the lock that a key may be, or "".
func (s *Server) List(ctx context.Context, d driver.Inspector, nameOf func(key string) string,
	prefixes ...string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) {
		names, err := s.scan(ctx, nameOf, prefixes)
		if err != nil {
			yield(driver.Record{}, err)
		}
		for some := range slices.Chunk(names, abreast) {
			records, errs := make([]driver.Record, len(some)), make([]error, len(some))
			var wg sync.WaitGroup
			for i, name := range some {
				wg.Go(func() { records[i], errs[i] = d.Inspect(ctx, name) })
			}
			wg.Wait()
			for i, r := range records {
				if (errs[i] != nil || len(r.Holds) > 0) && !yield(r, errs[i]) || errs[i] != nil {
					return
				}
			}
		}
	}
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
