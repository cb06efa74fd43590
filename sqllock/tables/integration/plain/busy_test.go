package plain_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func TestBusyClientKeepsItsLease(t *testing.T) {
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			db, layout := rowtest.Start(t, name), tables.Plain{Table: "locks", Tokens: "lock_tokens"}
			db.Create(t, layout)
			vanishtest.BusyClient(t, db.Server,
				func(url string) driver.Driver { return rowtest.Open(t, url, layout) },
				func(pool *sql.DB) driver.Driver { return tables.New(pool, db.Dialect, layout) })
		})
	}
}

func TestLocksResumeAfterAFailoverFromAHungPrimary(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"PostgreSQL", "MariaDB"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, layout := rowtest.Start(t, name), tables.Plain{Table: "locks", Tokens: "lock_tokens"}
			db.Create(t, layout)
			vanishtest.HungPrimary(t, db.Server, func(s *sqltest.Server) driver.Driver { return rowtest.Open(t, s.URL, layout) })
		})
	}
}

// The session of a forgotten connection may have inserted a row. Each retry of that call then waits for the row on the
// pool's only connection.
func TestCallThatWaitsForARowLeavesTheConnectionToARenewal(t *testing.T) {
	t.Parallel()
	db, layout := rowtest.Start(t, "PostgreSQL"), tables.Plain{Table: "locks", Tokens: "lock_tokens"}
	db.Create(t, layout)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	tx, err := db.DB.Begin()
	must(err)
	defer tx.Rollback()
	_, err = tx.Exec("INSERT INTO locks VALUES ('inserted', 'other', '2999-01-01 00:00:00')")
	must(err)

	pool := db.Server.DB()
	pool.SetMaxOpenConns(1)
	locks := pawl.New(tables.New(pool, db.Dialect, layout))
	defer locks.Close()
	lease, err := locks.With(pawl.Options{TTL: 5 * time.Second}).Mutex("held").Lock(t.Context())
	must(err)

	go locks.Mutex("inserted").Lock(t.Context())
	for end := lease.Deadline().Add(8 * time.Second); lease.Deadline().Before(end); time.Sleep(10 * time.Millisecond) {
		must(lease.Err())
	}
}
