// Package loss_test tests what the default options do when a server restarts or fails over without its latest writes.
package loss_test

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	redistest.Main(m)
}

type opener func(t *testing.T, s *redistest.Server) driver.Driver

var ways = map[string]opener{
	"Open": func(t *testing.T, s *redistest.Server) driver.Driver { return locktest.Open(t, s.URL, nil) },
	"go-redis": func(t *testing.T, s *redistest.Server) driver.Driver {
		return goredis.New(clientOf(t, s, redis.Options{}), nil)
	},
	"Redisson": func(t *testing.T, s *redistest.Server) driver.Driver {
		return locktest.Open(t, s.URL+"?layout=redisson", nil)
	},
	"plain": func(t *testing.T, s *redistest.Server) driver.Driver {
		d, err := plain.Open(t.Context(), s.URL, nil)
		must(t, "Open", err)
		return d
	},
}

func eachWay(t *testing.T, f func(t *testing.T, open opener)) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, open)
		})
	}
}

func clientOf(t *testing.T, s *redistest.Server, o redis.Options) *redis.Client {
	o.Addr = s.Addr
	c := redis.NewClient(&o)
	t.Cleanup(func() { c.Close() })
	return c
}

func locksOver(t *testing.T, d driver.Driver, ttl time.Duration) *pawl.Client {
	locks := pawl.New(d)
	t.Cleanup(func() { locks.Close() })
	return locks.With(pawl.Options{TTL: ttl})
}

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// hold acquires a mutex until the test ends, and retries after errors.
func hold(t *testing.T, locks *pawl.Client, name string) *pawl.Lease {
	t.Helper()
	lease := locktest.Lock(t, locks, name)
	t.Cleanup(func() { lease.Unlock() })
	return lease
}

// cycle acquires a free name and releases it.
func cycle(t *testing.T, locks *pawl.Client, name string) error {
	return locks.Mutex(name).TryDo(t.Context(), func(context.Context) error { return nil })
}

// withReplicas starts a primary and n replicas that are in step with it.
func withReplicas(t *testing.T, n int) (primary *redistest.Server, replicas []*redistest.Server) {
	primary = redistest.Start(t, "--repl-diskless-sync-delay", "0")
	for range n {
		replica := redistest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(primary.Port()))
		t.Cleanup(replica.Cont)
		replicas = append(replicas, replica)
	}
	inStep(t, primary, n)
	return primary, replicas
}

func inStep(t *testing.T, primary *redistest.Server, replicas int) {
	testkit.Eventually(t, "replicas that are online", func() bool {
		return strings.Count(primary.Do("INFO", "replication"), "state=online") == replicas
	})
	primary.Do("PUBLISH", "any", "write") // Writes are sent only once a replica has acknowledged its first copy.
	primary.InStep()
}

// waits returns how many WAITs a server has run.
func waits(s *redistest.Server) int {
	_, rest, _ := strings.Cut(s.Do("INFO", "commandstats"), "cmdstat_wait:calls=")
	calls, _, _ := strings.Cut(rest, ",")
	n, _ := strconv.Atoi(calls)
	return n
}
