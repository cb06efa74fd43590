package server_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/sqllock"
)

// fill takes n connections from a pool, runs statements on each, and calls f before it returns them.
func fill(t testing.TB, db *sql.DB, n int, f func(), statements ...string) {
	t.Helper()
	for range n {
		c, err := db.Conn(within(t, soon))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, statement := range statements {
			if _, err := c.ExecContext(within(t, soon), statement); err != nil {
				t.Fatal(err)
			}
		}
	}
	f()
}

// After a failover the pooled connections are read-only and new ones are not. No call fails because of that.
func testDemotedConnections(t *testing.T, s product) {
	const pooled = 5
	demote := "SET SESSION TRANSACTION READ ONLY"
	if s.dialect == sqllock.PostgreSQL {
		demote = "SET default_transaction_read_only = on"
	}
	check := func(d *sqllock.Driver, failOver func()) {
		failOver()
		c := mustAcquire(t, d, "x", time.Minute)
		failOver()
		if err := renew(t, d, c); err != nil {
			t.Errorf("Renew: %v", err)
		}
		failOver()
		mustRelease(t, d, c)
	}
	db := s.pool(t, "")
	db.SetMaxIdleConns(pooled)
	check(s.on(t, db, nil), func() { fill(t, db, pooled, func() {}, demote) })
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	pool, err := pgxpool.New(t.Context(), s.DSN+"&pool_max_conns=8")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	d := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
	t.Cleanup(func() { d.Close() })
	check(d, func() {
		for range pooled {
			c, err := pool.Acquire(within(t, soon))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Release()
			if _, err := c.Exec(within(t, soon), demote); err != nil {
				t.Fatal(err)
			}
		}
	})
}
