package quorum_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redlock"
)

// Attach renews a hold, so a permit needs as many members for it as for a renewal. Two permits that are each extended
// at three of five members would leave four members with room for a third.
func TestAttachedPermitsAreNotOverdrawn(t *testing.T) {
	t.Parallel()
	s := servers(t, 5)
	opts := redlock.Options{Durable: true, NodeTimeout: 10 * time.Second, MaxTTL: time.Hour}
	all := quorum(t, s, opts)
	acquire := func(id string) (r driver.Request, err error) {
		r = driver.Request{Limit: 2, Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: driver.Permits, Name: "pool", ID: id, Permits: 1, TTL: time.Hour}}
		place, err := all.Enter(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		g, err := place.Try(t.Context(), 1)
		r.Token = g.Token
		return r, err
	}
	trusted := 0
	for id, unreachable := range map[string][]int{"a:1": {3, 4}, "b:1": {0, 1}} {
		r, err := acquire(id)
		if err != nil {
			t.Fatal(err)
		}
		var members []driver.Driver
		for _, server := range s {
			testkit.Eventually(t, "every member has the permit", func() bool {
				_, err := server.Command("ZSCORE", "pawl:{pool}:holds", id)
				return err == nil
			})
			members = append(members, locktest.Open(t, server.URL, nil))
		}
		for _, i := range unreachable {
			members[i].Close()
			s[i].Do("ZADD", "pawl:{pool}:holds", "XX", "1", id) // it is not extended there, and expires
		}
		partial := redlock.New(members, &opts)
		defer partial.Close()
		if _, err := partial.Attach(t.Context(), r); err == nil {
			trusted++
		}
	}
	if _, err := acquire("c:1"); err != nil {
		t.Fatal(err)
	}
	if trusted++; trusted > 2 {
		t.Errorf("VIOLATION: %d holders of a semaphore of 2", trusted)
	}
}
