package goredis_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// The names of these tests do not begin with TestExamine, since those also run on Redis 6.2, where redistest has no cluster.

func TestClusterReportNamesAFailedNodeInTheFirstLine(t *testing.T) {
	t.Parallel()
	s := redistest.NewCluster(t, 1, false, 60_000).Primaries[0]
	failed := addFailedReplicas(t, s, 3)
	testkit.Eventually(t, "a failed node in the first line", func() bool {
		s.Restart() // Each start shuffles the lines.
		first, _, _ := strings.Cut(s.Do("CLUSTER", "NODES"), "\n")
		return strings.Contains(first, "slave,fail")
	})
	awaitWorkingCluster(t, s)

	all := examinersOf(t, endpoint{addr: s.Addr, cluster: true})
	all.want(t, "ok cluster: these nodes are down: "+strings.Join(failed, ", "))
}

// addFailedReplicas kills a primary, and adds n failed replicas to its table of nodes. It returns their sorted addresses.
func addFailedReplicas(t *testing.T, s *redistest.Server, n int) []string {
	addrs, err := testkit.FreeAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	id := s.ID()
	s.Do("CLUSTER", "SAVECONFIG")
	s.Kill()

	path := filepath.Join(s.Dir, "nodes.conf")
	table, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i, addr := range addrs {
		_, port, _ := net.SplitHostPort(addr)
		table = fmt.Appendf(table, "%040d %s@%s slave,fail %s 0 0 1 disconnected\n", i+1, addr, port, id)
	}
	if err := os.WriteFile(path, table, 0o600); err != nil {
		t.Fatal(err)
	}

	slices.Sort(addrs)
	return addrs
}

func awaitWorkingCluster(t *testing.T, s *redistest.Server) {
	t.Helper()
	testkit.Eventually(t, "a cluster that works", func() bool {
		return strings.Contains(s.Do("CLUSTER", "INFO"), "cluster_state:ok")
	})
}

func TestClusterReportHoldsForEveryPrimary(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 2, false, 60_000)
	for _, s := range c.Primaries {
		configure(s, "appendonly yes appendfsync always")
	}
	all := examinersOf(t, endpoint{addr: c.Primaries[0].Addr, cluster: true})
	all.want(t, "ok persistence: each lock is on disk", "ok failover: .*cluster-node-timeout is 60000")

	for _, s := range c.Primaries {
		configure(s, "appendfsync everysec")
		all.want(t, "ok persistence: .*the last second")
		configure(s, "appendfsync always")
	}

	c.Primaries[0].Do("CLUSTER", "SETSLOT", "7", "MIGRATING", c.Primaries[1].ID())
	all.want(t, "ok cluster: these slots are open: 7 ")
}
