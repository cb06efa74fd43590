package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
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

// sentinelWays returns a driver over each library, with that library's default options.
func sentinelWays(t *testing.T, s *redistest.Sentinel, o *redislock.Options) drivers {
	return drivers{"Open": openURL(t, s.URL, o), "go-redis": over(t, sentinels(t, s), o),
		"rueidis": overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(s.Sentinels),
			Sentinel: rueidis.SentinelOption{MasterSet: "mymaster"}}, o)}
}

// useConcurrently makes rueidis pipeline its commands, and go-redis fill its pool.
func useConcurrently(t *testing.T, locks *pawl.Client, prefix string) {
	task.Each(make([]struct{}, 16), 16, func(i int, _ struct{}) {
		if err := locks.RWMutex(fmt.Sprint(prefix, i)).Do(t.Context(), nothing); err != nil {
			t.Error(err)
		}
	})
}

// No successor serves, and each driver has a hold and a request at the silent primary.
func TestCloseReturnsWhileThePrimaryIsSilent(t *testing.T) {
	t.Parallel()
	s, c := locktest.SteadySentinel(t), redistest.NewCluster(t, 1, false, 60_000)
	all := sentinelWays(t, s, nil)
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

// These calls go to every primary. To name those of a cluster, go-redis loads the slot table, and ignores the context.
func TestListingsEndWithTheirContextWhileThePrimaryIsSilent(t *testing.T) {
	t.Parallel()
	s, c := locktest.SteadySentinel(t), redistest.NewCluster(t, 1, false, 60_000)
	all := sentinelWays(t, s, nil)
	all["Open of a cluster"] = openURL(t, c.URL, nil)
	all["rueidis of a cluster"] = overRueidis(t, rueidis.ClientOption{InitAddress: addrsOf(c.Primaries)}, nil)
	patient := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrsOf(c.Primaries), ReadTimeout: time.Hour})
	t.Cleanup(func() { patient.Close() })
	all["go-redis of a cluster"] = over(t, patient, nil)
	for name, d := range all {
		acquire(t, d, name)
	}

	for _, primary := range []*redistest.Server{s.Primary(), c.Primaries[0]} {
		primary.Stop()
		defer primary.Kill()
	}

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	var wg sync.WaitGroup
	for name, d := range all {
		wg.Go(func() { mustEndWithTheDeadline(t, name+": List", d.List(ctx, "")) })
		wg.Go(func() { mustEndWithTheDeadline(t, name+": ListResults", d.ListResults(ctx, "")) })
		wg.Go(func() { returns(t, name+": Examine", func() { d.Examine(ctx, ttl) }) })
	}
	wg.Wait()
}

func mustEndWithTheDeadline[T any](t *testing.T, what string, entries iter.Seq2[T, error]) {
	last := make(chan error, 1)
	returns(t, what, func() {
		var err error
		for _, err = range entries {
		}
		last <- err
	})
	if len(last) == 0 {
		return
	}

	if err := <-last; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%s ended with %v, want the error of its context", what, err)
	}
}
