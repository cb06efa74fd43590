package quorum_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// The restart check is part of the request that stores the token, so that an acquisition needs one connection to a
// member at a time. A member that may have shards gets an INFO of its own.
func TestConfirmationIsOneRequest(t *testing.T) {
	t.Parallel()
	s := servers(t, 3)
	for _, noMerging := range []bool{false, true} {
		var infos atomic.Int32
		var members []driver.Driver
		for _, server := range s {
			network := testkit.StartProxy(t, server.Addr)
			network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
				if w == testkit.Up && bytes.Contains(data, []byte("*1\r\n$4\r\nINFO\r\n")) {
					infos.Add(1)
				}
				return testkit.Pass
			})
			d, err := redislock.Open(t.Context(), "redis://"+network.Addr, &redislock.Options{NoMerging: noMerging})
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, d)
		}
		const maxTTL = 2 * time.Second
		locks := pawl.New(redlock.New(members, &redlock.Options{MaxTTL: maxTTL})).With(pawl.Options{TTL: maxTTL})
		locktest.Lock(t, locks, "orders").Unlock()
		locks.Close()
		if n := infos.Load(); (n > 0) != noMerging {
			t.Errorf("NoMerging %v: %d INFO commands", noMerging, n)
		}
	}
}

func TestRaiseAndIncarnation(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d, err := redislock.Open(t.Context(), s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	h := driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: "client:1", TTL: time.Minute, Permits: 1}
	place, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		t.Fatal(err)
	}
	g, err := place.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	check := func(when string, want error) {
		id, age, err := d.RaiseAndIncarnation(t.Context(), h, g.Token+1)
		if !errors.Is(err, want) {
			t.Fatalf("%s%s: got %v, want %v", testkit.ViolationIf(err == nil), when, err, want)
		}
		wantID, most, err := d.Incarnation(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if id != wantID || age > most || seen[id] {
			t.Errorf("VIOLATION: %s: incarnation %q of age %v, want the new %q of at most %v", when, id, age, wantID, most)
		}
		seen[id] = true
	}
	check("at first", nil)
	s.Do("REPLICAOF", "127.0.0.1", s.Addr[len("127.0.0.1:"):]) // of itself, which keeps its data
	s.Do("REPLICAOF", "NO", "ONE")
	check("after a promotion", nil)
	s.Restart()
	check("after a restart", driver.ErrNotHeld)
}
