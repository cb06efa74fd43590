package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests hold leases with the default TTL while a server of the advised set-up fails.

// bothWays returns the drivers of ways with the default options, and again with the advised ones.
func bothWays(ways func(*redislock.Options) drivers) drivers {
	all := ways(&redislock.Options{})
	for name, d := range ways(locktest.Confirmed()) {
		all[name+" with Replicas"] = d
	}
	return all
}

// keepsLeases lets each driver hold leases during an event. It must renew them afterwards, without any other call. They
// are acquired over nine seconds, so that the event finds them at different times of their renewal period.
func keepsLeases(t *testing.T, all drivers, primary *redistest.Server, event func()) {
	clients, leases := map[string]*pawl.Client{}, map[string][]*pawl.Lease{}
	for name, d := range all {
		clients[name] = locksOver(t, d)
		useConcurrently(t, clients[name], name)
	}
	for i := range 4 {
		if i > 0 {
			time.Sleep(3 * time.Second)
		}
		for name, locks := range clients {
			leases[name] = append(leases[name], locktest.Lock(t, locks, fmt.Sprint(name, " ", i)))
		}
	}
	primary.InStep()
	event()

	var drivers sync.WaitGroup
	for name, held := range leases {
		drivers.Go(func() {
			var renewals sync.WaitGroup
			for _, lease := range held {
				renewals.Go(func() { awaitRenewal(lease) })
			}
			renewals.Wait()
			var errs []error
			for _, lease := range held {
				errs = append(errs, lease.Unlock())
			}
			if err := errors.Join(errs...); err != nil {
				t.Errorf("%s: Unlock: %v", name, err)
			}
			returns(t, name+": Close", func() { all[name].Close() })
		})
	}
	drivers.Wait()
}

// awaitRenewal returns when the lease was renewed, or has ended.
func awaitRenewal(lease *pawl.Lease) {
	for before := lease.Deadline(); lease.Err() == nil && lease.Deadline().Sub(before) < time.Second; {
		time.Sleep(100 * time.Millisecond)
	}
}

// pauseForGood pauses servers, as when a host dies without closing its connections.
func pauseForGood(t *testing.T, servers ...*redistest.Server) {
	for _, s := range servers {
		s.Stop()
		t.Cleanup(s.Kill)
	}
}

func TestFailureBehindSentinelsCostsNoLease(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(t *testing.T, primary *redistest.Server, replicas []*redistest.Server){
		"primary killed": func(_ *testing.T, primary *redistest.Server, _ []*redistest.Server) { primary.Kill() },
		"primary paused": func(t *testing.T, primary *redistest.Server, _ []*redistest.Server) { pauseForGood(t, primary) },
		"one replica paused": func(t *testing.T, _ *redistest.Server, replicas []*redistest.Server) {
			pauseForGood(t, replicas[0])
		},
		"both replicas paused for 10 s": func(_ *testing.T, _ *redistest.Server, replicas []*redistest.Server) {
			for _, r := range replicas {
				r.Stop()
				defer r.Cont()
			}
			time.Sleep(10 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := locktest.AdvisedSentinel(t)
			all := bothWays(func(o *redislock.Options) drivers { return sentinelWays(t, s, o) })
			keepsLeases(t, all, s.Servers[0], func() { event(t, s.Servers[0], s.Servers[1:]) })
		})
	}
}

// advisedGoRedis returns a client with the options that docs/operations/redis.md advises for Sentinels. dial may be nil.
func advisedGoRedis(t *testing.T, sentinel string, dial func(context.Context, string, string) (net.Conn, error)) *redis.Client {
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: []string{sentinel}, Dialer: dial,
		MaxRetries: -1, ReadTimeout: redisadvice.SentinelReadTimeout})
	t.Cleanup(func() { c.Close() })
	return c
}

// Neither library leaves a silent Sentinel by default, so these clients have the options of docs/operations/redis.md.
func TestSilentHostOfPrimaryAndSentinelCostsNoLease(t *testing.T) {
	t.Parallel()
	s := locktest.AdvisedSentinel(t)
	first := s.Sentinels[0].Addr // The clients learn of the others from it.
	all := bothWays(func(o *redislock.Options) drivers {
		return drivers{
			"Open": openURL(t, "redis+sentinel://"+first+"/mymaster", o),
			"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: []string{first},
				Sentinel: rueidis.SentinelOption{MasterSet: "mymaster",
					Dialer: net.Dialer{Timeout: 2 * time.Second, KeepAlive: time.Second}}}, o),
		}
	})
	all["go-redis"] = over(t, advisedGoRedis(t, first, nil), nil) // For Replicas, the page advises Open.
	keepsLeases(t, all, s.Servers[0], func() { pauseForGood(t, s.Servers[0], s.Sentinels[0]) })
}

// It waits for that Sentinel twice, and a third time while it reads all of them.
func TestGoRedisLeavesASilentSentinelWithinOneDial(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	c := advisedGoRedis(t, s.Sentinels[0].Addr, nil)
	if err := c.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}

	pauseForGood(t, s.Sentinels[0])
	ctx, cancel := context.WithTimeout(t.Context(), c.Options().DialTimeout)
	defer cancel()
	conn, err := c.Options().Dialer(ctx, "tcp", "")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

// A dial that fails costs the leases of only some clients, so there are many.
func TestSilentHostCostsNoLeaseOfGoRedisAtHighLatency(t *testing.T) {
	t.Parallel()
	s := locktest.AdvisedSentinel(t)
	proxies := map[string]string{}
	for _, server := range slices.Concat(s.Servers, s.Sentinels) {
		network := testkit.StartProxy(t, server.Addr)
		network.Delay(50 * time.Millisecond)
		proxies[server.Addr] = network.Addr
	}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, proxies[addr])
	}

	all := drivers{}
	for i := range 16 {
		all[fmt.Sprintf("client %d:", i)] = over(t, advisedGoRedis(t, s.Sentinels[0].Addr, dial), nil)
	}
	keepsLeases(t, all, s.Servers[0], func() { pauseForGood(t, s.Servers[0], s.Sentinels[0]) })
}

func TestFailureInAClusterCostsNoLease(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*testing.T, *redistest.Server){
		"primary killed": func(_ *testing.T, primary *redistest.Server) { primary.Kill() },
		"primary paused": func(t *testing.T, primary *redistest.Server) { pauseForGood(t, primary) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := locktest.AdvisedCluster(t)
			_, owner := c.Slot("orders")
			all := bothWays(func(o *redislock.Options) drivers {
				o.Prefix = "{orders}:"
				return drivers{"Open": openURL(t, c.URL, o), "go-redis": over(t, nodes(t, c), o),
					"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(c.Primaries)}, o)}
			})
			keepsLeases(t, all, owner, func() { event(t, owner) })
		})
	}
}
