package goredis_test

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests pause servers for good, as when a host dies without closing its connections.

type drivers = map[string]*redislock.Driver

func addrsOf(servers []*redistest.Server) (addrs []string) {
	for _, s := range servers {
		addrs = append(addrs, s.Addr)
	}
	return addrs
}

func overRueidis(t *testing.T, o rueidis.ClientOption, opts *redislock.Options) *redislock.Driver {
	t.Helper()
	c, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	d := redislock.New(c, opts)
	t.Cleanup(func() { d.Close() })
	return d
}

// sentinelWays returns a driver over each library, with its default options.
func sentinelWays(t *testing.T, s *redistest.Sentinel) drivers {
	return drivers{"Open": openURL(t, s.URL, nil), "go-redis": over(t, sentinels(t, s), nil),
		"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(s.Sentinels),
			Sentinel: rueidis.SentinelOption{MasterSet: "mymaster"}}, nil)}
}

// patientSentinel starts Sentinels that fail over after 5 s. By then each client has a request at the silent primary.
func patientSentinel(t *testing.T) *redistest.Sentinel {
	s := redistest.NewSentinel(t)
	for _, x := range s.Sentinels {
		x.Do("SENTINEL", "SET", "mymaster", "down-after-milliseconds", "5000")
	}
	s.Whole()
	return s
}

// useConcurrently makes rueidis pipeline its commands, and go-redis fill its pool.
func useConcurrently(t *testing.T, locks *pawl.Client, prefix string) {
	task.Each(make([]struct{}, 16), 16, func(i int, _ struct{}) {
		if err := locks.RWMutex(fmt.Sprint(prefix, i)).Do(t.Context(), nothing); err != nil {
			t.Error(err)
		}
	})
}

// keepsLeases pauses a primary and the other servers on its host. Each driver must renew a lease of the default TTL at
// the new primary, without any other call.
func keepsLeases(t *testing.T, all drivers, primary *redistest.Server, others ...*redistest.Server) {
	leases := map[string]*pawl.Lease{}
	for name, d := range all {
		locks := locksOver(t, d)
		useConcurrently(t, locks, name)
		leases[name] = locktest.Lock(t, locks, name)
	}
	primary.InStep()
	for _, s := range append(others, primary) {
		s.Stop()
		defer s.Kill()
	}
	paused := time.Now()
	var wg sync.WaitGroup
	for name, lease := range leases {
		wg.Go(func() {
			for before := lease.Deadline(); lease.Err() == nil && lease.Deadline().Sub(before) < time.Second; {
				time.Sleep(100 * time.Millisecond)
			}
			t.Logf("%s: waited %v for a renewal", name, time.Since(paused).Round(time.Second))
			if err := lease.Unlock(); err != nil {
				t.Errorf("%s: Unlock: %v", name, err)
			}
			returns(t, name+": Close", func() { all[name].Close() })
		})
	}
	wg.Wait()
}

func TestSilentPrimaryCostsNoLease(t *testing.T) {
	t.Parallel()
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := patientSentinel(t)
		keepsLeases(t, sentinelWays(t, s), s.Primary())
	})
	// Neither library leaves a silent Sentinel by default, so these clients have the options of docs/redis.md.
	t.Run("with the clients' Sentinel", func(t *testing.T) {
		t.Parallel()
		s := patientSentinel(t)
		first := addrsOf(s.Sentinels[:1]) // The clients learn of the others from it.
		advised := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: slices.Clone(first),
			MaxRetries: -1, ReadTimeout: 2 * time.Second})
		t.Cleanup(func() { advised.Close() })
		keepsLeases(t, drivers{
			"Open":     openURL(t, "redis+sentinel://"+first[0]+"/mymaster", nil),
			"go-redis": over(t, advised, nil),
			"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: first,
				Sentinel: rueidis.SentinelOption{MasterSet: "mymaster",
					Dialer: net.Dialer{Timeout: 2 * time.Second, KeepAlive: time.Second}}}, nil),
		}, s.Primary(), s.Sentinels[0])
	})
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		c := redistest.NewCluster(t, 3, true, 5000)
		_, owner := c.Slot("orders")
		o := &redislock.Options{Prefix: "{orders}:"}
		keepsLeases(t, drivers{"Open": openURL(t, c.URL, o), "go-redis": over(t, nodes(t, c), o),
			"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(c.Primaries)}, o)}, owner)
	})
}

// No successor serves, and each driver has a hold and a request at the silent primary.
func TestCloseReturnsWhileThePrimaryIsSilent(t *testing.T) {
	t.Parallel()
	s, c := locktest.SteadySentinel(t), redistest.NewCluster(t, 1, false, 60_000)
	all := sentinelWays(t, s)
	all["Open of a cluster"] = openURL(t, c.URL, nil)
	all["go-redis of a cluster"] = over(t, nodes(t, c), nil)
	all["rueidis of a cluster"] = overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(c.Primaries)}, nil)
	for name, d := range all {
		useConcurrently(t, locksOver(t, d), name)
		acquire(t, d, name)
	}
	for _, primary := range []*redistest.Server{s.Primary(), c.Primaries[0]} {
		primary.Stop()
		defer primary.Kill()
	}
	var wg sync.WaitGroup
	for name, d := range all {
		wg.Go(func() {
			if try(d, t.Context(), "orders") == nil {
				t.Errorf("VIOLATION: %s acquired a lock at a paused server", name)
			}
			began := time.Now()
			returns(t, name+": Close", func() { d.Close() })
			t.Logf("%s: Close took %v", name, time.Since(began).Round(100*time.Millisecond))
		})
	}
	wg.Wait()
}
