package locktest

import (
	"strconv"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file makes a server a cache that evicts.

// CacheSize is the memory limit of a cache, in bytes.
const CacheSize = 16 << 20

// MakeCache gives a server a memory limit and a maxmemory-policy.
func MakeCache(s *redistest.Server, policy string) *redistest.Server {
	s.Do("CONFIG", "SET", "lfu-log-factor", "1000000") // An entry that was read once counts as much as a lock.
	s.Do("CONFIG", "SET", "maxmemory-policy", policy)
	s.Do("CONFIG", "SET", "maxmemory", strconv.Itoa(CacheSize))
	return s
}

// EvictAll makes caches with a volatile-* policy evict every key that has a TTL.
func EvictAll(t testing.TB, caches ...*redistest.Server) {
	t.Helper()
	for _, s := range caches {
		s.Do("CONFIG", "SET", "maxmemory", "1")
		testkit.Eventually(t, "a server without a key that expires", func() bool {
			keyspace := s.Do("INFO", "keyspace")
			return !strings.Contains(keyspace, "expires=") || strings.Contains(keyspace, "expires=0,")
		})
		s.Do("CONFIG", "SET", "maxmemory", strconv.Itoa(CacheSize))
	}
}

// TurnOver writes and reads as many bytes of entries with a TTL as a cache holds. tag is their hash tag, which selects a node.
func TurnOver(s *redistest.Server, tag string) {
	const perScript, size = 64, 4096
	for range CacheSize / size / perScript {
		s.Command("EVAL", `local time = redis.call('TIME')
			for i = 1, ARGV[1] do
				local key = KEYS[1] .. time[1] .. time[2] .. ':' .. i
				redis.call('SET', key, string.rep('x', ARGV[2]), 'EX', '604800')
				redis.call('STRLEN', key)
			end`, "1", "cache:{"+tag+"}", strconv.Itoa(perScript), strconv.Itoa(size))
	}
}
