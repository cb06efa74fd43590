package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestFailoverInACluster(t *testing.T) {
	t.Parallel()
	c := locktest.AdvisedCluster(t)
	open := func(i int) *redislock.Driver { return over(t, nodes(t, c), locktest.EveryOtherConfirmed(i)) }
	underWaiters(t, 5, open, func() {
		_, owner := c.Slot("orders")
		owner.InStep()
		owner.Kill()
	})
}

func TestSlotMigration(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	slot, from := c.Slot("orders")
	to := c.Primaries[0]
	if to == from {
		to = c.Primaries[1]
	}
	underWaiters(t, 10, func(int) *redislock.Driver { return over(t, nodes(t, c), nil) }, func() {
		c.Migrate(slot, from, to, func() { time.Sleep(100 * time.Millisecond) })
	})
	// A request during a move waits for its end.
	d := over(t, nodes(t, c), nil)
	locks := pawl.New(d)
	lease := locktest.Lock(t, locks, "orders")
	var unlock, grab error
	var wg sync.WaitGroup
	wg.Go(func() { c.Migrate(slot, to, from, func() { time.Sleep(300 * time.Millisecond) }) })
	time.Sleep(150 * time.Millisecond)
	wg.Go(func() { unlock = lease.Unlock() })
	wg.Go(func() {
		grab = pawl.New(over(t, nodes(t, c), nil)).Mutex("orders").Do(t.Context(), func(context.Context) error {
			return nil
		})
	})
	wg.Wait()
	if unlock != nil || grab != nil {
		t.Errorf("during a move: Unlock: %v; Lock: %v", unlock, grab)
	}
}

// A node that does not respond delays nobody whose names are at the others.
func TestSilentNodeDelaysNoOtherNode(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	locks := pawl.New(over(t, nodes(t, c), nil))
	names := map[*redistest.Server]string{}
	for i := 0; len(names) < 3; i++ {
		name := fmt.Sprint("orders", i)
		_, owner := c.Slot(name)
		names[owner] = name
	}
	for _, name := range names {
		locktest.Lock(t, locks, name).Unlock()
	}
	frozen := c.Primaries[1]
	frozen.Stop()
	defer frozen.Cont()
	ctx, cancel := context.WithCancel(t.Context())
	stuck := make(chan error, 1)
	go func() {
		_, err := locks.Mutex(names[frozen]).Lock(ctx)
		stuck <- err
	}()
	time.Sleep(50 * time.Millisecond)
	began := time.Now()
	for owner, name := range names {
		for range 20 {
			if owner == frozen {
				break
			}
			if err := locks.Mutex(name).Do(t.Context(), func(context.Context) error { return nil }); err != nil {
				t.Fatalf("a name at a node that works: %v", err)
			}
		}
	}
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("names at nodes that work took %v", took)
	}
	began = time.Now()
	cancel()
	if err := <-stuck; !errors.Is(err, context.Canceled) || time.Since(began) > 5*time.Second {
		t.Errorf("Lock at the frozen node: %v, %v after its context had ended", err, time.Since(began))
	}
}

// clusterWays returns drivers over both libraries, with reads from replicas and with Options.Replicas.
func clusterWays(t *testing.T, c *redistest.Cluster) map[string]*redislock.Driver {
	all := map[string]*redislock.Driver{}
	for replicas := range 2 {
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{c.Primaries[0].Addr}, ReadOnly: true})
		t.Cleanup(func() { client.Close() })
		o := &redislock.Options{Replicas: replicas}
		all[fmt.Sprint("go-redis ", replicas)] = over(t, client, o)
		all[fmt.Sprint("Open ", replicas)] = openURL(t, c.URL, o)
	}
	return all
}

// Holds are renewed while their slot migrates, and after a planned failover.
func TestHoldsSurviveMigrationAndPlannedFailover(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 2, true, 60_000)
	all, holds := clusterWays(t, c), map[string]driver.Hold{}
	slot, from := c.Slot("orders")
	to, promoted := c.Primaries[0], c.Replicas[0]
	if to == from {
		to, promoted = c.Primaries[1], c.Replicas[1]
	}
	for name, d := range all {
		for _, f := range d.Examine(t.Context(), time.Minute) {
			if f.Level == driver.Failure {
				t.Errorf("%s: a healthy cluster fails the check of %s: %s", name, f.Check, f.Why)
			}
		}
		testkit.Eventually(t, "replicas that confirm", func() bool { return try(d, t.Context(), "orders}"+name) == nil })
		holds[name] = acquire(t, d, "orders}:"+name).Hold // in the slot of "orders"
	}
	renew := func() {
		for name, d := range all {
			testkit.Eventually(t, name+": a renewal", func() bool {
				err := d.Renew(t.Context(), []driver.Hold{holds[name]})[0]
				if errors.Is(err, driver.ErrNotHeld) {
					t.Fatalf("VIOLATION: %s: the hold was lost", name)
				}
				return err == nil
			})
		}
	}
	c.Migrate(slot, from, to, renew)
	renew()
	to.InStep()
	var requested time.Time
	testkit.Eventually(t, "the failover", func() bool {
		if !promoted.Is("master") && time.Since(requested) > 6*time.Second { // Redis abandons an attempt after 5 s
			promoted.Command("CLUSTER", "FAILOVER")
			requested = time.Now()
		}
		return promoted.Is("master") && to.Is("slave")
	})
	promoted.InStep()
	began := time.Now()
	renew()
	t.Logf("all had renewed %v after the failover", time.Since(began))
}

func TestForgottenConnectionsInACluster(t *testing.T) {
	t.Parallel()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	c := redistest.NewCluster(t, 1, false, 60_000)
	firewall, err := testkit.NewProxyAt(addr, c.Primaries[0].Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer firewall.Close()
	c.Primaries[0].Do("CONFIG", "SET", "cluster-announce-ip", "127.0.0.1")
	c.Primaries[0].Do("CONFIG", "SET", "cluster-announce-port", addr[strings.LastIndex(addr, ":")+1:])
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}})
	defer client.Close()
	for _, d := range []driver.Driver{openURL(t, "redis+cluster://"+addr, nil), goredis.New(client, nil)} {
		locks := locksOver(t, d)
		fillPool(t, locks, firewall)
		firewall.Forget()
		if err := locks.Mutex("one call").Do(t.Context(), nothing); err != nil {
			t.Error(err)
		}
		firstCalls(t, locks)
	}
}

// A primary needs no replicas until it has slots. go-redis lists such a node, and rueidis does not.
func TestPrimaryWithoutSlotsPassesExamine(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 1, true, 60_000)
	added := locktest.AddPrimary(t, c, "--min-replicas-to-write", "1")
	failures := func() string {
		all := over(t, nodes(t, c), &redislock.Options{Replicas: 1}).Examine(t.Context(), 30*time.Second)
		return fmt.Sprint(slices.DeleteFunc(all, func(f driver.Finding) bool { return f.Level != driver.Failure }))
	}
	if got := failures(); got != "[]" {
		t.Errorf("the cluster grants every lock, but Examine finds %s", got)
	}
	added.Do("CONFIG", "SET", "min-replicas-to-write", "0")
	c.Migrate(0, c.Primaries[0], added, nil)
	testkit.Eventually(t, "a failure once it has a slot", func() bool {
		return strings.Contains(failures(), "0 of the 1 replicas")
	})
}
