package redislock_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// longDials makes a dial that waits for a dead address outlast its test.
const longDials = "?dial_timeout=1h"

func TestOpenPassesOverDeadAddresses(t *testing.T) {
	testkit.ResolveWith(t, func() []string { return []string{"127.0.0.2", "127.0.0.3"} })
	live, err := testkit.NewProxyAt("127.0.0.3:0", redistest.Start(t).Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer live.Close()
	_, port, _ := net.SplitHostPort(live.Addr)
	testkit.SilentAddr(t, "127.0.0.2:"+port)
	dead := testkit.SilentAddr(t, "127.0.0.1:0") + "," + testkit.PausedAddr(t, "127.0.0.1:0") + ","
	for _, url := range []string{
		"redis://redis.test:" + port,
		strings.Replace(redistest.NewCluster(t, 1, false, 60_000).URL, "//", "//"+dead, 1),
		strings.Replace(locktest.SteadySentinel(t).URL, "//", "//"+dead, 1),
	} {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		defer cancel()
		d, err := redislock.Open(ctx, url+longDials, nil)
		if err != nil {
			t.Error(err)
			continue
		}
		locks := pawl.New(d)
		locktest.Lock(t, locks, "a").Unlock()
		locks.Close()
	}
}

// One Sentinel announces several addresses in turn, each of which is dead, as after restarts on Kubernetes.
func TestFormerSentinelsDelayNoFailover(t *testing.T) {
	t.Parallel()
	s := locktest.AdvisedSentinel(t)
	known, moving := s.Sentinels[0], s.Sentinels[1]
	locks := pawl.New(locktest.Open(t, "redis+sentinel://"+known.Addr+"/mymaster"+longDials, locktest.Confirmed()))
	defer locks.Close()
	held := locktest.Lock(t, locks.With(pawl.Options{TTL: time.Minute}), "held")
	for _, addr := range []string{testkit.SilentAddr(t, "127.0.0.1:0"), testkit.PausedAddr(t, "127.0.0.1:0"), moving.Addr} {
		_, port, _ := net.SplitHostPort(addr)
		moving.Do("SENTINEL", "CONFIG", "SET", "announce-port", port)
		testkit.Eventually(t, "the new address is known", func() bool {
			msg, _ := known.Command("SENTINEL", "SENTINELS", "mymaster")
			all, _ := msg.ToAny()
			return strings.Contains(fmt.Sprint(all), port)
		})
		time.Sleep(6 * time.Second) // The client reads the list every 5 s.
	}
	s.Primary().Kill()
	known.Do("CLIENT", "KILL", "TYPE", "PUBSUB") // The client starts a round at once.
	locktest.Lock(t, locks, "a").Unlock()
	if err := held.Unlock(); err != nil {
		t.Errorf("Unlock of a lease from before the failover: %v", err)
	}
}
