package redislock_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redlock"
)

// Without a privilege that it needs every kind says so, and what to do, and never that a hold is lost or a name taken.
func TestDeniedCommands(t *testing.T) {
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
func TestDeniedKeys(t *testing.T) {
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
