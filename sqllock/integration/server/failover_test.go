package server_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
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

func testObserverLeavesDemotedPrimary(t *testing.T, s product) {
	roletest.Observer(t, s.Server, func(db *sql.DB) driver.Inspector { return s.on(t, db, nil) })
}

// MySQL and MariaDB let an administrator write to a read-only server, which then differs from the new primary.
func testAdministratorWritesNothing(t *testing.T, s product) {
	if s.dialect != sqllock.MySQL {
		return // PostgreSQL refuses the writes of all users.
	}
	other, admin := s.open(t), s.DB()
	checksum := func() string { return roletest.Checksum(t, admin, s.table, s.table+"_process", s.table+"_state") }
	for _, how := range roletest.Spellings(s.Server) {
		server := roletest.Start(t, s.Server, how)
		d := s.on(t, server.DB, nil)
		server.Demote()
		if try(t, d, "free") == nil {
			t.Fatalf("VIOLATION: %v: a read-only server has granted a lock", how)
		}
	}
	mustAcquire(t, other, "held", time.Hour)
	other.Close()

	var before string
	db, arm, promote := roletest.DemoteBefore(t, s.Server, func() { before = checksum() })
	d := s.on(t, db, nil)
	demoted := arm("INSERT INTO `" + s.table + "_process`")
	waiter, err := enter(t.Context(), d, "held", time.Minute, true)
	if err != nil {
		t.Fatal(err)
	}
	_, err = waiter.place.Try(within(t, soon), 1)
	mustSay(t, "a waiter", err, "read-only")
	select {
	case <-demoted:
	default:
		t.Fatal("no heartbeat was sent")
	}
	if after := checksum(); after != before {
		t.Errorf("a heartbeat has changed %s to %s", before, after)
	}
	missing := sqllock.New(db, s.dialect, &sqllock.Options{Table: "on_a_replica"})
	defer missing.Close()
	mustSay(t, "CreateSchema", missing.CreateSchema(within(t, soon)), "read-only")
	promote()
}
