package redislock_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// In Redisson's layout the name is the key, so it may be the application's. No request deletes or resets it.
func TestForeignKeysSurvive(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := openRedisson(t, s.URL, nil)
	for _, write := range [][]string{
		{"SET", "k", "42"},
		{"SET", "k", "42", "EX", "3600"},
		{"HSET", "k", "owner", "ann", "used", "0"},
		{"HSET", "k", "kind", "permits", "limit", "1", "used", "0"},
	} {
		for _, createdBefore := range []bool{false, true} {
			for _, kind := range testkit.AllKinds[:5] {
				do(t, raw, "FLUSHALL")
				if createdBefore { // pawl's marker is left from a semaphore of that name
					newContender(t, d, driver.Permits, "k").get().release()
					do(t, raw, "DEL", "k")
				}
				do(t, raw, write...)
				before := text(t, raw, "DUMP", "k")
				a := newContender(t, d, kind, "k", noWait)
				if err := a.try(); err == nil && kind == driver.Permits { // any integer may be Redisson's semaphore
					a.release()
				} else if !errors.Is(err, driver.ErrMismatch) {
					t.Errorf("%s%s after %q: %v, want ErrMismatch", testkit.ViolationIf(err == nil), kind, write, err)
				}
				d.Resize(t.Context(), "k", 7)
				if number(t, raw, "EXISTS", "k") == 0 || text(t, raw, "DUMP", "k") != before {
					t.Errorf("VIOLATION: %s deleted or changed the key of %q", kind, write)
				}
			}
		}
	}
}

// Options.Prefix may be that of the application, which may have keys with the names of those that belong to no lock.
func TestPrefixSparesTheApplicationsKeys(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, &redislock.Options{Prefix: "shop:"})
	micros := strconv.FormatInt(time.Now().Add(-time.Hour).UnixMicro(), 10)
	for _, write := range [][]string{{"SET", "mine"}, {"SET", "mine", "EX", "3600"}, {"SET", "42", "EX", "3600"},
		{"SET", micros}, {"HSET", "f", "v"}} {
		do(t, raw, "FLUSHALL")
		keys := []string{"shop:probe", "shop:clock"}
		for _, key := range keys {
			do(t, raw, append([]string{write[0], key}, write[1:]...)...)
		}
		value, expires := text(t, raw, "DUMP", keys[0]), slices.Contains(write, "EX")
		for _, kind := range testkit.AllKinds {
			first := newContender(t, d, kind, kind.String(), noWait).get()
			first.release()
			second := newContender(t, d, kind, kind.String()).get()
			second.release()
			if second.grant.Token <= first.grant.Token {
				t.Errorf("VIOLATION: %q: token %d follows %d", write, second.grant.Token, first.grant.Token)
			}
		}
		warned := slices.ContainsFunc(d.Examine(t.Context(), time.Minute), func(f driver.Finding) bool {
			return f.Check == "keys"
		})
		if !warned {
			t.Errorf("%q: Examine does not report the clock key", write)
		}
		for _, key := range keys {
			left := number(t, raw, "TTL", key)
			if left == -2 || left > 3600 || expires != (left > 0) || text(t, raw, "DUMP", key) != value {
				t.Errorf("VIOLATION: %s, made by %q, was deleted or changed; its TTL is %d", key, write, left)
			}
		}
	}
}

// The application's keys look like an index of expired backups, and like the marker of a restart.
func TestPrefixSparesKeysThatAreNamedLikeBackups(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	locktest.MakeCache(s, "volatile-lru")
	do(t, raw, "ZADD", "shop:backups", "1700000000", "monday")
	do(t, raw, "MSET", "shop:backups:monday", "mine", "shop:restarted", "mine")
	d := locktest.Open(t, s.URL, &redislock.Options{Prefix: "shop:"})
	if err := d.PutResult(t.Context(), "payment", []byte("1"), time.Millisecond); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a sweep", func() bool { return !strings.Contains(s.Do("KEYS", "*"), "{payment}") })
	if number(t, raw, "EXISTS", "shop:backups", "shop:backups:monday", "shop:restarted") != 3 {
		t.Fatal("VIOLATION: a sweep has deleted the application's keys")
	}
	newContender(t, d, driver.Exclusive, "orders", noWait).get().release()
}

