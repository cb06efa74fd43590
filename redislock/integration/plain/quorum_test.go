package plain_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/redlock"
)

// mutexes refuses other kinds at Enter, as the suite wants it. A quorum learns what its members do not carry at the
// first Try.
type mutexes struct{ *redlock.Driver }

func (d mutexes) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if r.Kind != driver.Exclusive {
		return nil, errors.ErrUnsupported
	}
	return d.Driver.Enter(ctx, r)
}

// A quorum over servers with plain strings keeps the rules of any other, and is notified of releases by its members.
func TestConformanceOfQuorum(t *testing.T) {
	t.Parallel()
	var servers []*redistest.Server
	for range 3 {
		servers = append(servers, redistest.Start(t))
	}
	drivertest.Run(t, drivertest.Harness{
		Open: func(t testing.TB) driver.Driver {
			var members []driver.Driver
			for _, s := range servers {
				p, err := plain.Open(t.Context(), s.URL, &plain.Options{Fenced: true})
				if err != nil {
					t.Fatal(err)
				}
				members = append(members, p)
			}
			q := redlock.New(members, &redlock.Options{Durable: true, NodeTimeout: time.Second})
			t.Cleanup(func() { q.Close() })
			return mutexes{q}
		},
		Kinds:  []driver.Kind{driver.Exclusive},
		MinTTL: 3 * time.Second,
	})
}
