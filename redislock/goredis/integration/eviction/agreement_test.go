package eviction_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests show that all processes use the same backups, whatever their clients are and whenever they have started.

func deleteResult(t *testing.T, locks client, key string) {
	t.Helper()
	info, err := locks.Inspect(t.Context(), key)
	if err != nil || info.Result == nil {
		t.Fatalf("Inspect: %+v, %v", info, err)
	}
	must(t, "DeleteResult", locks.DeleteResult(t.Context(), key, info.Result.ID, nil))
}

// byLatency returns a client of Sentinels whose type is that of a cluster client.
func byLatency(t *testing.T, s *redistest.Sentinel) client {
	c := redis.NewUniversalClient(&redis.UniversalOptions{Addrs: addresses(s.Sentinels), MasterName: "mymaster", RouteByLatency: true})
	return locksOver(t, over(t, c.(*redis.ClusterClient), nil))
}

func cacheBehindSentinels(t *testing.T) *redistest.Sentinel {
	s := locktest.SteadySentinel(t)
	locktest.MakeCache(s.Primary(), "volatile-lru").InStep()
	return s
}

func TestClusterClientOfOneServerUsesItsBackups(t *testing.T) {
	t.Parallel()
	s := cacheBehindSentinels(t)
	service, command := byLatency(t, s), locksOver(t, locktest.Open(t, s.URL, nil))
	wantOnce(t, service, "refund", 1, 1)
	deleteResult(t, command, "refund")
	wantOnce(t, service, "refund", 2, 2)
	wantOutlastsEviction(t, service, command, s.Primary())
}

// Such a client of 2392d8fb has put them where a cluster has them. The commands write what it does.
func TestMisplacedBackupsAreFound(t *testing.T) {
	t.Parallel()
	const index, lock = "pawl:backups:{1835}", "pawl:{orders}"
	misplace := func(s *redistest.Server) {
		deadline := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
		s.Do("ZADD", index, deadline, lock)
		s.Do("HSET", index+":"+lock, "done", deadline+" 4:kind4:once4:done1:7")
	}

	t.Run("by the first new client", func(t *testing.T) {
		s := cacheBehindSentinels(t)
		misplace(s.Primary())
		locks := byLatency(t, s)
		wantOnce(t, locks, "any", 1, 1)
		testkit.Eventually(t, "a copy", func() bool { return number(s.Primary(), "EXISTS", "pawl:backups:"+lock) == 1 })
		wantOnce(t, locks, "orders", 8, 7)
		if number(s.Primary(), "EXISTS", index+":"+lock) != 1 {
			t.Error("VIOLATION: a process that is still running has lost its backup")
		}
	})
	t.Run("by migrate", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		misplace(s)
		d := locktest.Open(t, s.URL, nil)
		must(t, "Migrate", d.Migrate(t.Context(), false, func(migration.Item) {}))
		wantOnce(t, locksOver(t, d), "orders", 8, 7)
		if number(s, "EXISTS", index, index+":"+lock) != 0 {
			t.Error("the misplaced backup has stayed")
		}
	})
	t.Run("unless there is a later backup", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		s.Do("ZADD", "pawl:backups", "+inf", "") // Backups have begun long ago.
		d := locktest.Open(t, s.URL, nil)
		locks := locksOver(t, d)
		wantOnce(t, locks, "orders", 9, 9)
		locktest.EvictAll(t, s)
		misplace(s)
		must(t, "Migrate", d.Migrate(t.Context(), false, func(migration.Item) {}))
		wantOnce(t, locks, "orders", 8, 9)
	})
	t.Run("unless the name is in use again", func(t *testing.T) {
		s := redistest.Start(t)
		acquire(t, locksOver(t, locktest.Open(t, s.URL, nil)).Mutex("orders"))
		misplace(locktest.MakeCache(s, "volatile-lru"))
		must(t, "Migrate", locktest.Open(t, s.URL, nil).Migrate(t.Context(), false, func(migration.Item) {}))
		if found := s.Do("HGET", "pawl:backups:"+lock, "done"); strings.Contains(found, "once") {
			t.Errorf("a mutex has the backup %s", found)
		}
	})
}

func TestNewProcessOfAClusterFollowsBackupsAfterEvictionIsOff(t *testing.T) {
	t.Parallel()
	d := inACluster(t, "volatile-lru")
	earlier := locksOver(t, d.open(t))
	for _, tag := range d.tags {
		wantOnce(t, earlier, tag, 1, 1)
		wantOnce(t, earlier, tag+"}:deleted", 1, 1)
	}
	earlier.Close()
	locktest.EvictAll(t, d.primaries...)
	for _, s := range d.primaries {
		s.Do("CONFIG", "SET", "maxmemory-policy", "noeviction")
		s.Do("CONFIG", "RESETSTAT") // as a failover does
	}

	for _, tag := range d.tags { // Each process uses only one node.
		wantOnce(t, locksOver(t, d.goRedis(t)), tag, 2, 1)
		deleteResult(t, locksOver(t, d.open(t)), tag+"}:deleted")
		wantOnce(t, locksOver(t, d.open(t)), tag+"}:deleted", 2, 2)
	}
}

