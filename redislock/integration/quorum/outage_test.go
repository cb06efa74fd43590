package quorum_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/redlock"
)

func TestWaiterNoticesTheLossOfAMajority(t *testing.T) {
	t.Parallel()
	s := servers(t, 3)
	cases := clienttest.Cases()
	i := slices.IndexFunc(cases, func(c clienttest.Case) bool { return c.Name == "killed under a waiter" })
	cases[i].Check(t, clienttest.Harness{
		Open: func(t testing.TB) driver.Driver {
			return quorum(t, s, redlock.Options{Durable: true, NodeTimeout: time.Second})
		},
		Kinds:  []driver.Kind{driver.Exclusive},
		MinTTL: 3 * time.Second,
		Kill: func(testing.TB) func() {
			s[0].Kill()
			s[1].Kill()
			return func() {
				s[0].Restart()
				s[1].Restart()
			}
		},
	})
}
