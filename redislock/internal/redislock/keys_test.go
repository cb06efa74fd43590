package redislock

import (
	"slices"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

func TestNames(t *testing.T) {
	t.Parallel()
	const owner = "U:7"
	for _, c := range []struct{ what, got, want string }{
		{"lock channel", redissonChannel(redissonName("orders"), driver.Exclusive, ""), "redisson_lock__channel:{orders}"},
		{"fair channel", redissonChannel(redissonName("orders"), driver.Fair, owner), "redisson_lock__channel:{orders}:U:7"},
		{"read/write channel", redissonChannel(redissonName("orders"), driver.Write, ""), "redisson_rwlock:{orders}"},
		{"semaphore channel", redissonChannel(redissonName("orders"), driver.Permits, ""), "redisson_sc:{orders}"},
		{"fair queue", redissonMutexKeys(redissonName("orders"), "")[7], "redisson_lock_queue:{orders}"},
		{"fair deadlines", redissonMutexKeys(redissonName("orders"), "")[8], "redisson_lock_timeout:{orders}"},
		{"read hold", redissonRWKeys(redissonName("orders"), owner)[8], "{orders}:U:7:rwlock_timeout:1"},
		{"permit set", redissonMutexKeys(redissonName("orders"), "")[5], "{orders}:timeout"},
		{"lock channel", redissonChannel(redissonName("{t1}:orders"), driver.Exclusive, ""),
			"redisson_lock__channel:{t1}:orders"},
		{"read hold", redissonRWKeys(redissonName("{t1}:orders"), owner)[8], "{t1}:orders:U:7:rwlock_timeout:1"},
		{"permit set", redissonMutexKeys(redissonName("{t1}:orders"), "")[5], "{t1}:orders:timeout"},
		{"line", redissonMutexKeys(redissonName("orders"), "")[3], "pawl:java:{orders}:line"},
		{"line", redissonMutexKeys(redissonName("{t1}:orders"), "")[3], "pawl:java::{t1}:orders::line"},
		{"pawl's lock", ownName("pawl:", "stock:1001").keys()[0], "pawl:{stock:1001}"},
		{"pawl's line", ownName("pawl:", "stock:1001").keys()[3], "pawl:{stock:1001}:line"},
	} {
		if c.got != c.want {
			t.Errorf("%s is %q, right is %q", c.what, c.got, c.want)
		}
	}
}

// No key that is derived from one name is derived from another, or is the name of a lock; in either layout, and between
// elections of both.
func FuzzNamesNeverMeet(f *testing.F) {
	for _, n := range []string{"orders", "{orders}", "a{b", "a}b", "{a}b}", "a{}b", "{", "}", "{}", "", ":",
		"{a}:timeout", "pawl:{a}:line", "redisson_lock_queue:{a}", "\x00", "a:U:7:rwlock_timeout:1", "a}:line",
		"pawl:java:{a}"} {
		f.Add(n, "orders")
		f.Add(n, "{"+n+"}")
		f.Add(n, n+":timeout")
	}
	all := func(name, id string) []string { // no hold has the ID of another
		n := redissonName(name)
		keys := slices.Concat(redissonMutexKeys(n, ""), redissonRWKeys(n, id), redissonForms[driver.Permits].keys(n, ""))
		slices.Sort(keys)
		return append(slices.Compact(keys), ownForms[driver.Permits].keys(ownName(ownPrefix, name), "")...)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if a == b || a == "" || b == "" || derived(a) || derived(b) {
			return
		}
		keys := all(a, "U:7")
		if twice := slices.Sorted(slices.Values(keys)); len(slices.Compact(twice)) != len(keys) {
			t.Errorf("%q has a key twice: %q", a, keys)
		}
		for i, k := range all(b, "U:8") {
			if slices.Contains(keys, k) {
				t.Errorf("%q and %q share the key %q (number %d)", a, b, k, i)
			}
		}
	})
}

func TestClusterNames(t *testing.T) {
	t.Parallel()
	for name, ok := range map[string]bool{
		"orders": true, "{t1}:orders": true, "a{b}c": true, "x:{t}": true,
		"a{b": false, "a}b": false, "a{}b": false, "}{a}": false, "{}x": false,
	} {
		if server.OneSlot(name) != ok {
			t.Errorf("%q on a cluster: %v", name, !ok)
		}
	}
}

func TestPermitNames(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, id := range []string{"U:1", "U:11", "U:1/1", "V:1"} {
		for _, n := range permitNames(id, 12) {
			if len(n) != 16 || seen[n] {
				t.Errorf("permit %x of %q", n, id)
			}
			seen[n] = true
		}
	}
	if got := permitNames("00112233445566778899aabbccddeeff", 1); len(got) != 1 ||
		got[0] != "\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff" {
		t.Errorf("a foreign permit is %q", got)
	}
}
