package redislock_test

import (
	"errors"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// When all is free and the clients are closed, one key is left, whatever was locked, however it ended.
func TestOneKeyIsLeftWhenAllIsFree(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for _, redisson := range []bool{false, true} {
		do(t, raw, "FLUSHALL")
		url := s.URL
		if redisson {
			url += "?layout=redisson"
		}
		d, other := locktest.Open(t, url, nil), locktest.Open(t, url, nil)
		for i, kind := range testkit.AllKinds {
			a := newContender(t, d, kind, "a"+strconv.Itoa(i)).get()
			rival := kind
			if kind == driver.Read {
				rival = driver.Write
			}
			w, left := newContender(t, other, rival, a.r.Name), newContender(t, d, rival, a.r.Name)
			w.refused()
			left.refused()
			left.leave()
			a.release()
			w.acquireEventually().release()
		}
		d.Close()
		other.Close()
		for _, key := range list(t, raw, "KEYS", "*") {
			// Redisson's read-write locks and semaphores number by name
			token := (strings.HasSuffix(key, ":token") || strings.HasSuffix(key, ":created")) && redisson
			// on a slow machine: a note of a request that was sent twice
			if strings.HasSuffix(key, ":due") {
				members := list(t, raw, "ZRANGE", key, "0", "-1")
				token = !slices.ContainsFunc(members, func(m string) bool { return m[0] != '!' })
			}
			// Redisson's semaphore is the number of its free permits
			free := redisson && key == "a"+strconv.Itoa(slices.Index(testkit.AllKinds, driver.Permits))
			if key != "pawl:clock" && !token && !free {
				t.Errorf("redisson %v: %q is left", redisson, key)
			}
		}
		allKeysExpire(t, raw)
	}
}

func TestCloseLeavesNothing(t *testing.T) {
	s, raw := start(t)
	do(t, raw, "PING") // the bare client starts its goroutines
	goroutines := settled()
	for range 5 {
		d, err := redislock.Open(t.Context(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		a := newContender(t, d, driver.Exclusive, "orders", lasting(time.Second)).get()
		trusted := func() bool { return a.grant.Sent.Add(a.grant.TTL).Until() > 0 }
		if err := newContender(t, d, driver.Exclusive, "orders").try(); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sa waiter: got %v, want ErrHeld", testkit.ViolationIf(err == nil && trusted()), err)
		}
		newContender(t, d, driver.Fair, "fair").get().release()
		if _, err := d.Watch(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		d.Close()
		d.Close()
		if err := a.renew(); !errors.Is(err, driver.ErrClosed) {
			t.Errorf("Renew after Close: %v", err)
		}
		if _, err := d.Enter(t.Context(), a.r); !errors.Is(err, driver.ErrClosed) ||
			!errors.Is(err, driver.ErrNotDone) {
			t.Errorf("Enter after Close: %v", err)
		}
		if number(t, raw, "EXISTS", "pawl:{orders}") != 1 {
			t.Errorf("%sClose released a hold", testkit.ViolationIf(trusted()))
		}
		do(t, raw, "FLUSHALL")
	}
	testkit.Eventually(t, "no goroutine is left", func() bool { return settled() <= goroutines })
	testkit.Eventually(t, "no connection is left", func() bool {
		return strings.TrimSpace(text(t, raw, "CLIENT", "LIST", "TYPE", "pubsub")) == ""
	})
}

func settled() int {
	time.Sleep(20 * time.Millisecond)
	return runtime.NumGoroutine()
}
