package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw := single(t, s, redis.Options{})
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return connected(t, over(t, single(t, s, redis.Options{}), nil)) },
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Delete: func(t testing.TB, name string) {
			keys, err := raw.Keys(t.Context(), "*"+name+"*").Result()
			if err == nil {
				err = raw.Del(t.Context(), keys...).Err()
			}
			if err != nil {
				t.Fatal(err)
			}
		},
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
	})
}

// The same with RESP2, a prefix, and a pool of one connection.
func TestConformanceWithAPoolOfOne(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return connected(t, over(t, single(t, s, redis.Options{Protocol: 2, PoolSize: 1}), &redislock.Options{Prefix: "app:"}))
		},
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
	})
}

func TestClient(t *testing.T) {
	t.Parallel()
	s := locktest.Durable(t)
	clienttest.Run(t, clienttest.Harness{
		Open:  func(t testing.TB) driver.Driver { return connected(t, over(t, single(t, s, redis.Options{}), nil)) },
		Kinds: testkit.AllKinds,

		OpenProxied: func(t testing.TB) (driver.Driver, clienttest.Proxy) {
			p := testkit.StartProxy(t, s.Addr)
			c := redis.NewClient(&redis.Options{Addr: p.Addr})
			t.Cleanup(func() { c.Close() })
			return connected(t, over(t, c, nil)), p
		},
		Freeze: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
		Kill: func(testing.TB) func() {
			s.Kill()
			return sync.OnceFunc(s.Restart)
		},
	})
}

func TestConformanceOverSentinels(t *testing.T) {
	t.Parallel()
	s := locktest.SteadySentinel(t)
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return connected(t, over(t, sentinels(t, s), nil)) },
		Kinds:       testkit.AllKinds,
		MinTTL:      locktest.SentinelTTL,
		WriterFirst: true,
	})
}

func TestConformanceOverACluster(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return redistest.Slottable(connected(t, over(t, nodes(t, c), nil))) },
		Kinds:       testkit.AllKinds,
		MinTTL:      time.Second,
		WriterFirst: true,
		Stall: func(testing.TB) func() {
			for _, s := range c.Primaries {
				s.Stop()
			}
			return func() {
				for _, s := range c.Primaries {
					s.Cont()
				}
			}
		},
	})
}

// What both libraries leave in Redis is the same, key by key, and each sees the other's holders and waiters.
func TestBothLibrariesStoreTheSameKeys(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	raw := single(t, s, redis.Options{})
	theirs, err := redislock.Open(t.Context(), s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	ours := over(t, single(t, s, redis.Options{}), nil)
	look := func(d driver.Driver, kind driver.Kind) []string {
		t.Helper()
		raw.FlushAll(t.Context())
		h := driver.Hold{Kind: kind, Name: "orders", ID: "11111111-2222-4333-8444-555555555555:1", Permits: 1,
			TTL: 30 * time.Second}
		r := driver.Request{Hold: h, Limit: 3, Wait: true, Value: []byte("v"), Notify: func(driver.Signal) {}}
		p, err := d.Enter(t.Context(), r)
		if err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		r.ID = "66666666-2222-4333-8444-555555555555:2"
		if kind == driver.Read {
			r.Kind = driver.Write
		}
		r.Permits, r.Limit = 1, 3
		if kind == driver.Permits {
			r.Permits = 3
		}
		if p, err = d.Enter(t.Context(), r); err == nil {
			_, err = p.Try(t.Context(), 1)
		}
		if !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%s%s: a rival: %v", testkit.ViolationIf(err == nil), kind, err)
		}
		var out []string
		keys, _ := raw.Keys(t.Context(), "*").Result()
		slices.Sort(keys)
		for _, k := range keys {
			what := raw.Type(t.Context(), k).Val()
			switch what {
			case "hash":
				what += fmt.Sprint(raw.HKeys(t.Context(), k).Val())
			case "zset":
				what += fmt.Sprint(len(raw.ZRange(t.Context(), k, 0, -1).Val()))
			}
			out = append(out, k+" "+what)
		}
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		p.Leave(t.Context())
		return out
	}
	for _, kind := range testkit.AllKinds {
		if a, b := look(theirs, kind), look(ours, kind); !slices.Equal(a, b) || len(a) == 0 {
			t.Errorf("%s: rueidis leaves\n%q\nand go-redis\n%q", kind, a, b)
		}
	}
	raw.FlushAll(t.Context())
	lease, err := pawl.New(ours).Mutex("orders").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pawl.New(theirs).Mutex("orders").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("%sover rueidis beside a holder over go-redis: %v", testkit.ViolationIf(err == nil), err)
	}
	got := make(chan error, 1)
	go func() {
		got <- pawl.New(theirs).Mutex("orders").Do(t.Context(), func(context.Context) error { return nil })
	}()
	testkit.Eventually(t, "a waiter", func() bool {
		r, err := ours.Inspect(t.Context(), "orders")
		return err == nil && r.Waiters == 1
	})
	lease.Unlock()
	if err := <-got; err != nil {
		t.Error(err)
	}
}

func TestPlainConformance(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			p := goredis.NewPlain(single(t, s, redis.Options{}), &plain.Options{Fenced: true})
			t.Cleanup(func() { p.Close() })
			return connected(t, p)
		},
		Kinds:  []driver.Kind{driver.Exclusive},
		MinTTL: time.Second,
		Stall: func(testing.TB) func() {
			s.Stop()
			return s.Cont
		},
		Delete: func(t testing.TB, name string) { s.Do("DEL", name) },
	})
}
