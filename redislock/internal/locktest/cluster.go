package locktest

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// AddPrimary adds a node without slots or replicas, as redis-cli --cluster add-node does.
func AddPrimary(t testing.TB, c *redistest.Cluster, args ...string) *redistest.Server {
	added, first := redistest.Start(t, append(args, "--cluster-enabled", "yes")...), c.Primaries[0]
	added.Do("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(first.Port()), first.Bus())
	for _, s := range slices.Concat(c.Primaries, c.Replicas) {
		testkit.Eventually(t, "a node that knows the new one", func() bool {
			return strings.Contains(s.Do("CLUSTER", "NODES"), added.ID())
		})
	}
	testkit.Eventually(t, "a new node that works", func() bool {
		return strings.Contains(added.Do("CLUSTER", "INFO"), "cluster_state:ok")
	})
	return added
}
