// Package replicas_test tests redislock.Options.Replicas.
package replicas_test

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// pair is a primary and its only replica.
func pair(t testing.TB) (primary, replica *redistest.Server) {
	t.Helper()
	primary = redistest.Start(t)
	host, port, _ := net.SplitHostPort(primary.Addr)
	replica = redistest.Start(t, "--replicaof", host+" "+port, "--repl-diskless-sync-delay", "0")
	testkit.Eventually(t, "the replica is online", func() bool {
		return strings.Contains(primary.Do("INFO", "replication"), "state=online")
	})
	// After a diskless synchronization, writes are sent only once the replica has acknowledged it, up to a second later.
	primary.Do("PUBLISH", "any", "write")
	primary.InStep()
	return primary, replica
}

func TestConformanceWithReplicas(t *testing.T) {
	t.Parallel()
	primary, _ := pair(t)
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return locktest.Open(t, primary.URL, &redislock.Options{Replicas: 1})
		},
		Kinds:       testkit.AllKinds,
		MinTTL:      3 * time.Second, // The replica has a tenth of it to confirm.
		WriterFirst: true,
	})
}

// A hold that too few replicas have got is released, and a renewal of that sort is none.
func TestReplicas(t *testing.T) {
	t.Parallel()
	s := redistest.NewSentinel(t)
	both := locktest.Open(t, s.URL, &redislock.Options{Replicas: 2})
	c := pawl.New(both).With(pawl.Options{TTL: 3 * time.Second})
	lease := locktest.Lock(t, c, "orders")
	three := pawl.New(locktest.Open(t, s.URL, &redislock.Options{Replicas: 3}))
	_, err := three.Mutex("invoices").TryLock(t.Context())
	if err == nil || !strings.Contains(err.Error(), "only 2 of 3 replicas") || !errors.Is(err, driver.ErrNotDone) {
		t.Errorf("%swith two of three replicas: %v", testkit.ViolationIf(err == nil), err)
	}
	if r, err := both.Inspect(t.Context(), "invoices"); err != nil || len(r.Holds) > 0 {
		t.Errorf("after an acquisition that was not confirmed: %+v, %v", r, err)
	}
	s.CutOff(s.Primary())
	if _, err := c.Mutex("invoices").TryLock(t.Context()); err == nil ||
		!strings.Contains(err.Error(), "only 0 of 2 replicas") {
		t.Errorf("%swithout a replica: %v", testkit.ViolationIf(err == nil), err)
	}
	select {
	case <-lease.Done():
		if !errors.Is(lease.Err(), pawl.ErrLost) {
			t.Errorf("the lease ended with %v", lease.Err())
		}
	case <-time.After(30 * time.Second):
		t.Errorf("%sa lease that no replica knows was renewed", testkit.ViolationIf(lease.Err() == nil))
	}
}

func TestLargerOfURLAndOptionsCounts(t *testing.T) {
	t.Parallel()
	primary, _ := pair(t)
	for _, c := range []struct {
		query   string
		option  int
		granted bool
	}{
		{"replicas=1", 0, true}, {"replicas=0", 1, true},
		{"replicas=2", 0, false}, {"replicas=2", 1, false}, {"replicas=1", 2, false}, {"replicas=0", 2, false},
		{"replicas=2", -1, false}, {"replicas=2&layout=redisson", 0, false},
	} {
		opts := &redislock.Options{Replicas: c.option}
		locks := pawl.New(locktest.Open(t, primary.URL+"?"+c.query, opts))
		lease, err := locks.Mutex("orders").TryLock(t.Context())
		if err == nil {
			lease.Unlock()
		}
		unconfirmed := err != nil && strings.Contains(err.Error(), "only 1 of 2 replicas")
		if c.granted && err != nil || !c.granted && !unconfirmed {
			t.Errorf("%s%s with the option %d: %v", testkit.ViolationIf(err == nil), c.query, c.option, err)
		}
		if opts.Replicas != c.option {
			t.Error("Open has changed its caller's options")
		}
	}
	if _, err := redislock.Open(t.Context(), primary.URL+"?replicas=1", &redislock.Options{Replicas: -2}); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("an option below -1: %v", err)
	}
}

// The primary dies right after it granted, and its replica is promoted: how often is the lock lost?
func TestReplicasOverFailovers(t *testing.T) {
	t.Parallel()
	const rounds = 3
	for _, n := range []int{0, 1} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			lost := 0
			for range rounds {
				primary, replica := pair(t)
				d := locktest.Open(t, primary.URL, &redislock.Options{Replicas: n})
				lease := locktest.Lock(t, pawl.New(d), "orders")
				primary.Kill()
				replica.Do("REPLICAOF", "NO", "ONE")
				second, err := pawl.New(locktest.Open(t, replica.URL, nil)).Mutex("orders").TryLock(t.Context())
				if err == nil {
					lost++
					if second.Token() <= lease.Token() {
						t.Errorf("VIOLATION: token %d follows %d", second.Token(), lease.Token())
					}
				} else if !errors.Is(err, pawl.ErrHeld) {
					t.Fatal(err)
				}
				replica.Kill()
			}
			t.Logf("%d of %d failovers lost the lock", lost, rounds)
			if n > 0 && lost > 0 {
				t.Errorf("VIOLATION: a hold that %d replica has confirmed was lost", n)
			}
		})
	}
}