// The client uses only a node that evicts nothing, and that does not have the main index.
func TestRunningClientOfAClusterFollowsAnotherProcess(t *testing.T) {
	t.Parallel()
	d := inACluster(t, "noeviction")
	running := locksOver(t, d.open(t))
	wantOnce(t, running, d.tags[2], 1, 1)
	locktest.MakeCache(d.primaries[1], "volatile-lru")
	other := locksOver(t, d.open(t))
	wantOnce(t, other, d.tags[1], 1, 1)
	other.Close()

	time.Sleep(31 * time.Second) // The main index is read again after 30.
	wantOnce(t, running, d.tags[2], 2, 1)
	testkit.Eventually(t, "a backup of a hold", func() bool {
		lease, err := running.Mutex(d.tags[2] + "}:held").Lock(t.Context())
		must(t, "Lock", err)
		defer lease.Unlock()
		return strings.Contains(strings.Join(backups(d.primaries[2]), " "), ":held")
	})
}

func TestIdleClientNoticesEvictionThatIsOffAgain(t *testing.T) {
	t.Parallel()
	s := cache(t, "noeviction")
	idle := locksOver(t, locktest.Open(t, s.URL, nil))
	wantOnce(t, idle, "any", 1, 1)

	wantOnce(t, locksOver(t, locktest.Open(t, locktest.MakeCache(s, "volatile-lru").URL, nil)), "payment", 1, 1)
	locktest.EvictAll(t, s)
	locktest.MakeCache(s, "noeviction")
	time.Sleep(11 * time.Second) // A status lasts for ten.
	wantOnce(t, idle, "payment", 2, 1)
}

func TestLocksWorkWhileTheNodeOfTheMainIndexHangs(t *testing.T) {
	t.Parallel()
	d := inACluster(t, "volatile-lru")
	locks := locksOver(t, d.open(t))
	fresh := locksOver(t, over(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses(d.primaries[2:])}), nil))
	wantOnce(t, locks, d.tags[2], 1, 1)
	d.primaries[0].Stop()
	defer d.primaries[0].Cont()
	wantOnce(t, fresh, d.tags[2], 2, 1)
}

func TestStandaloneShardsOfAClusterClientHaveTheirOwnStatus(t *testing.T) {
	shards := []*redistest.Server{cache(t, "volatile-lru"), cache(t, "volatile-lru")}
	connect := func() client {
		return locksOver(t, over(t, redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 8191, Nodes: []redis.ClusterNode{{Addr: shards[0].Addr}}},
				{Start: 8192, End: 16383, Nodes: []redis.ClusterNode{{Addr: shards[1].Addr}}}}, nil
		}}), nil))
	}
	locks := connect()
	for i := range 60 { // One status for both would look like a restart.
		must(t, "TryDo", locks.Mutex(fmt.Sprint("order:", i)).TryDo(t.Context(), func(context.Context) error { return nil }))
	}
	wantOutlastsEviction(t, locks, connect(), shards...)
}

func commands(servers ...*redistest.Server) (n int) {
	for _, s := range servers {
		for line := range strings.Lines(s.Do("INFO", "commandstats")) {
			var calls int
			name, counts, _ := strings.Cut(line, ":calls=")
			fmt.Sscanf(counts, "%d", &calls)
			if !strings.Contains(name, "hello") && !strings.Contains(name, "client") && !strings.Contains(name, "info") { // of this test
				n += calls
			}
		}
	}
	return n
}

func TestIdleClientOfAClusterSendsLittle(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"Open", "go-redis"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			d := inACluster(t, "volatile-lru")
			d.primaries[0].Do("ZADD", "pawl:backups:{3560}", "+inf", "") // Backups have begun long ago.
			open := map[string]func(*testing.T) driver.Driver{"Open": d.open, "go-redis": d.goRedis}[way]
			wantOnce(t, locksOver(t, open(t)), "payment", 1, 1)
			time.Sleep(time.Second)

			const seconds = 30
			before := commands(d.primaries...)
			time.Sleep(seconds * time.Second)
			n := commands(d.primaries...) - before
			t.Logf("%.1f commands a second", float64(n)/seconds)
			if n >= 5*seconds {
				t.Errorf("%d commands in %d s", n, seconds)
			}
		})
	}
}

func TestClientOfAClusterRemovesItsExpiredBackupsSoon(t *testing.T) {
	t.Parallel()
	d := inACluster(t, "volatile-lru")
	locks := locksOver(t, d.open(t))
	for i := range 100 {
		_, err := pawl.Once(t.Context(), locks.Client, fmt.Sprint("brief:", i), time.Second, func(context.Context) (int, error) { return 1, nil })
		must(t, "Once", err)
		must(t, "PutResult", locks.driver.(driver.ResultStore).PutResult(t.Context(), fmt.Sprint("put:", i), []byte("1"), time.Second))
	}
	testkit.Eventually(t, "a cluster without backups", func() bool {
		time.Sleep(time.Second)
		return backups(d.primaries...) == nil
	})
}
