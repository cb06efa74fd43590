package redlock_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

var permanentErrors = []error{driver.ErrInvalid, errors.ErrUnsupported, driver.ErrDenied}

// misconfigured makes a member reject every request for good, sooner than the others respond.
func misconfigured(err error) func(*wire) {
	return func(w *wire) {
		w.delay = 0
		w.Break(fmt.Errorf("a wrong setting: %w", err))
	}
}

func TestMisconfiguredMinorityIsOutvoted(t *testing.T) {
	for _, permanent := range permanentErrors {
		bubble(t, func(t *testing.T) {
			q := backends(3)
			c, wires := q.client(t, equidistant)
			wires[0].set(misconfigured(permanent))
			l := mustLock(t, c)
			other, wires := q.client(t, equidistant)
			wires[0].set(misconfigured(permanent))
			wantIs(t, "a second client", tryMutex(t.Context(), other, 0), driver.ErrHeld)
			if err := l.Unlock(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRejectionIsPermanentOnlyIfNoQuorumIsLeft(t *testing.T) {
	for _, permanent := range permanentErrors {
		bubble(t, func(t *testing.T) {
			d, wires := backends(3).process(t, nil)
			wires[0].set(misconfigured(permanent))
			wires[1].set(refusing)
			_, _, _, err := try(t, d, request())
			if err == nil || driverkit.Permanent(err) {
				t.Errorf("one member rejects and one is down: got %v, want an error that is retried", err)
			}
			wantSays(t, err, "member 1: ", "a wrong setting")
			wires[1].set(misconfigured(driver.ErrDenied))
			_, _, _, err = try(t, d, request())
			wantIs(t, "two members reject", err, permanent)
		})
	}
}

func TestBadMembersAndOptionsAreRefused(t *testing.T) {
	one := memlock.New()
	fresh := func(n int) (ms []driver.Driver) {
		for range n {
			ms = append(ms, memlock.New())
		}
		return ms
	}
	for _, c := range []struct {
		members []driver.Driver
		opts    *redlock.Options
		says    string
	}{
		{nil, nil, "at least 3"},
		{fresh(1), nil, "at least 3"},
		{fresh(2), nil, "at least 3"},
		{fresh(4), nil, "take an odd number"},
		{append(fresh(2), nil), nil, "member 3 is nil"},
		{[]driver.Driver{one, memlock.New(), one}, nil, "members 1 and 3 are the same"},
		{fresh(3), &redlock.Options{NodeTimeout: -1}, "node timeout"},
		{fresh(3), &redlock.Options{MaxTTL: time.Millisecond}, "largest TTL"},
	} {
		d := redlock.New(c.members, c.opts)
		wantIs(t, "Check", d.Check(), driver.ErrInvalid)
		wantSays(t, d.Check(), c.says)
		_, err := d.Enter(t.Context(), request())
		wantIs(t, "Enter", err, driver.ErrInvalid)
		wantIs(t, "Renew", renew(t, d, request().Hold), driver.ErrInvalid)
		wantIs(t, "Release", d.Release(t.Context(), request().Hold, driver.End{}), driver.ErrInvalid)
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
	d := redlock.New(fresh(3), nil)
	defer d.Close()
	if err := d.Check(); err != nil {
		t.Error(err)
	}
	_, err := d.Enter(t.Context(), request(func(r *driver.Request) { r.TTL = time.Minute }))
	wantIs(t, "a TTL above MaxTTL", err, driver.ErrInvalid)
	wantSays(t, err, "MaxTTL")
}

// Two drivers over one backend are found out by what the backend says of itself, at the latest right after the first
// grant.
func TestOneServerAsTwoMembersIsDetected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := memlock.New(), memlock.New()
		d := redlock.New([]driver.Driver{a, b, a.Share()}, nil)
		defer d.Close()
		if _, _, _, err := try(t, d, request()); err != nil {
			wantIs(t, "the first Try", err, driver.ErrInvalid)
		}
		synctest.Wait()
		_, err := d.Enter(t.Context(), request())
		for _, err := range []error{err, d.Check()} {
			wantIs(t, "afterwards", err, driver.ErrInvalid)
			wantSays(t, err, "members 1 and 3 are the same server")
		}
	})
}
