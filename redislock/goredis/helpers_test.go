package goredis_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// address is of a Redis server.
var address string

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "6") // the tests wait more than they work
	var t testkit.Standalone
	defer t.Close()
	err := t.Try(func() { address = redistest.Start(&t).Addr })
	if err != nil {
		panic(err)
	}
	m.Run()
}

const ttl = time.Minute // longer than a failover on a busy machine

// single is a client of one server. A pool for each driver, as each process has one.
func single(t testing.TB, s *redistest.Server, opts redis.Options) *redis.Client {
	opts.Addr = s.Addr
	c := redis.NewClient(&opts)
	t.Cleanup(func() { c.Close() })
	return c
}

func over(t testing.TB, c redis.UniversalClient, opts *redislock.Options) *redislock.Driver {
	d := goredis.New(c, opts)
	t.Cleanup(func() { d.Close() })
	return d
}

func sentinels(t testing.TB, s *redistest.Sentinel) *redis.Client {
	var addrs []string
	for _, x := range s.Sentinels {
		addrs = append(addrs, x.Addr)
	}
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addrs})
	t.Cleanup(func() { c.Close() })
	return c
}

func nodes(t testing.TB, c *redistest.Cluster) *redis.ClusterClient {
	var addrs []string
	for _, x := range c.Primaries {
		addrs = append(addrs, x.Addr)
	}
	x := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs})
	t.Cleanup(func() { x.Close() })
	// As a client that is in use knows the cluster; on a busy machine that takes longer than a short TTL.
	if err := x.ForEachMaster(t.Context(), func(ctx context.Context, c *redis.Client) error {
		return c.Ping(ctx).Err()
	}); err != nil {
		t.Fatal(err)
	}
	return x
}

func request(name string) driver.Request {
	return driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: name,
		ID: "11111111-2222-4333-8444-555555555555:1", Permits: 1, TTL: 10 * time.Second},
		Notify: func(driver.Signal) {}}
}

func try(d driver.Driver, ctx context.Context, name string) error {
	p, err := d.Enter(ctx, request(name))
	if err == nil {
		_, err = p.Try(ctx, 1)
	}
	return err
}

// connected has d dial and probe its server, as Open does. When a hundred drivers do that at once on a busy machine, it
// takes longer than the short TTLs of the suites.
func connected[D driver.Inspector](t testing.TB, d D) D {
	t.Helper()
	testkit.Eventually(t, "a first response", func() bool {
		_, err := d.Inspect(context.Background(), "first request")
		return err == nil
	})
	return d
}

// returns fails the test if f blocks for as long as something that never ends.
func returns(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(testkit.Timeout / 2):
		t.Errorf("%s has not returned", what)
	}
}

type opener = func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver

// eachWay runs f in parallel for Open, rueidis and go-redis.
func eachWay(t *testing.T, f func(t *testing.T, open opener)) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver {
				d := open(t, addr, o)
				t.Cleanup(func() { d.Close() })
				return d
			})
		})
	}
}

func openURL(t *testing.T, url string, o *redislock.Options) *redislock.Driver {
	t.Helper()
	d, err := redislock.Open(t.Context(), url, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func replicaOf(t *testing.T, primary *redistest.Server) *redistest.Server {
	primary.Do("CONFIG", "SET", "repl-diskless-sync-delay", "0")
	replica := redistest.Start(t, "--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()), "--repl-diskless-sync-delay", "0")
	primary.InStep()
	return replica
}

// renewsAll acquires n names concurrently, renews them together, and releases them.
func renewsAll(t *testing.T, d *redislock.Driver, n int) {
	t.Helper()
	holds := make([]driver.Hold, n)
	task.Each(holds, n, func(i int, _ driver.Hold) { holds[i] = acquire(t, d, fmt.Sprint("many:", i)).Hold })
	for i, err := range d.Renew(t.Context(), holds) {
		if err = errors.Join(err, d.Release(t.Context(), holds[i], driver.End{})); err != nil {
			t.Fatalf("%s: %v", holds[i].Name, err)
		}
	}
}

var ids atomic.Int64

func acquire(t testing.TB, d *redislock.Driver, name string) driver.Request {
	t.Helper()
	r := request(name)
	r.ID, r.TTL = fmt.Sprintf("11111111-2222-4333-8444-555555555555:%d", 1000+ids.Add(1)), 5*time.Minute
	p, err := d.Enter(t.Context(), r)
	if err == nil {
		var g driver.Grant
		g, err = p.Try(t.Context(), 1)
		r.Token = g.Token
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// statistic returns a counter of INFO stats.
func statistic(s *redistest.Server, name string) (n int) {
	_, rest, _ := strings.Cut(s.Do("INFO", "stats"), name+":")
	fmt.Sscan(rest, &n)
	return n
}
