package eviction_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

func TestCacheThatTurnsOver(t *testing.T) {
	for _, policy := range []string{"volatile-lru", "volatile-lfu", "volatile-ttl", "volatile-random"} {
		t.Run(policy, func(t *testing.T) { survivesTurnovers(t, oneServer(t, policy)) })
	}
	for name, start := range map[string]func(*testing.T, string) deployment{
		"Sentinel": behindSentinel, "cluster": inACluster, "Redlock": inAQuorum,
	} {
		t.Run(name, func(t *testing.T) { survivesTurnovers(t, start(t, "volatile-random")) })
	}
}

// survivesTurnovers stores results, ticks, a pause and holds through one client, and looks for them through the other.
func survivesTurnovers(t *testing.T, d deployment) {
	const results, jobs, locks, turnovers = 1000, 20, 100, 3
	clients := []client{locksOver(t, d.open(t)), locksOver(t, d.goRedis(t))}
	tick, runs := time.Now().Truncate(time.Second), 0
	runTick := func(c client, job string) error {
		return c.ScheduleOn(job, dailyFrom(tick)).RunTick(t.Context(), tick, 0, func(context.Context) error {
			runs++
			return nil
		})
	}

	for i := range results {
		wantOnce(t, clients[i%2], fmt.Sprint("payment:", i), i, i)
	}
	for i := range jobs {
		must(t, "a tick", runTick(clients[i%2], fmt.Sprint("invoices:", i)))
	}
	must(t, "PauseJob", clients[0].PauseJob(t.Context(), "invoices:0", "ann", "an audit"))
	var leases []*pawl.Lease
	for i := range locks {
		leases = append(leases, acquire(t, clients[i%2].Mutex(fmt.Sprint("stock:", i))))
	}

	for range turnovers {
		for i, s := range d.primaries {
			locktest.TurnOver(s, d.tags[i])
			locktest.TurnOver(s, d.tags[i])
		}
		for i := range results {
			wantOnce(t, clients[(i+1)%2], fmt.Sprint("payment:", i), -1, i)
		}
		for i := range jobs {
			err := runTick(clients[(i+1)%2], fmt.Sprint("invoices:", i))
			if _, refused := errors.AsType[*pawl.TickError](err); !refused || runs != jobs {
				t.Fatalf("%sa finished tick: %v, after %d runs of %d jobs", testkit.ViolationIf(runs > jobs), err, runs, jobs)
			}
		}
		if job, err := clients[1].Job(t.Context(), "invoices:0"); err != nil || job.Pause == nil {
			t.Fatalf("%sthe pause is gone: %+v, %v", testkit.ViolationIf(err == nil), job, err)
		}
		for i := range locks {
			wantHeld(t, "a held lock", clients[(i+1)%2].Mutex(fmt.Sprint("stock:", i)))
		}
	}

	for _, s := range d.primaries {
		if evictedKeys(s) == 0 {
			t.Error("a server has evicted nothing")
		}
	}
	for i, lease := range leases {
		must(t, "Renew", clients[i%2].renew(t, "mutex", lease))
		must(t, "Unlock", lease.Unlock())
	}
}

// dailyFrom is a plan that has a tick at its time, so that no other becomes due during a test.
type dailyFrom time.Time

func (first dailyFrom) Next(after time.Time) time.Time {
	const day = 24 * time.Hour
	days := math.Floor(float64(after.Sub(time.Time(first))) / float64(day))
	return time.Time(first).Add(time.Duration(days+1) * day)
}
