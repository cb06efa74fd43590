package redlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

const roundTrip = 10 * time.Millisecond

// queueOnly hides Watch, which Redis members do not trigger when a mutex is released.
type queueOnly struct {
	driver.Driver
	driver.Raiser
	driver.Incarnated
}

func equidistant(int) time.Duration { return 0 }

func mustLock(t *testing.T, c *pawl.Client) *pawl.Lease {
	t.Helper()
	l, err := c.Mutex("n").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// bubble runs f in fake time.
func bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

// inBothOrders runs f in fake time for members that order waiters by their Arrival, and for members that do not. f
// must set order on each wire.
func inBothOrders(t *testing.T, f func(t *testing.T, order func(*wire))) {
	t.Helper()
	for name, order := range map[string]func(*wire){"with Arrival": func(*wire) {}, "without Arrival": withoutArrival} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) { f(t, order) })
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustNotSucceed reports a violation if err is nil.
func mustNotSucceed(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil {
		t.Fatalf("VIOLATION: %s has succeeded", what)
	}
}

// mustNotGrant makes an attempt that must fail, and returns its error.
func mustNotGrant(t *testing.T, d driver.Driver, changes ...func(*driver.Request)) error {
	t.Helper()
	_, _, _, err := try(t, d, request(changes...))
	mustNotSucceed(t, "the attempt", err)
	return err
}

func attach(t *testing.T, d *redlock.Driver, h driver.Hold, changes ...func(*driver.Request)) (driver.Grant, error) {
	r := request(changes...)
	r.Hold = h
	return d.Attach(t.Context(), r)
}

// advanceTokens makes a member propose larger tokens than the others for a minute.
func advanceTokens(t *testing.T, m *memlock.Driver) {
	t.Helper()
	h, _ := get(t, m)
	check(t, m.Raise(t.Context(), h, h.Token+time.Minute.Microseconds()))
	check(t, m.Release(t.Context(), h, driver.End{}))
}
