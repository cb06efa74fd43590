package server

import (
	"testing"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// The nodes are models, because the primaries of a real cluster are examined in a random order.
func TestWeakestPersistenceCountsInAnyOrder(t *testing.T) {
	examine := func(fsyncs ...string) string {
		var l checkup.List
		for _, fsync := range fsyncs {
			examineDisk(&l, map[string]string{"aof_enabled": "1"}, func(string, ...string) (wire.Reply, error) {
				return wire.Reply{Value: map[string]any{"appendfsync": fsync, "no-appendfsync-on-rewrite": "no"}}, nil
			})
		}
		return worst(l)[0].Why
	}

	fsyncs := []string{"always", "everysec", "?", "no"}
	for i, strong := range fsyncs {
		for _, weak := range fsyncs[i+1:] {
			for _, got := range []string{examine(strong, weak), examine(weak, strong)} {
				if got != examine(weak) {
					t.Errorf("with appendfsync %s and %s: %s", strong, weak, got)
				}
			}
		}
	}
}
