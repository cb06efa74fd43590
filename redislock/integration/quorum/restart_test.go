package quorum_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redlock"
)

// Redis computes its uptime from two clock readings that are both truncated to seconds, so a server that starts late in
// a second reports 1 almost at once. It must still not vote before every hold that it forgot has expired.
func TestRestartedMemberWaitsForAllOfMaxTTL(t *testing.T) {
	t.Parallel()
	const maxTTL = 2 * time.Second
	s := servers(t, 3)
	opts, options := redlock.Options{MaxTTL: maxTTL}, pawl.Options{TTL: maxTTL}
	locktest.Lock(t, pawl.New(quorum(t, s, opts)).With(options), "warm-up").Unlock()
	fresh := pawl.New(quorum(t, s, opts)).With(options) // has never seen the members' run IDs
	s[0].Kill()                                         // so that the restarted member's vote is needed

	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1700 * time.Millisecond)))
	restarted := time.Now()
	s[1].Restart()
	testkit.Eventually(t, "the member reports a second of uptime", func() bool {
		return !strings.Contains(s[1].Do("INFO", "server"), "uptime_in_seconds:0")
	})
	testkit.Retry(t, testkit.Timeout, "the restarted member votes", func() error {
		l, err := fresh.Mutex("stock").TryLock(t.Context())
		if err == nil {
			l.Unlock()
		}
		return err
	})
	if age := time.Since(restarted); age < maxTTL {
		t.Errorf("VIOLATION: a member voted %v after its restart, with a MaxTTL of %v", age, maxTTL)
	}
}
