package server_test

import (
	"context"
	"errors"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/sqllock"
)

// clientOnPool returns a client on a new pool of the caller. All such clients have the same Store string.
func (s product) clientOnPool(t *testing.T) *pawl.Client {
	d := sqllock.New(s.pool(t, ""), s.dialect, nil)
	c := pawl.New(d)
	t.Cleanup(func() { c.Close() })
	check(t, d.CreateSchema(within(t, soon)))
	return c
}

func TestAllOverPoolsOfTheCaller(t *testing.T) {
	on(t, func(t *testing.T, s product) {
		start := map[sqllock.Dialect]func(testing.TB, ...string) product{sqllock.MySQL: mariadb, sqllock.PostgreSQL: postgres}
		second := start[s.dialect](t)
		a, same, other := s.clientOnPool(t), s.clientOnPool(t), second.clientOnPool(t)

		holder, err := second.clientOnPool(t).Mutex("x").Lock(within(t, soon))
		check(t, err)
		err = pawl.All(a.Mutex("x"), other.Mutex("x")).TryDo(within(t, soon), func(context.Context) error {
			t.Error("VIOLATION: All runs beside the holder in the second database")
			return nil
		})
		if !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("TryDo beside a holder in the second database: %v", err)
		}
		check(t, holder.Unlock())

		leases, err := pawl.All(a.Semaphore("s", 5), other.Semaphore("s", 5).Weight(4),
			same.Semaphore("s", 5).Weight(2)).Lock(within(t, soon))
		check(t, err)
		defer leases.Unlock()
		if leases[0] != leases[2] {
			t.Error("two pools of one database have two leases")
		}
		for c, permits := range map[*pawl.Client]int{a: 3, other: 4} {
			info, err := c.Inspect(within(t, soon), "s")
			check(t, err)
			if len(info.Holders) != 1 || info.Holders[0].Permits != permits {
				t.Errorf("VIOLATION: the holders are %+v, want one with %d permits", info.Holders, permits)
			}
		}
	})
}
