package eviction_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests are about the memory of backups, and about making them for results that are stored already.

const results = 10_000

// startMeasured starts a server without the histograms that Redis would allocate for each command at its first use.
func startMeasured(t *testing.T) *redistest.Server {
	return redistest.Start(t, "--latency-tracking", "no")
}

func infoNumber(s *redistest.Server, field string) (n int64) {
	_, rest, _ := strings.Cut(s.Do("INFO", "everything"), "\n"+field)
	fmt.Sscanf(rest, "%d", &n)
	return n
}

func usedMemory(s *redistest.Server) int64 { return infoNumber(s, "used_memory:") }

// storeResults stores results of 30 bytes, and returns the memory that they take.
func storeResults(t *testing.T, s *redistest.Server) int64 {
	d := locktest.Open(t, s.URL, nil)
	defer d.Close()
	before := usedMemory(s)
	task.Each(make([]struct{}, results), 16, func(i int, _ struct{}) {
		if err := d.PutResult(t.Context(), fmt.Sprint("payment:", i), fmt.Appendf(nil, "%030d", i), time.Hour); err != nil {
			t.Error(err)
		}
	})
	return usedMemory(s) - before
}

func limitMemory(s *redistest.Server, policy string, limit int64) {
	s.Do("CONFIG", "SET", "maxmemory-policy", policy)
	s.Do("CONFIG", "SET", "maxmemory", strconv.FormatInt(limit, 10))
}

func wantAllResults(t *testing.T, s *redistest.Server) {
	t.Helper()
	n := 0
	for _, err := range locktest.Open(t, s.URL, nil).ListResults(t.Context(), "payment:") {
		must(t, "ListResults", err)
		n++
	}
	if n != results {
		t.Errorf("VIOLATION: %d of %d results are left", n, results)
	}
}

func migrate(t *testing.T, d *redislock.Driver) (counts map[migration.State]int, err error) {
	counts = map[migration.State]int{}
	err = d.Migrate(t.Context(), false, func(i migration.Item) { counts[i.State]++ })
	return counts, err
}

func TestMigrateRefusesIfTheBackupsDoNotFit(t *testing.T) {
	s := startMeasured(t)
	size := storeResults(t, s)
	limitMemory(s, "volatile-lru", usedMemory(s)+size)

	_, err := migrate(t, locktest.Open(t, s.URL, nil))
	testkit.WantClass(t, "Migrate", err, pawl.ErrInvalid, "10000 results", "raise its maxmemory")
	if n := number(s, "EXISTS", "pawl:{payment:0}"); evictedKeys(s) > 0 || n != 1 {
		t.Fatalf("VIOLATION: %d keys were evicted", evictedKeys(s))
	}

	limitMemory(s, "volatile-lru", usedMemory(s)+results*(30+500)) // as the manual advises
	if counts, err := migrate(t, locktest.Open(t, s.URL, nil)); err != nil || counts[migration.Copied] != results {
		t.Errorf("with more memory: %v, %v", counts, err)
	}
	locktest.EvictAll(t, s)
	wantAllResults(t, s)
}

// Keys with a TTL make no room there.
func TestMigrateDoesNotFillAServerThatEvictsNothing(t *testing.T) {
	s := startMeasured(t)
	storeResults(t, s)
	locktest.TurnOver(s, "any")
	s.Do("ZADD", "pawl:backups", "+inf", "") // as a user without INFO does
	limitMemory(s, "noeviction", usedMemory(s)+1<<20)

	_, err := migrate(t, locktest.Open(t, s.URL, nil))
	testkit.WantClass(t, "Migrate", err, pawl.ErrInvalid, "10000 results", "raise its maxmemory")
	s.Do("SET", "app:key", "1")
}

func TestMigrateKeepsAllResultsOfAFullCache(t *testing.T) {
	for _, policy := range []string{"volatile-lru", "volatile-random", "volatile-ttl"} {
		t.Run(policy, func(t *testing.T) {
			s := startMeasured(t)
			storeResults(t, s)
			locktest.TurnOver(s, "any")
			limitMemory(s, policy, usedMemory(s)+200_000) // for the buffers of the connections

			counts, err := migrate(t, locktest.Open(t, s.URL, nil))
			if err != nil || counts[migration.Copied] != results || evictedKeys(s) == 0 {
				t.Errorf("%v, %v, with %d evictions", counts, err, evictedKeys(s))
			}
			locktest.EvictAll(t, s)
			wantAllResults(t, s)
		})
	}
}

// With room for all backups, a result that is missing was deleted.
func TestMigrateReportsAResultThatVanishes(t *testing.T) {
	s := startMeasured(t)
	wantOnce(t, locksOver(t, locktest.Open(t, s.URL, nil)), "payment", 1, 1)
	locktest.MakeCache(s, "volatile-lru")

	var deleting sync.Once
	addr := redistest.StartRouter(t, func(args []string) (addr, reply string) {
		if args[0] == "EVAL" && strings.Contains(args[1], "record.id == 'done' and 1") { // the script that saves
			deleting.Do(func() { s.Do("DEL", "pawl:{payment}") })
		}
		return s.Addr, ""
	})
	d := over(t, redis.NewClient(&redis.Options{Addr: addr}), nil).(*redislock.Driver)
	if counts, err := migrate(t, d); err != nil || counts[migration.Vanished] != 1 || len(counts) != 1 {
		t.Errorf("got %v, %v", counts, err)
	}
	wantOnce(t, locksOver(t, d), "payment", 2, 2)
}

