package redislock_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// The ACLs in the package documentation are enough, and nothing in them is too much.
func TestDocumentedACL(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ redisson, evicts bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		s, raw := start(t)
		redisson := c.redisson
		if c.evicts {
			locktest.MakeCache(s, "volatile-lru")
		}
		acl, query := redistest.DocumentedACL(t, "doc.go"), ""
		needed := acl
		if redisson {
			acl, query = redistest.DocumentedACL(t, "doc.go", "for NewRedisson"), "?layout=redisson"
			needed = acl[len(needed):]
		}
		do(t, raw, append([]string{"ACL", "SETUSER", "pawl", "reset", "on", ">sesame"}, acl...)...)
		url := "redis://pawl:sesame@" + s.Addr + query
		d, other := locktest.Open(t, url, nil), locktest.Open(t, url, nil)
		for _, kind := range testkit.AllKinds {
			use(t, d, other, kind)
		}
		useResults(t, d)
		if id, _, err := d.Incarnation(t.Context()); err != nil || id == "" {
			t.Errorf("Incarnation: %q, %v", id, err)
		}
		for _, err := range d.List(t.Context(), "") {
			if err != nil {
				t.Errorf("List: %v", err)
			}
		}
		if redisson {
			fenced := locktest.Open(t, url, &redislock.Options{Fenced: true})
			newContender(t, fenced, driver.Fair, "fenced").get().release()
		}
		d.Close()
		// All of them are used; some only when something has expired, nobody waits any more, or now and then.
		rare := []string{"zremrangebyscore", "pubsub|numsub", "info", "wait", "persist"} // commands leaves INFO out
		stats := commands(t, text(t, raw, "INFO", "commandstats"))
		for _, rule := range needed {
			if c, ok := strings.CutPrefix(rule, "+"); ok && stats[c] == 0 && !slices.Contains(rare, c) {
				t.Errorf("redisson %v: %s is documented as needed, but was not used", redisson, rule)
			}
		}
		if log := do(t, raw, "ACL", "LOG"); !log.IsNil() {
			entries, _ := log.ToArray()
			for _, entry := range entries {
				e, _ := entry.AsStrMap()
				t.Errorf("redisson %v: denied: %q", redisson, e)
			}
		}
	}
}

// use does all that can be done with a kind.
func use(t *testing.T, d, other *redislock.Driver, kind driver.Kind) {
	t.Helper()
	holder := kind
	if kind == driver.Read {
		holder = driver.Write
	}
	n := "used as " + kind.String()
	a := newContender(t, d, holder, n).get()
	w, l := newContender(t, other, kind, n), newContender(t, d, kind, n)
	w.refused()
	l.refused()
	newContender(t, d, kind, n, noWait).refused()
	if err := a.renew(); err != nil {
		t.Errorf("Renew of %s: %v", kind, err)
	}
	l.leave()
	if err := d.Raise(t.Context(), a.r.Hold, a.r.Hold.Token+5); err != nil {
		t.Errorf("Raise of %s: %v", kind, err)
	}
	if r, err := d.Inspect(t.Context(), n); err != nil || len(r.Holds) != 1 {
		t.Errorf("Inspect of %s: %+v, %v", kind, r, err)
	}
	if kind == driver.Permits {
		if err := d.Resize(t.Context(), n, 2); err != nil {
			t.Errorf("Resize: %v", err)
		}
	}
	a.release()
	w.notified().acquireEventually().release()
}

// Without a privilege that it needs every kind says so, and what to do, and never that a hold is lost or a name taken.
func TestDeniedCommandIsNeverTakenForALossOrAHolder(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"hset", "pexpire", "time", "del", "exists", "set", "zadd", "get", "hdel"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			_, url := limited(t, "-"+command)
			d := locktest.Open(t, url, quiet(nil))
			failed := false
			for _, kind := range testkit.AllKinds {
				a := newContender(t, d, kind, kind.String(), noWait, lasting(time.Second))
				err := a.try()
				if err == nil {
					err = d.Release(t.Context(), a.r.Hold, driver.End{})
				}
				if err == nil {
					continue
				}
				failed = true
				if errors.Is(err, driver.ErrNotHeld) || errors.Is(err, driver.ErrHeld) ||
					errors.Is(err, driver.ErrMismatch) || !strings.Contains(err.Error(), "ACL") {
					t.Errorf("%s without %s: %v; it should say what to do", kind, command, err)
				}
			}
			if !failed {
				t.Errorf("nothing needs %s", command)
			}
		})
	}
}

// A key that the user may not touch is refused before anything is done.
func TestDeniedKeyIsRefusedBeforeAnyWrite(t *testing.T) {
	t.Parallel()
	_, url := limited(t, "resetkeys", "~app:*")
	d := locktest.Open(t, url, quiet(nil))
	for _, kind := range testkit.AllKinds[:5] {
		err := newContender(t, d, kind, "other", noWait).try()
		if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "ACL") {
			t.Errorf("%s: %v; it should match ErrDenied and say what to do", kind, err)
		}
	}
}

func TestDeniedNameEndsNoListing(t *testing.T) {
	t.Parallel()
	s, url := limited(t, "resetkeys", "~pawl:probe*", "~pawl:{z*")
	admin := locktest.Open(t, s.URL, nil)
	for _, name := range []string{"another team's", "zebra"} {
		newContender(t, admin, driver.Exclusive, name).get()
	}
	testkit.ListsBeforeError(t, locktest.Open(t, url, quiet(nil)), "zebra")

	var members []driver.Driver
	for range 3 { // One server stands for all members.
		members = append(members, locktest.Open(t, url, quiet(nil)))
	}
	quorum := redlock.New(members, nil)
	defer quorum.Close()
	testkit.ListsBeforeError(t, quorum, "zebra")
}
