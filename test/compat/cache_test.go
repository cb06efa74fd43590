package compat

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// TestProcessesOnACache checks that each version finds the backups of the other, after their locks were evicted.
func TestProcessesOnACache(t *testing.T) {
	t.Parallel()
	for _, r := range []*release{beforeJobChanges, latest} {
		t.Run(r.commit, func(t *testing.T) { backupsAreShared(t, r.tree(t)) })
	}
}

func backupsAreShared(t *testing.T, old *tree) {
	for name, start := range map[string]func(t *testing.T) (string, []*redistest.Server){
		"one server": func(t *testing.T) (string, []*redistest.Server) {
			s := redistest.Start(t)
			return s.URL, []*redistest.Server{s}
		},
		"cluster": func(t *testing.T) (string, []*redistest.Server) {
			c := redistest.NewCluster(t, 3, false, 60_000)
			return c.URL, c.Primaries
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachDirection(t, old, func(t *testing.T, first, second *tree) {
				url, servers := start(t)
				for _, s := range servers {
					s.Do("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", "100mb")
				}
				l := layout{"default", "redis", url, url}
				writer, reader := l.connect(t, first, longTTL), l.connect(t, second, longTTL)
				writer.do(request{Op: "once", Name: "payment", Value: "first run"})
				writer.lock("mutex", "orders")

				for _, s := range servers {
					s.Do("CONFIG", "SET", "maxmemory", "1")
					testkit.Eventually(t, "an eviction", func() bool {
						keyspace := s.Do("INFO", "keyspace")
						return !strings.Contains(keyspace, "expires=") || strings.Contains(keyspace, "expires=0,")
					})
					s.Do("CONFIG", "SET", "maxmemory", "100mb")
				}
				if r := reader.do(request{Op: "once", Name: "payment", Value: "second run"}); r.Value != "first run" {
					t.Errorf("VIOLATION: the result is %q", r.Value)
				}
				if r := reader.send(request{Op: "lock", Kind: "mutex", Name: "orders"}); r.Status != "held" {
					t.Errorf("%sthe evicted lock is %s %s", testkit.ViolationIf(r.Status == "ok"), r.Status, r.Error)
				}
			})
		})
	}
}
