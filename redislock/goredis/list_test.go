package goredis_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Idempotency keys leave a result for each request. List shows none of them, so it must skip them cheaply.
func TestListSkipsResultsCheaply(t *testing.T) {
	t.Parallel()
	s, c := redistest.Start(t), redistest.NewCluster(t, 3, false, 60_000)
	one := []*redistest.Server{s}
	for name, way := range map[string]struct {
		d       *redislock.Driver
		servers []*redistest.Server
	}{
		"Open":                  {openURL(t, s.URL, nil), one},
		"go-redis":              {over(t, single(t, s, redis.Options{}), nil), one},
		"Redisson's layout":     {openURL(t, s.URL+"?layout=redisson", nil), one},
		"Open of a cluster":     {openURL(t, c.URL, nil), c.Primaries},
		"go-redis of a cluster": {over(t, nodes(t, c), nil), c.Primaries},
	} {
		t.Run(name, func(t *testing.T) {
			for _, s := range way.servers {
				s.Do("FLUSHALL")
			}
			const results = 1200 // more than a page of a scan
			task.Each(make([]struct{}, results), 16, func(i int, _ struct{}) {
				if err := way.d.PutResult(t.Context(), fmt.Sprint("request:", i), nil, time.Hour); err != nil {
					t.Error(err)
				}
			})
			acquire(t, way.d, "stock")
			running := request("request:running")
			running.Kind, running.TTL = driver.Once, ttl
			place, err := way.d.Enter(t.Context(), running)
			if err == nil {
				_, err = place.Try(t.Context(), 1)
			}
			if err != nil {
				t.Fatal(err)
			}

			commands := func() (n int) {
				for _, s := range way.servers {
					n += statistic(s, "total_commands_processed")
				}
				return n
			}
			before := commands()
			var names []string
			for r, err := range way.d.List(t.Context(), "") {
				if err != nil {
					t.Fatal(err)
				}
				names = append(names, r.Name)
			}
			if want := []string{running.Name, "stock"}; !slices.Equal(names, want) {
				t.Errorf("listed %q, want %q", names, want)
			}
			if n := commands() - before; n > 2*results {
				t.Errorf("Redis ran %d commands for %d results, want at most two for each", n, results)
			}
		})
	}
}