func TestMigrateKeepsTheLatestResult(t *testing.T) {
	t.Run("that a client without backups has stored", func(t *testing.T) {
		s := cache(t, "volatile-lru")
		s.Do("ZADD", "pawl:backups", "+inf", "") // Backups have begun long ago.
		d := locktest.Open(t, s.URL, nil)
		locks := locksOver(t, d)
		wantOnce(t, locks, "payment", 1, 1)
		s.Do("HSET", "pawl:{payment}", "done", "2")

		_, err := migrate(t, d)
		must(t, "Migrate", err)
		locktest.EvictAll(t, s)
		wantOnce(t, locks, "payment", 3, 2)
	})
	t.Run("that is stored and evicted during the scan", func(t *testing.T) {
		s := redistest.Start(t)
		wantOnce(t, locksOver(t, locktest.Open(t, s.URL, nil)), "payment", 1, 1)
		addUser(s, hostedRules) // Without INFO, the scan keeps what it has read.

		var replacing sync.Once
		addr := redistest.StartRouter(t, func(args []string) (addr, reply string) {
			if args[0] == "EVAL" && strings.Contains(args[1], "ARGV[1] - import('now').ms") { // the script that saves
				replacing.Do(func() {
					s.Do("DEL", "pawl:{payment}")
					s.Do("HSET", "pawl:backups:pawl:{payment}", "done", fmt.Sprint(time.Now().Add(time.Hour).UnixMilli(), " 4:kind4:once4:done1:2"))
				})
			}
			return s.Addr, ""
		})
		d := over(t, redis.NewClient(&redis.Options{Addr: addr, Username: "app", Password: "sesame"}), nil).(*redislock.Driver)
		_, err := migrate(t, d)
		must(t, "Migrate", err)
		wantOnce(t, locksOver(t, d), "payment", 3, 2)
	})
}

func awaitScan(t *testing.T, s *redistest.Server) {
	t.Helper()
	testkit.Eventually(t, "the end of the scan", func() bool {
		time.Sleep(100 * time.Millisecond)
		reply, _ := s.Command("GET", scanKey)
		text, _ := reply.ToString()
		return text == "done"
	})
}

func TestOneOfTheRunningClientsBacksUpEarlierResults(t *testing.T) {
	t.Parallel()
	s := startMeasured(t)
	storeResults(t, s)
	var clients []client
	for range 10 {
		clients = append(clients, locksOver(t, locktest.Open(t, s.URL, nil)))
	}

	limitMemory(s, "volatile-lru", 100<<20)
	time.Sleep(11 * time.Second) // A status lasts for ten.
	s.Do("CONFIG", "RESETSTAT")
	for _, locks := range clients {
		wantOnce(t, locks, "any", 1, 1)
	}
	testkit.Eventually(t, "a backup of each result", func() bool { return number(s, "ZCARD", "pawl:backups") > results })

	// This is the result of a process that has not noticed the change yet.
	s.Do("HSET", "pawl:{late}", "kind", "once", "done", "1")
	s.Do("PEXPIRE", "pawl:{late}", "600000")
	awaitScan(t, s)
	// One client reads each result twice, and saves it once.
	if n := infoNumber(s, "cmdstat_evalsha:calls="); n > 3*results+1000 {
		t.Errorf("%d scripts for %d results", n, results)
	}

	locktest.EvictAll(t, s)
	wantAllResults(t, s)
	wantOnce(t, clients[0], "late", 2, 1)
}

// In Redisson's layout, the clients of all prefixes share the index and the claim.
func TestScanBacksUpTheResultsOfEveryRedissonPrefix(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	open := func(prefix string) client {
		return locksOver(t, locktest.Open(t, s.URL+"?layout=redisson", &redislock.Options{Prefix: prefix}))
	}
	shop, billing := open("shop:"), open("billing:")
	wantOnce(t, shop, "payment", 1, 1)
	wantOnce(t, billing, "payment", 1, 1)

	locktest.MakeCache(s, "volatile-lru")
	time.Sleep(11 * time.Second) // A status lasts for ten.
	wantOnce(t, shop, "any", 1, 1)
	testkit.Eventually(t, "a claim", func() bool { return number(s, "EXISTS", scanKey) == 1 })
	wantOnce(t, billing, "any", 1, 1)
	awaitScan(t, s)

	locktest.EvictAll(t, s)
	wantOnce(t, shop, "payment", 2, 1)
	wantOnce(t, billing, "payment", 2, 1)
}

func TestDoctorWarnsOfACacheThatIsFullOfBackups(t *testing.T) {
	s := startMeasured(t)
	limitMemory(s, "volatile-lru", 100<<20)
	storeResults(t, s)
	locktest.EvictAll(t, s)
	d := locktest.Open(t, s.URL, nil)

	limitMemory(s, "volatile-lru", usedMemory(s)*100/95)
	if f := evictionFinding(t, d); f.Level != driver.Warning || !strings.Contains(f.Why, "application's writes") {
		t.Errorf("with backups at 95 %%: %+v", f)
	}

	locktest.TurnOver(locktest.MakeCache(s, "volatile-lru"), "any")
	if f := evictionFinding(t, d); f.Level != driver.Fine {
		t.Errorf("with backups at a third of a full cache: %+v", f)
	}
}
