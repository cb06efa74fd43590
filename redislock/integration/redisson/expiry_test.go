package redisson_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// Redisson changes and copies the TTL of keys that it shares with pawl.
func TestSharedExpiry(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	java := start(t, s, "Java", 30*time.Second).thread(t) // the default of lockWatchdogTimeout
	d, err := redislock.Open(t.Context(), s.URL+"?layout=redisson", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	pttl := func(key string) time.Duration {
		reply, err := s.Command("PTTL", key)
		ms, _ := reply.AsInt64()
		if err != nil {
			t.Fatal(err)
		}
		return time.Duration(ms) * time.Millisecond
	}

	permit, err := pawl.New(d).Semaphore("pool", 2).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	java.do("lock", lock{"permits:2", "pool"})
	permit.Unlock()
	if left := pttl("pool"); left >= 0 {
		t.Errorf("the semaphore that pawl created expires in %v, although Java uses it", left)
	}

	java.do("lock", lock{"read", "catalog"})
	r := driver.Request{Notify: func(driver.Signal) {},
		Hold: driver.Hold{Kind: driver.Read, Name: "catalog", ID: "reader:1", Permits: 1, TTL: time.Hour}}
	place, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	grant, err := place.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	s.Do("PEXPIRE", "catalog", "30000") // This imitates the renewal of Redisson up to 4.8. The peer's never shortens a TTL.
	if left, trusted := pttl("catalog"), grant.Sent.Add(grant.TTL).Until(); trusted > left+time.Second {
		t.Errorf("VIOLATION: a writer gets in after %v, and pawl's reader trusts its lease for %v", left, trusted)
	}
}
