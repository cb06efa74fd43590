package server_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Dead waiters block a free name for about as long as one dead holder would, and not for a grace period each.
func testDeadWaiters(t *testing.T, s product) {
	const ttl, dead = 2 * time.Second, 10
	join := func(d driver.Driver) *contender {
		c, err := enterAs(within(t, soon), d, driver.Fair, "dead line", ttl, true)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.place.Try(within(t, soon), 1); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("Try for what is held: %v", err)
		}
		return c
	}
	living := s.open(t)
	var took time.Duration
	for range 5 { // a busy machine may be slow now and then
		held, err := enterAs(within(t, soon), living, driver.Fair, "dead line", time.Hour, true)
		if err == nil {
			err = held.get(within(t, soon))
		}
		if err != nil {
			t.Fatal(err)
		}
		for range dead {
			d := s.open(t)
			join(d)
			d.Close()
		}
		next := join(living)
		mustRelease(t, living, held)
		free := time.Now()
		if err := next.get(within(t, 2*soon)); err != nil {
			t.Fatal(err)
		}
		took = time.Since(free)
		mustRelease(t, living, next)
		if took < 3*ttl {
			return
		}
	}
	t.Errorf("%d dead places kept the name free for %v, with a TTL of %v", dead, took, ttl)
}
