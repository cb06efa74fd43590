package main

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// redisServers returns the operations that all Redis topologies share.
func redisServers(url string, primaries func() []*redistest.Server) *servers {
	doAll := func(args ...string) {
		for _, s := range primaries() {
			s.Do(args...)
		}
	}
	return &servers{url: url, libraries: []string{byURL, goRedis},
		deleteAll: func() { doAll("FLUSHALL") },
		setFull: func(full bool) { // The default policy is noeviction.
			limit := "0"
			if full {
				limit = "1"
			}
			doAll("CONFIG", "SET", "maxmemory", limit)
		},
	}
}

// staticRedisServers is redisServers for primaries that keep their role.
func staticRedisServers(url string, primaries ...*redistest.Server) *servers {
	s := redisServers(url, func() []*redistest.Server { return primaries })
	for _, p := range primaries {
		s.nodes = append(s.nodes, p)
	}
	return s
}

func startRedis(t testing.TB) *servers {
	r := redistest.Start(t, "--appendonly", "yes", "--appendfsync", "always")
	s := staticRedisServers(r.URL, r)
	s.addrs, s.clocks = []string{r.Addr}, []func() int{r.PID}
	s.loseStorage = func() { restartEmpty(s.nodes, filepath.Join(r.Dir, "appendonlydir")) }
	return s
}

func startRedlock(t testing.TB) *servers {
	var members []*redistest.Server
	var addrs []string
	for range 5 {
		r := redistest.Start(t)
		members, addrs = append(members, r), append(addrs, r.Addr)
	}
	s := staticRedisServers("redlock://"+strings.Join(addrs, ","), members...)
	s.addrs = addrs
	time.Sleep(longTTL + 2*time.Second) // Members vote after MaxTTL, and report their uptime in whole seconds.
	return s
}

func startSentinel(t testing.TB) *servers {
	c := redistest.NewSentinel(t)
	s := redisServers(c.URL, func() []*redistest.Server { return []*redistest.Server{c.Primary()} })
	s.failOver = func(lagging func()) {
		old := c.Primary()
		if lagging != nil {
			c.CutOff(old)
			lagging()
		} else {
			c.CatchUp(old)
		}
		old.Kill()
		next := c.Primary()
		old.Restart()
		replicate(old, next) // The Sentinels would do this some seconds later.
		c.Whole()
	}
	return s
}

func replicate(replica, primary *redistest.Server) {
	replica.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(primary.Port()))
}

func awaitReplica(t testing.TB, replica *redistest.Server) {
	testkit.Eventually(t, "a replica that is connected to its primary", func() bool {
		msg, _ := replica.Command("INFO", "replication")
		info, _ := msg.ToString()
		return strings.Contains(info, "master_link_status:up")
	})
}

// startRedisPair starts a primary and a replica behind one address, as managed services offer them.
func startRedisPair(t testing.TB) *servers {
	old := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	next := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	replicate(next, old)
	awaitReplica(t, next)
	address := testkit.StartProxy(t, old.Addr)
	s := staticRedisServers("redis://" + address.Addr)
	s.switchOver = func() {
		testkit.Eventually(t, "an online replica", func() bool {
			return strings.Contains(old.Do("INFO", "replication"), "state=online")
		})
		// Rejecting writes lets the replica catch up. FAILOVER would pause them, and could then close the
		// clients' connections.
		old.Do("CONFIG", "SET", "min-replicas-to-write", "2")
		old.InStep()
		next.Do("REPLICAOF", "NO", "ONE")
		replicate(old, next)
		address.Retarget(next.Addr)
	}
	return s
}

func startCluster(t testing.TB) *servers {
	c := redistest.NewCluster(t, 3, false, 5000)
	s := staticRedisServers(c.URL, c.Primaries...)
	movedTo := map[int]int{} // index of the primary, by slot
	s.moveSlot = func(pick int, name string) {
		slot, owner := c.Slot("{" + name + "}")
		from, moved := movedTo[slot]
		if !moved {
			from = slices.Index(c.Primaries, owner)
		}
		to := (from + 1 + pick%2) % 3
		c.Migrate(slot, c.Primaries[from], c.Primaries[to], func() { time.Sleep(5 * time.Millisecond) })
		movedTo[slot] = to
	}
	return s
}

// startReplicatedCluster starts three primaries with a replica each. Its clients use the replicas in different ways.
func startReplicatedCluster(t testing.TB) *servers {
	c := redistest.NewCluster(t, 3, true, 5000)
	for _, r := range c.Replicas {
		awaitReplica(t, r)
	}
	return &servers{url: c.URL, libraries: []string{byURL, goRedisReplicaReads, rueidisWait, goRedisWait},
		switchOver: func() {
			for _, r := range c.Replicas {
				// A failover is abandoned after 5 s, for example if a primary does not know the replica yet.
				var requested time.Time
				testkit.Eventually(t, "a promoted replica", func() bool {
					if time.Since(requested) > 6*time.Second {
						r.Command("CLUSTER", "FAILOVER")
						requested = time.Now()
					}
					return r.Is("master")
				})
			}
		}}
}
