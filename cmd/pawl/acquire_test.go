//go:build linux

package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

func TestLockAcrossSteps(t *testing.T) {
	onRedisAndPostgres(t, func(t *testing.T, url string, server restartable) {
		s := onURL(t, url)
		first := s.expect(0, "", "acquire", "--ttl", "1h", "x")
		waiter := s.start("acquire", "-v", "--ttl", "20m", "--reason", "release 1.4", "x")
		waiter.awaitErr("waiting for")
		s.expect(0, "", "release", first)
		waiter.wantCode(0)
		second := waiter.out.String()

		s.expect(75, "has already ended", "release", first)
		if s.start("run", "-n", "x", "--", "true").code() == 0 {
			t.Error("VIOLATION: the lock of the second ticket is free")
		}
		shown := s.expect(0, "", "inspect", "x")
		for _, want := range []string{":acquire", "release 1.4", `\b(1[5-9]|20)m`} {
			if !regexp.MustCompile(want).MatchString(shown) {
				t.Errorf("inspect does not show %q:\n%s", want, shown)
			}
		}

		server.Kill()
		s.expect(69, "", "release", second)
		server.Restart()
		s.expect(0, "", "release", second)

		expired := s.expect(0, "", "acquire", "-n", "--ttl", "2s", "x")
		s.expect(0, "", "run", "x", "--", "true")
		s.expect(75, "has already ended", "release", expired)
	})
}

func TestLockAcrossStepsOnOtherLayouts(t *testing.T) {
	t.Parallel()
	hosts := []string{redistest.Start(t).Addr, redistest.Start(t).Addr, redistest.Start(t).Addr}
	quorum := "redlock://" + strings.Join(hosts, ",") + "?max_ttl=10s" // New servers do not vote for that long.
	onURL(t, quorum).expect(64, "max_ttl in the URL", "acquire", "--ttl", "1h", "x")
	for _, url := range []string{"redis://" + hosts[0] + "?layout=plain", "redis://" + hosts[1] + "?layout=redisson",
		quorum, "sqlite:locks.db"} {
		s := onURL(t, url)
		ticket := s.expect(0, "", "acquire", "--ttl", "10s", "-w", "60", "x")
		s.expect(1, "held by", "run", "-n", "--ttl", "10s", "x", "--", "true")
		s.expect(0, "", "release", ticket)
		s.expect(0, "", "run", "-n", "--ttl", "10s", "x", "--", "true")
	}
}

// The lock is held, so a command that tried to acquire it first would wait.
func TestAcquireRefusesABackendWithSessions(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t, etcdtest.Options{})
	zookeeper := zktest.Start(t, zktest.Config{})
	for _, url := range []string{etcd.URL, "zk://" + zookeeper.Addr + "/locks"} {
		s := onURL(t, url)
		s.hold(holds)
		s.expect(64, "cannot keep a lock after pawl exits", "acquire", "--ttl", "1h", "x")
	}
}