func TestMigrationSparesTheApplicationsKeys(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, &redislock.Options{Prefix: "shop:"})
	for _, key := range []string{"shop:clock", "shop:migrated"} {
		do(t, raw, "FLUSHALL")
		do(t, raw, "SET", "pawl_clock:", strconv.FormatInt(time.Now().UnixMicro(), 10), "EX", "3600")
		do(t, raw, "SET", key, "1")
		var states []migration.State
		d.Migrate(t.Context(), false, func(item migration.Item) { states = append(states, item.State) })
		if got := text(t, raw, "GET", key); got != "1" || !slices.Equal(states, []migration.State{migration.Conflict}) {
			t.Errorf("%s%s is now %q, and the migration reports %v", testkit.ViolationIf(got != "1"), key, got, states)
		}
	}
}

// The application's own keys are no locks, and no lock is one of them.
func TestLocksNeverUseKeysOfTheApplication(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	do(t, raw, "SET", "stock:1001", "41")
	own, java := locktest.Open(t, s.URL, nil), openRedisson(t, s.URL, nil)
	for _, kind := range testkit.AllKinds {
		a := newContender(t, own, kind, "stock:1001").get()
		do(t, raw, "DEL", "stock:1001")
		do(t, raw, "SET", "stock:1001", "40")
		if err := a.renew(); err != nil {
			t.Errorf("VIOLATION: %s: a change of the application's key took the lock away: %v", kind, err)
		}
		a.release()
		if kind >= driver.Leader {
			newContender(t, java, kind, "stock:1001").get().release()
		}
	}
	if got := text(t, raw, "GET", "stock:1001"); got != "40" {
		t.Errorf("VIOLATION: the application's key holds %q", got)
	}
}

// Whatever somebody writes into the clock key, names go on.
func TestLocksWorkWhateverTheClockKeyHolds(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, plant := range [][]string{{"SET", "x"}, {"SET", ""}, {"SET", "9223372036854775807"}, {"SET", "123"},
		{"RPUSH", "x"}, {"HSET", "f", "v"}} {
		do(t, raw, "DEL", "pawl:clock")
		do(t, raw, append([]string{plant[0], "pawl:clock"}, plant[1:]...)...)
		var last int64
		for range 3 {
			a := newContender(t, d, driver.Exclusive, "orders").get()
			if a.grant.Token <= last || a.grant.Token > time.Now().Add(time.Minute).UnixMicro() {
				t.Errorf("VIOLATION: %q: token %d follows %d", plant, a.grant.Token, last)
			}
			last = a.grant.Token
			a.release()
		}
	}
}

// What pawl cannot read in its own namespace, such as an entry of a later version, is never taken for free.
func TestUnknownEntriesAreNotFree(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, write := range [][]string{
		{"HSET", "pawl:{k}", "kind", "barrier", "used", "0"},
		{"HSET", "pawl:{k}", "kind", "permits"},
		{"SET", "pawl:{k}", "v3"},
		{"SET", "pawl:{k}:token", "v3 17"},
	} {
		do(t, raw, "FLUSHALL")
		do(t, raw, write...)
		for _, kind := range testkit.AllKinds {
			if err := newContender(t, d, kind, "k", noWait).try(); !errors.Is(err, driver.ErrMismatch) &&
				!errors.Is(err, driver.ErrInvalid) {
				t.Errorf("VIOLATION: %s after %q: %v", kind, write, err)
			}
		}
		r, err := d.Inspect(t.Context(), "k")
		if text := fmt.Sprint(write); err == nil && len(r.Holds) == 0 && !strings.Contains(text, ":token") &&
			!strings.Contains(text, "permits") {
			t.Errorf("after %q, Inspect shows a free name", write)
		}
	}
}
