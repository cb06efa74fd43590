package goredis_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Whether a library lists a dead primary depends on its version, and on that of Redis.

// afterADeath waits until the live nodes agree that a primary has failed and that the cluster works. It returns a new
// driver for each library.
func afterADeath(t *testing.T, live []*redistest.Server, replicas int) map[string]*redislock.Driver {
	for _, s := range live {
		testkit.Eventually(t, "a working cluster with a failed node", func() bool {
			nodes := s.Do("CLUSTER", "NODES")
			return strings.Contains(nodes, "master,fail ") && strings.Count(nodes, "slave") == replicas &&
				strings.Contains(s.Do("CLUSTER", "INFO"), "cluster_state:ok")
		})
	}
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{live[0].Addr}})
	t.Cleanup(func() { client.Close() })
	return map[string]*redislock.Driver{
		"rueidis":  openURL(t, "redis+cluster://"+live[0].Addr, nil),
		"go-redis": over(t, client, nil),
	}
}

func failures(t *testing.T, d *redislock.Driver) []driver.Finding {
	return slices.DeleteFunc(d.Examine(t.Context(), time.Minute), func(f driver.Finding) bool { return f.Level != driver.Failure })
}

// A failover leaves a dead primary without slots, until somebody restarts or removes it.
func TestDeadPrimaryWithoutSlotsIsIgnored(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, true, 2000)
	c.Primaries[0].InStep()
	c.Primaries[0].Kill()
	testkit.Eventually(t, "a promotion", func() bool { return c.Replicas[0].Is("master") })
	for library, d := range afterADeath(t, slices.Concat(c.Primaries[1:], c.Replicas), 2) {
		t.Run(library, func(t *testing.T) {
			const held = 12
			for i := range held {
				acquire(t, d, fmt.Sprint(library, i))
			}
			listed := 0
			for _, err := range d.List(t.Context(), library) {
				if err != nil {
					t.Fatal(err)
				}
				listed++
			}
			if listed != held {
				t.Errorf("listed %d of %d locks", listed, held)
			}
			if found := failures(t, d); len(found) > 0 {
				t.Errorf("Examine found %v", found)
			}
		})
	}
}

func TestDeadPrimaryWithSlotsIsReported(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 2000)
	for _, s := range c.Primaries {
		s.Do("CONFIG", "SET", "cluster-require-full-coverage", "no")
	}
	const deadName, liveName = "a", "b" // in the slots 15495 and 3300
	_, dead := c.Slot(deadName)
	dead.Kill()
	live := slices.DeleteFunc(slices.Clone(c.Primaries), func(s *redistest.Server) bool { return s == dead })
	for library, d := range afterADeath(t, live, 0) {
		t.Run(library, func(t *testing.T) {
			if _, err := d.Inspect(t.Context(), liveName); err != nil { // The driver sends no script before its first probe.
				t.Fatal(err)
			}
			if err := try(d, t.Context(), deadName); !errors.Is(err, driver.ErrNotDone) {
				t.Errorf("an acquisition at the dead primary: %v, want ErrNotDone", err)
			}
			var last error
			for _, last = range d.List(t.Context(), "") {
			}
			if last == nil {
				t.Error("a third of the slots cannot be read, and List reports no error")
			}
			if len(failures(t, d)) == 0 {
				t.Error("a third of the names cannot be locked, and Examine finds no failure")
			}
		})
	}
}
