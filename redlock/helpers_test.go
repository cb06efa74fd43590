package redlock_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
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
