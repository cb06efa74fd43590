package eviction_test

import (
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// These tests show that the backups of earlier results harm neither the application's process nor its server.

// storeEarlier stores n results of so many bytes, as a client without backups does. tag is their hash tag.
func storeEarlier(s *redistest.Server, tag string, n, size int) {
	s.Do("EVAL", `for i = 1, ARGV[1] do
		redis.call('HSET', KEYS[1] .. i .. '}', 'kind', 'once', 'done', string.rep('7', ARGV[2]))
		redis.call('EXPIRE', KEYS[1] .. i .. '}', 3600)
	end`, "1", "pawl:{"+tag+"}:", strconv.Itoa(n), strconv.Itoa(size))
}

// savedResults counts the backups of those results.
func savedResults(s *redistest.Server, tag string) int {
	return int(number(s, "EVAL", "return #redis.call('KEYS', ARGV[1])", "0", "pawl:backups:*pawl:{"+tag+"}:*"))
}

// logLines receives the lines of a logger.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

// startService starts a client that acquires one mutex, and returns its log.
func startService(t *testing.T, url string) logLines {
	log := make(logLines, 10)
	d := locktest.Open(t, url, &redislock.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
	must(t, "Unlock", acquire(t, locksOver(t, d).Mutex("service")).Unlock())
	return log
}

// wantLeftToMigrate waits until the service says that it leaves the backups to pawl migrate.
func wantLeftToMigrate(t *testing.T, log logLines, why string) {
	t.Helper()
	select {
	case line := <-log:
		if !strings.Contains(line, why) || !strings.Contains(line, "run pawl migrate") {
			t.Errorf("the service has logged %s", line)
		}
	case <-time.After(testkit.Timeout):
		t.Error("the service has not said that results lack their backups")
	}
}

// previewed returns how many backups a dry run of pawl migrate reports, as it does to pawl doctor.
func previewed(t *testing.T, url string) (n int) {
	must(t, "a dry run", locktest.Open(t, url, nil).Migrate(t.Context(), true, func(migration.Item) { n++ }))
	return n
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestScanKeepsNoResultsInTheClient(t *testing.T) {
	for _, c := range []struct{ n, size int }{{3000, 40_000}, {30_000, 30}} {
		t.Run(fmt.Sprint(c.n), func(t *testing.T) {
			s := startMeasured(t)
			storeEarlier(s, strings.Repeat("long name ", 25), c.n, c.size)
			limitMemory(s, "volatile-lru", 4<<30)

			before, most := liveHeap(), int64(0)
			startService(t, s.URL)
			testkit.Eventually(t, "a backup of each result", func() bool {
				time.Sleep(50 * time.Millisecond)
				most = max(most, liveHeap()-before)
				return number(s, "ZCARD", "pawl:backups") > int64(c.n)
			})
			if most > 6<<20 {
				t.Errorf("the live heap has grown by %d MiB", most>>20)
			}
			if sent := infoNumber(s, "total_net_output_bytes:"); sent > int64(c.n)*1000 {
				t.Errorf("the server has sent %d bytes for each result", sent/int64(c.n))
			}
		})
	}
}

// fillWithResults returns a server whose memory is 60 % full of 1,000 results.
func fillWithResults(t *testing.T, policy string) *redistest.Server {
	s := startMeasured(t)
	storeEarlier(s, "a", 1000, 20_000)
	limitMemory(s, policy, usedMemory(s)*100/60)
	return s
}

func wantUntouched(t *testing.T, s *redistest.Server) {
	t.Helper()
	if n := savedResults(s, "a"); n > 0 || evictedKeys(s) > 0 {
		t.Errorf("%d backups were written, and %d keys evicted", n, evictedKeys(s))
	}
	s.Do("SET", "app:key", "1")
}

func TestServerThatHidesItsLimitIsNotFilled(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"noeviction", "volatile-lru"} {
		t.Run(policy, func(t *testing.T) {
			s := fillWithResults(t, policy)
			url := addUser(s, hostedRules)
			if n := previewed(t, url); n != 0 {
				t.Errorf("a dry run reports %d backups, although nothing shows that any is needed", n)
			}

			wantLeftToMigrate(t, startService(t, url), "does not show")
			if n := previewed(t, url); n != 1000 {
				t.Errorf("a dry run reports %d backups, want 1000", n)
			}
			d := locktest.Open(t, url, nil)
			_, err := migrate(t, d)
			testkit.WantClass(t, "Migrate", err, pawl.ErrInvalid, "1000 results", "INFO", "--room 22")
			wantUntouched(t, s)
		})
	}
}

func TestClientThatSeesTheLimitTakesOverTheScan(t *testing.T) {
	t.Parallel()
	s := fillWithResults(t, "noeviction")
	sighted := locksOver(t, locktest.Open(t, s.URL, nil))
	wantOnce(t, sighted, "any", 1, 1)
	limitMemory(s, "volatile-lru", 1<<30)
	wantLeftToMigrate(t, startService(t, addUser(s, hostedRules)), "does not show")

	testkit.Eventually(t, "a backup of each result", func() bool {
		time.Sleep(100 * time.Millisecond)
		wantOnce(t, sighted, "any", 2, 1)
		return savedResults(s, "a") == 1000
	})
}

// Without the values, the client could not replace the results that its own backups evict.
func TestClientLeavesLargeBackupsOnAFullCacheToMigrate(t *testing.T) {
	t.Parallel()
	s := startMeasured(t)
	storeResults(t, s)
	locktest.TurnOver(s, "any")
	limitMemory(s, "volatile-ttl", usedMemory(s)+1<<20) // for the buffers of the connections

	wantLeftToMigrate(t, startService(t, s.URL), "more memory than the server can spare")
	if n := previewed(t, s.URL); n != results {
		t.Errorf("a dry run reports %d backups, want %d", n, results)
	}

	_, err := migrate(t, locktest.Open(t, s.URL, nil))
	must(t, "Migrate", err)
	if n := previewed(t, s.URL); n != 0 {
		t.Errorf("afterwards, a dry run reports %d backups", n)
	}
	locktest.EvictAll(t, s)
	wantAllResults(t, s)
}

func TestMisplacedBackupsNeedRoomToo(t *testing.T) {
	t.Parallel()
	s := startMeasured(t)
	deadline := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
	s.Do("HSET", "pawl:backups:{1835}:pawl:{orders}", "done", deadline+" 4:kind4:once4:done2000000:"+strings.Repeat("7", 2_000_000))

	wantLeftToMigrate(t, startService(t, addUser(s, hostedRules)), "does not show")
	if number(s, "EXISTS", "pawl:backups:pawl:{orders}") != 0 {
		t.Error("the backup was copied")
	}
}

func TestClientBacksUpWhatDoesNoHarm(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		n     int
		setUp func(t *testing.T, s *redistest.Server) (url string)
	}{
		"a few results under a hidden limit": {500, func(t *testing.T, s *redistest.Server) string {
			return addUser(locktest.MakeCache(s, "volatile-lru"), hostedRules)
		}},
		"a small part of a full cache": {1200, func(t *testing.T, s *redistest.Server) string {
			locktest.TurnOver(s, "any")
			time.Sleep(2 * time.Second) // Redis knows the age of a key in seconds.
			storeEarlier(s, "a", 1200, 30)
			limitMemory(s, "volatile-lru", usedMemory(s))
			return s.URL
		}},
		"no limit": {5000, func(t *testing.T, s *redistest.Server) string {
			locks := locksOver(t, locktest.Open(t, s.URL, nil))
			wantOnce(t, locks, "any", 1, 1)
			s.Do("ZADD", "pawl:backups", "+inf", "") // as a user without INFO does
			testkit.Eventually(t, "a claim", func() bool {
				time.Sleep(100 * time.Millisecond)
				wantOnce(t, locks, "any", 2, 1)
				return number(s, "EXISTS", scanKey) == 1
			})
			return s.URL
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMeasured(t)
			storeEarlier(s, "a", c.n, 30)
			log := startService(t, c.setUp(t, s))
			testkit.Eventually(t, "a backup of each result", func() bool {
				time.Sleep(100 * time.Millisecond)
				return savedResults(s, "a") == c.n
			})
			if len(log) > 0 {
				t.Errorf("the service has logged %s", <-log)
			}
		})
	}
}

func TestPrimaryWithoutRoomDoesNotStopTheOthers(t *testing.T) {
	t.Parallel()
	d := inACluster(t, "volatile-lru")
	for i, s := range d.primaries {
		storeEarlier(s, d.tags[i], 10, 30)
	}
	full := d.primaries[0]
	storeEarlier(full, d.tags[0], 500, 20_000)

	url := "redis+cluster://" + full.Addr
	wantLeftToMigrate(t, startService(t, url), "more memory than the server can spare")
	for i, want := range []int{0, 10, 10} {
		if n := savedResults(d.primaries[i], d.tags[i]); n != want {
			t.Errorf("primary %d has %d backups, want %d", i, n, want)
		}
	}
	if n := previewed(t, url); n != 500 {
		t.Errorf("a dry run reports %d backups, want 500", n)
	}
}

func TestDryRunReportsNoBackupsOnAServerThatEvictsNothing(t *testing.T) {
	s := fillWithResults(t, "noeviction")
	s.Do("ZADD", "pawl:backups", "+inf", "") // as a user without INFO does
	if n := previewed(t, s.URL); n != 0 {
		t.Errorf("it reports %d", n)
	}
}
