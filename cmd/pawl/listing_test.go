//go:build linux

package main

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// startLargeRedis starts a Redis with keys of an application, behind a proxy. A scan takes a round trip of 100 ms for
// each 1,000 keys.
func startLargeRedis(t *testing.T, keys int, args ...string) *testkit.Proxy {
	server := redistest.Start(t, args...)
	for batch := range keys / 2000 {
		server.Do("EVAL", "for i = 1, 2000 do redis.call('SET', ARGV[1] .. i, '') end", "0", fmt.Sprint("session:", batch, ":"))
	}
	proxy := testkit.StartProxy(t, server.Addr)
	proxy.Delay(50 * time.Millisecond)
	return proxy
}

// A scan of manyKeys takes 4 s at least.
const manyKeys, shortTimeout = 40_000, "--store-timeout=3s"

func TestListingOutlastsTheStoreTimeout(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"noeviction", "volatile-lru"} { // With the latter, the scan covers the backups too.
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			s := onURL(t, "redis://"+startLargeRedis(t, manyKeys, "--maxmemory", "1gb", "--maxmemory-policy", policy).Addr)
			s.expect(0, "", "acquire", "--ttl=1h", "deploy")
			s.expect(0, "", "run", "--schedule=@daily", "nightly", "--", "true")

			for p, want := range map[*proc]string{
				s.start("ls", shortTimeout):      "deploy",
				s.start("jobs", shortTimeout):    "nightly",
				s.start("doctor", shortTimeout):  "every lock expires",
				s.start("migrate", shortTimeout): "0 copied",
			} {
				p.wantCode(0)
				if !strings.Contains(p.out.String(), want) || strings.Contains(p.err.String(), "scanning") {
					t.Errorf("%q prints %q and %q, want %q and no progress", p.Args, p.out.String(), p.err.String(), want)
				}
			}
		})
	}
}

func TestListingOfAQuorumOutlastsTheStoreTimeout(t *testing.T) {
	t.Parallel()
	var members []string
	for range 3 {
		members = append(members, startLargeRedis(t, manyKeys).Addr)
	}
	s := onURL(t, "redlock://"+strings.Join(members, ","))
	s.expect(0, "no locks in", "ls", shortTimeout)
	s.expect(0, "no jobs in", "jobs", shortTimeout)
}

func TestSlowListingShowsProgressAndEndsAtCtrlC(t *testing.T) {
	t.Parallel()
	proxy := startLargeRedis(t, 200_000)
	proxy.Delay(250 * time.Millisecond) // A scan takes longer than the test waits for an exit.
	for _, command := range []string{"ls", "jobs", "doctor", "migrate", "ls --watch", "top --once"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			terminal := onURL(t, "redis://"+proxy.Addr).on("pawl", strings.Fields(command)...)
			terminal.await("scanning the backend for")
			terminal.keys(ctrlC)
			if state := terminal.state(); state.Signal() != syscall.SIGINT && state.ExitStatus() <= 0 {
				t.Errorf("an interrupted listing ends with the status %#x", state)
			}
		})
	}
}

func TestBackendThatFallsSilentEndsAListing(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"ls", "jobs", "migrate"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			proxy := startLargeRedis(t, 100_000)
			terminal := onURL(t, "redis://"+proxy.Addr).on("pawl", command, "--store-timeout=2s")
			terminal.await("responses: ")
			proxy.Block(testkit.Down, true)
			terminal.await("no response in time")
			if code := terminal.state().ExitStatus(); code != 69 {
				t.Errorf("exit code %d, want 69", code)
			}
		})
	}
}

// A lock of stored format 1 is a hash, so the doctor has to look at every hash of the application.
func TestDoctorRunsNoScriptForEachHashOfAnApplication(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := onRedis(t, server)
	scriptsOfDoctor := func() int { // Scripts are merged, but each calls TYPE.
		server.Do("CONFIG", "RESETSTAT")
		s.expect(0, "", "doctor")
		_, calls, _ := strings.Cut(server.Do("INFO", "commandstats"), "cmdstat_type:calls=")
		n := 0
		fmt.Sscanf(calls, "%d", &n)
		return n
	}

	before := scriptsOfDoctor()
	server.Do("EVAL", `for i = 1, 3000 do
		redis.call('HSET', 'session:' .. i, 'user', i)
		if i % 2 == 0 then redis.call('EXPIRE', 'session:' .. i, 3600) end
	end`, "0")
	if after := scriptsOfDoctor(); before == 0 || after > 2*before {
		t.Errorf("the doctor calls TYPE %d times beside 3,000 hashes, and %d times without them", after, before)
	}

	// Small and large locks are still found.
	for _, otherFields := range []string{"0", "500"} {
		server.Do("EVAL", `redis.call('DEL', 'old')
			redis.call('HSET', 'old', '0f0f0f0f-0000-4000-8000-000000000000:1:kept', 1)
			for i = 1, tonumber(ARGV[1]) do redis.call('HSET', 'old', i, 1) end
			redis.call('EXPIRE', 'old', 3600)`, "0", otherFields)
		if out := s.expect(2, "", "doctor"); !strings.Contains(out, "stored format 1") {
			t.Errorf("a minimum hold beside %s other fields is not found:\n%s", otherFields, out)
		}
	}
}
