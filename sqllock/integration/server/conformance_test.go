package server_test

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestConformance is the suite on each product, and once more, for the kinds that differ most, on a pool of pgx behind
// a pooler in transaction mode.
func TestConformance(t *testing.T) {
	on(t, func(t *testing.T, s product) {
		s.open(t)
		db := s.DB() // one pool for all, since a connection costs more than a case
		db.SetMaxOpenConns(36)
		db.SetMaxIdleConns(36)
		h := s.harness(func() driver.Driver { return sqllock.New(db, s.dialect, nil) })
		h.Lost = s.dialect == sqllock.PostgreSQL
		h.Wanted = h.Lost
		if h.Lost {
			h.Delete = nil // A row that another program deletes causes no notification.
		}
		h.Denied = s.denied
		h.Stall = func(t testing.TB) func() {
			s.Stop()
			var once atomic.Bool
			return func() {
				if once.CompareAndSwap(false, true) {
					s.Cont()
				}
			}
		}
		drivertest.Run(t, h)
	})
	t.Run("PgBouncer", func(t *testing.T) {
		t.Parallel()
		s := postgres(t)
		s.open(t)
		config, err := pgxpool.ParseConfig(sqltest.StartPgBouncer(t, s.Server, "default_pool_size = 20").DSN)
		if err != nil {
			t.Fatal(err)
		}
		config.MaxConns = 36
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		h := s.harness(func() driver.Driver { return limitedKinds{sqllock.NewPgx(pool, nil)} })
		h.Kinds = someKinds
		drivertest.Run(t, h)
	})
}

// denied is a driver with a wrong password.
func (s product) denied(t testing.TB) driver.Driver {
	db, err := sql.Open(s.Driver, strings.Replace(s.DSN, s.secrets()[0], "wrong", 1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return sqllock.New(db, s.dialect, nil)
}

var someKinds = []driver.Kind{driver.Exclusive, driver.Permits}

// limitedKinds supports only some kinds, so that the suite takes less time.
type limitedKinds struct{ *sqllock.Driver }

func (d limitedKinds) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	if !slices.Contains(someKinds, r.Kind) {
		return nil, errors.ErrUnsupported
	}
	return d.Driver.Enter(ctx, r)
}

func (s product) harness(open func() driver.Driver) drivertest.Harness {
	return drivertest.Harness{
		Open:        func(testing.TB) driver.Driver { return open() },
		Kinds:       testkit.AllKinds,
		MinTTL:      minTTL,
		Together:    16,
		WriterFirst: true,
		Delete: func(t testing.TB, name string) {
			s.exec(t, "DELETE FROM "+s.table+" WHERE name = "+s.blob(name))
		},
		Secrets: s.secrets(),
	}
}
