package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A server that refuses requests for a while says "not now": nothing was done, and no hold is lost. It is so over both
// libraries.
func TestTransientRefusals(t *testing.T) {
	t.Parallel()
	nobody, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(nobody)
	for _, c := range []struct {
		code string
		args []string
		on   func(s *redistest.Server)
		off  func(s *redistest.Server)
	}{
		{"BUSY", []string{"--lua-time-limit", "50"}, func(s *redistest.Server) {
			go func() { // until it is killed
				c := redis.NewClient(&redis.Options{Addr: s.Addr, ReadTimeout: -1, MaxRetries: -1})
				defer c.Close()
				c.Eval(context.Background(), "while true do end", nil)
			}()
			testkit.Eventually(t, "BUSY", func() bool {
				_, err := s.Command("GET", "x")
				return err != nil && strings.HasPrefix(err.Error(), "BUSY")
			})
		}, func(s *redistest.Server) { s.Do("SCRIPT", "KILL") }},
		{"READONLY", nil, func(s *redistest.Server) { s.Do("REPLICAOF", host, port) }, func(s *redistest.Server) {
			s.Do("REPLICAOF", "NO", "ONE")
		}},
		{"MASTERDOWN", []string{"--replica-serve-stale-data", "no"}, func(s *redistest.Server) {
			s.Do("REPLICAOF", host, port)
		},
			func(s *redistest.Server) { s.Do("REPLICAOF", "NO", "ONE") }},
		{"MISCONF", nil, func(s *redistest.Server) { // as on a full disk
			s.Do("CONFIG", "SET", "save", "3600 1")
			os.MkdirAll(filepath.Join(s.Dir, "dump.rdb", "in the way"), 0o700)
			s.Do("BGSAVE")
			testkit.Eventually(t, "MISCONF", func() bool { _, err := s.Command("DEL", "x"); return err != nil })
		}, func(s *redistest.Server) { s.Do("CONFIG", "SET", "stop-writes-on-bgsave-error", "no") }},
		{"NOREPLICAS", nil, func(s *redistest.Server) { s.Do("CONFIG", "SET", "min-replicas-to-write", "1") },
			func(s *redistest.Server) { s.Do("CONFIG", "SET", "min-replicas-to-write", "0") }},
	} {
		t.Run(c.code, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t, c.args...)
			theirs, err := redislock.Open(t.Context(), s.URL, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { theirs.Close() })
			ds := map[string]*redislock.Driver{"rueidis": theirs,
				"go-redis": over(t, single(t, s, redis.Options{}), nil)}
			watching, stop := context.WithCancel(t.Context())
			for _, d := range ds {
				if _, err := d.Watch(watching, "orders"); err != nil {
					t.Error(err)
				}
			}
			expectTransient(t, c.code, ds, func() {
				c.on(s)
				stop()
				time.Sleep(5 * time.Second) // heartbeats and the end of a subscription meet the refusal, too
			}, func() { c.off(s) })
		})
	}
}

// expectTransient wants requests to be refused with code after on, and to work again after off.
func expectTransient(t *testing.T, code string, ds map[string]*redislock.Driver, on, off func()) {
	t.Helper()
	held := map[string]driver.Hold{}
	for what, d := range ds {
		held[what] = acquire(t, d, "{orders}"+what).Hold
	}
	on()
	for what, d := range ds {
		if err := try(d, t.Context(), "{orders}new"); !strings.Contains(fmt.Sprint(err), code) ||
			!errors.Is(err, driver.ErrNotDone) && !strings.Contains(err.Error(), "sent again") { // nobody knows then
			t.Errorf("%s: Try: %v; it should name %s and match ErrNotDone", what, err, code)
		}
		if err := d.Renew(t.Context(), []driver.Hold{held[what]})[0]; err == nil && code != "LOADING" ||
			errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("%s: Renew: %v", what, err)
		}
		if err := d.Release(t.Context(), held[what], driver.End{}); err == nil || errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("%s: Release: %v", what, err)
		}
	}
	off()
	for what, d := range ds {
		testkit.Eventually(t, what+": a renewal", func() bool {
			err := d.Renew(t.Context(), []driver.Hold{held[what]})[0]
			if errors.Is(err, driver.ErrNotHeld) {
				t.Fatalf("VIOLATION: %s: the hold was lost", what)
			}
			return err == nil
		})
		if err := d.Release(t.Context(), held[what], driver.End{}); err != nil {
			t.Errorf("%s: Release: %v", what, err)
		}
	}
}

// A full server grants nothing, and renews and releases.
func TestFullServerRenewsAndReleasesButGrantsNothing(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := over(t, single(t, s, redis.Options{}), nil)
	h := acquire(t, d, "orders").Hold
	s.Do("CONFIG", "SET", "maxmemory", "1")
	if err := try(d, t.Context(), "invoices"); !errors.Is(err, driver.ErrNotDone) ||
		!strings.Contains(err.Error(), "OOM") {
		t.Errorf("Try: %v", err)
	}
	if err := d.Renew(t.Context(), []driver.Hold{h})[0]; err != nil {
		t.Errorf("Renew: %v", err)
	}
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Errorf("Release: %v", err)
	}
}

// A server that restarts with much to load.
func TestLoadingServerRefusesRequestsForAWhile(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--key-load-delay", "10000", "--loading-process-events-interval-bytes", "1024")
	theirs, err := redislock.Open(t.Context(), s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	ds := map[string]*redislock.Driver{"rueidis": theirs, "go-redis": over(t, single(t, s, redis.Options{}), nil)}
	raw := single(t, s, redis.Options{})
	for i := range 500 {
		raw.Set(t.Context(), fmt.Sprint("filler", i), fmt.Sprint(time.Now(), strings.Repeat(fmt.Sprint(i), 500)), 0)
	}
	loaded := make(chan struct{})
	expectTransient(t, "LOADING", ds, func() {
		s.Do("SAVE")
		s.Kill()
		go func() {
			defer close(loaded)
			s.Restart()
		}()
		testkit.Eventually(t, "LOADING", func() bool {
			err := raw.Get(t.Context(), "x").Err()
			return err != nil && strings.HasPrefix(err.Error(), "LOADING")
		})
		for _, d := range ds { // connections that died are made again
			testkit.Eventually(t, "a response", func() bool {
				return strings.Contains(fmt.Sprint(try(d, t.Context(), "{orders}new")), "LOADING")
			})
		}
	}, func() { <-loaded })
}

// A cluster that serves a slot no more.
func TestClusterThatIsDownRefusesRequestsForAWhile(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, false, 60_000)
	theirs, err := redislock.Open(t.Context(), c.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	ds := map[string]*redislock.Driver{"rueidis": theirs, "go-redis": over(t, nodes(t, c), nil)}
	slot, owner := c.Slot("orders")
	expectTransient(t, "CLUSTERDOWN", ds, func() { owner.Do("CLUSTER", "DELSLOTS", fmt.Sprint(slot)) }, func() {
		owner.Do("CLUSTER", "ADDSLOTS", fmt.Sprint(slot))
	})
}
