package quorum_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// The members are Durable, so that only the steps keep the new server from voting too early.
func TestDocumentedReplacementOfAMember(t *testing.T) {
	t.Parallel()
	const maxTTL = 6 * time.Second
	opts := redlock.Options{MaxTTL: maxTTL, Durable: true, NodeTimeout: time.Second}
	process := func(members ...*redistest.Server) *pawl.Client {
		return pawl.New(quorum(t, members, opts)).With(pawl.Options{TTL: maxTTL})
	}
	s := servers(t, 3)
	old := process(s...)
	held := locktest.Lock(t, old, "held")
	runs := 0
	runOnce := func(locks *pawl.Client) {
		_, err := pawl.Once(t.Context(), locks, "report", time.Hour, func(context.Context) (int, error) {
			runs++
			return runs, nil
		})
		if err != nil || runs != 1 {
			t.Errorf("%sOnce has run %d times: %v", testkit.ViolationIf(runs > 1), runs, err)
		}
	}
	runOnce(old)
	bare := lockWithout(t, old, s[1], "bare majority")

	steps := redisadvice.Follow(t, "../../../docs/operations/redis.md", "Replace a member")
	steps.Next("Stop the old member")
	s[2].Kill()
	steps.Next("Start the new server, and wait for `MaxTTL`")
	added := redistest.Start(t)
	time.Sleep(maxTTL)
	steps.Next("Deploy your processes with the new address in the position of the old one")
	deployed := process(s[0], s[1], added)

	for name, lease := range map[string]*pawl.Lease{"held": held, "bare majority": bare} {
		if _, err := deployed.Mutex(name).TryLock(t.Context()); err == nil && lease.Err() == nil {
			t.Errorf("VIOLATION: %q has two holders", name)
		}
	}
	runOnce(deployed)
	granted := 0
	for i := range 100 {
		holders := tryAtOnce(t.Context(), fmt.Sprint("order:", i), old, deployed)
		if holders > 1 {
			t.Fatalf("VIOLATION: an old and a new process hold order:%d", i)
		}
		granted += holders
	}
	if granted == 0 {
		t.Error("no lock was granted during the deployment")
	}
	if err := held.Unlock(); err != nil {
		t.Errorf("Unlock of a lease from before the replacement: %v", err)
	}
}

// lockWithout acquires a lease that lacks the vote of one member.
func lockWithout(t *testing.T, locks *pawl.Client, member *redistest.Server, name string) *pawl.Lease {
	lease := locktest.Lock(t, locks, name)
	testkit.Eventually(t, "the member's vote", func() bool {
		reply, _ := member.Command("DEL", "pawl:{"+name+"}")
		deleted, _ := reply.AsBool()
		return deleted
	})
	return lease
}

// tryAtOnce returns how many of the clients hold the name after simultaneous calls.
func tryAtOnce(ctx context.Context, name string, clients ...*pawl.Client) (holders int) {
	leases := make([]*pawl.Lease, len(clients))
	var calls sync.WaitGroup
	for i, locks := range clients {
		calls.Go(func() { leases[i], _ = locks.Mutex(name).TryLock(ctx) })
	}
	calls.Wait()
	for _, lease := range leases {
		if lease != nil {
			holders++
			defer lease.Unlock()
		}
	}
	return holders
}
