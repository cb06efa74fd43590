//go:build linux

package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/redislock/redistest"
)

// startWithResults starts a server with 5,000 results that have no backups.
func startWithResults(t *testing.T) *redistest.Server {
	server := redistest.Start(t, "--latency-tracking", "no") // Its histograms would fill the memory.
	server.Do("EVAL", `for i = 1, 5000 do
		redis.call('HSET', 'pawl:{payment:' .. i .. '}', 'kind', 'once', 'done', i)
		redis.call('EXPIRE', 'pawl:{payment:' .. i .. '}', 600)
	end`, "0")
	return server
}

func TestMigrateCountsBackupsOrRefuses(t *testing.T) {
	t.Parallel()
	server := startWithResults(t)
	_, rest, _ := strings.Cut(server.Do("INFO", "memory"), "used_memory:")
	used, _ := strconv.Atoi(strings.Fields(rest)[0])
	s := onURL(t, server.URL)

	server.Do("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", strconv.Itoa(used+500_000))
	s.expect(64, "raise its maxmemory", "migrate")

	server.Do("CONFIG", "SET", "maxmemory", "100mb")
	for _, want := range []string{"results: 5000 backed up, 0 had a backup, 0 vanished\n", "results: 0 backed up, 5000 had a backup, 0 vanished\n"} {
		if got := s.expect(0, "", "migrate"); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// Each step is the advice of the one before.
func TestBackupsOnAServerThatHidesItsLimit(t *testing.T) {
	t.Parallel()
	server := startWithResults(t)
	server.Do("CONFIG", "SET", "maxmemory-policy", "volatile-lru", "maxmemory", "100mb")
	server.Do("ACL", "SETUSER", "default", "-info")
	s := onURL(t, server.URL)
	s.expect(0, "", "run", "orders", "true")

	s.prints("doctor", 0, `backups.*results without a backup: 5000;`, `run pawl migrate`)
	s.prints("migrate --dry-run", 0, `^results: 5000 to back up$`)
	s.prints("migrate", 64, `hides its memory limit.* --room 3$`)
	s.prints("migrate --room 2", 64, `--room 3$`)
	s.prints("migrate --room 3", 0, `^results: 5000 backed up`)
	if got := s.expect(0, "", "doctor"); strings.Contains(got, "without a backup") {
		t.Errorf("afterwards, the doctor says:\n%s", got)
	}
}
