package server_test

import (
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The servers have their default limits, which give the pool of Open its usual size.
func TestBusyClientKeepsItsLease(t *testing.T) {
	test := func(t *testing.T, s product) {
		s.open(t).Close()
		vanishtest.BusyClient(t, s.Server, s.opener(t), func(db *sql.DB) driver.Driver { return sqllock.New(db, s.dialect, nil) })
	}
	t.Run("PostgreSQL", func(t *testing.T) { test(t, postgres(t, "-c", "max_connections=100")) })
	t.Run("MariaDB", func(t *testing.T) { test(t, mariadb(t, "--max-connections=151")) })
}

func TestBusyClientKeepsItsLeaseOnAPgxPool(t *testing.T) {
	s := postgres(t)
	s.open(t).Close()
	vanishtest.ForgottenUnderLoad(t, s.Server, func(t *testing.T, proxied *sqltest.Server) driver.Driver {
		pool, err := pgxpool.New(t.Context(), proxied.URL+"&pool_max_conns=4") // its smallest default
		check(t, err)
		t.Cleanup(pool.Close)
		return sqllock.NewPgx(pool, nil)
	})
}
