package goredis_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/internal/tests/pooltest"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// occupy takes a connection from the pool of c until the returned function is called.
func occupy(t *testing.T, c *redis.Client) (release func() error) {
	conn := c.Conn()
	if err := conn.Ping(t.Context()).Err(); err != nil {
		t.Error(err)
	}
	return conn.Close
}

// With ContextTimeoutEnabled, the driver calls go-redis in the caller's goroutine.
func withAndWithoutTimeouts(t *testing.T, test func(*testing.T, *redistest.Server, *redis.Client)) {
	t.Parallel()
	for _, enabled := range []bool{false, true} {
		t.Run(fmt.Sprint("ContextTimeoutEnabled=", enabled), func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			test(t, s, single(t, s, redis.Options{PoolSize: 1, ContextTimeoutEnabled: enabled}))
		})
	}
}

func TestFullPoolIsNamedInEveryCall(t *testing.T) {
	withAndWithoutTimeouts(t, func(t *testing.T, _ *redistest.Server, c *redis.Client) {
		fill := func(while func()) {
			defer occupy(t, c)()
			while()
		}
		pooltest.Full(t, goredis.New(c, nil), fill)
		pooltest.Full(t, goredis.NewPlain(c, nil), fill)
	})
}

func TestFullPoolsOfAClusterAreNamed(t *testing.T) {
	t.Parallel()
	cluster := redistest.NewCluster(t, 3, false, 15000)
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{cluster.Primaries[0].Addr}, PoolSize: 1})
	defer c.Close()
	pooltest.Full(t, goredis.New(c, nil), func(while func()) {
		releases := make(chan func() error, 16)
		c.ForEachMaster(t.Context(), func(_ context.Context, node *redis.Client) error {
			releases <- occupy(t, node)
			return nil
		})
		close(releases)
		while()
		for release := range releases {
			release()
		}
	})
}

func TestSilentServerIsNotBlamedOnThePool(t *testing.T) {
	withAndWithoutTimeouts(t, func(t *testing.T, s *redistest.Server, c *redis.Client) {
		pooltest.Silent(t, goredis.New(c, nil), func() func() {
			s.Stop()
			return s.Cont
		})
	})
}
