package goredis_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// startIPv6Cluster starts two primaries with a replica each, which know each other as ::1. It returns the primaries.
func startIPv6Cluster(t *testing.T) []*redistest.Server {
	var all []*redistest.Server
	for i := range 4 {
		s := redistest.Start(t, "--cluster-enabled", "yes", "--bind", "127.0.0.1", "::1", "--cluster-announce-ip", "::1",
			"--repl-diskless-sync-delay", "0")
		s.Do("CLUSTER", "SET-CONFIG-EPOCH", fmt.Sprint(i+1))
		for _, other := range all {
			s.Do("CLUSTER", "MEET", "::1", fmt.Sprint(other.Port()), other.Bus())
		}
		all = append(all, s)
	}

	primaries, replicas := all[:2], all[2:]
	primaries[0].Do("CLUSTER", "ADDSLOTSRANGE", "0", "8191")
	primaries[1].Do("CLUSTER", "ADDSLOTSRANGE", "8192", "16383")
	for _, s := range all {
		awaitWorkingCluster(t, s)
	}

	for i, s := range replicas {
		s.Do("CLUSTER", "REPLICATE", primaries[i].ID())
	}
	for _, s := range all {
		testkit.Eventually(t, "a node that knows the replicas", func() bool {
			return strings.Count(s.Do("CLUSTER", "NODES"), "slave") == len(replicas)
		})
	}
	for _, s := range primaries {
		s.InStep()
		s.Do("FLUSHALL") // A replica can be online for a second before it receives writes.
		s.InStep()
	}
	return primaries
}

// With Options.Replicas the driver follows redirects itself, and a server writes "MOVED 7 ::1:6379".
func TestRedirectsToIPv6Addresses(t *testing.T) {
	t.Parallel()
	primaries := startIPv6Cluster(t)
	cluster := endpoint{addr: fmt.Sprint("[::1]:", primaries[0].Port()), cluster: true, replicas: 1}
	for _, kind := range clientKinds {
		t.Run(fmt.Sprint(kind.library, kind.protocol), func(t *testing.T) {
			d := kind.open(t, cluster)
			for i := range 8 { // Over rueidis, the driver guesses the node of a name.
				acquire(t, d, fmt.Sprint(kind.library, kind.protocol, ":", i))
			}

			// go-redis knows the nodes of all slots, so it is redirected only after one has moved.
			name := fmt.Sprint(kind.library, kind.protocol, ":moved")
			slot, err := single(t, primaries[0], redis.Options{}).ClusterKeySlot(t.Context(), name).Result()
			if err != nil {
				t.Fatal(err)
			}
			from, to := primaries[slot/8192], primaries[1-slot/8192]
			to.Do("CLUSTER", "SETSLOT", fmt.Sprint(slot), "IMPORTING", from.ID())
			to.Do("CLUSTER", "SETSLOT", fmt.Sprint(slot), "NODE", to.ID())
			from.Do("CLUSTER", "SETSLOT", fmt.Sprint(slot), "NODE", to.ID())
			acquire(t, d, name)
		})
	}
}
