package server

import (
	"cmp"
	"context"
)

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
