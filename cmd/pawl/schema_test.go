//go:build linux

package main

import (
	"context"
	"database/sql"
	"os/exec"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The output of pawl schema, run as one migration, is all that sqllock, fence and record need.
func TestSchemaIsAWorkingMigration(t *testing.T) {
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		testMigration(t, sqltest.StartPostgres(t).DB(), "postgres", sqllock.PostgreSQL, fence.PostgreSQL)
	})
	t.Run("MariaDB", func(t *testing.T) {
		server := sqltest.StartMariaDB(t)
		config, err := mysql.ParseDSN(server.DSN)
		if err != nil {
			t.Fatal(err)
		}
		config.MultiStatements = true
		server.DSN = config.FormatDSN()
		testMigration(t, server.DB(), "mariadb", sqllock.MySQL, fence.MySQL)
	})
}

func testMigration(t *testing.T, db *sql.DB, kind string, lockDialect sqllock.Dialect, dialect fence.Dialect) {
	ctx := t.Context()
	migration, err := exec.Command("pawl", "schema", "--dialect", kind, "--for", "locks,fence,record").Output()
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // a second run changes nothing
		if _, err := db.ExecContext(ctx, string(migration)); err != nil {
			t.Fatalf("%v\n%s", err, migration)
		}
	}
	wantRows := func(table string, want int) {
		t.Helper()
		var n int
		if err := db.QueryRowContext(ctx, "SELECT COUNT(*) FROM "+table).Scan(&n); err != nil || n != want {
			t.Errorf("%s has %d rows, %v; want %d", table, n, err, want)
		}
	}
	locks := pawl.New(sqllock.New(db, lockDialect, nil)) // unlike Open, it creates no tables
	defer locks.Close()

	wantRows("pawl_fence", 0) // fence.Do would create a missing table
	if err := fence.Do(ctx, db, locks.Mutex("stock"), func(context.Context, *sql.Tx) error { return nil }); err != nil {
		t.Error(err)
	}
	wantRows("pawl_fence", 1)

	wantRows("pawl_once", 0)
	for run := 1; run <= 2; run++ {
		first, err := record.OnceInTx(ctx, locks, db, record.Table{Dialect: dialect}, "order", time.Hour,
			func(context.Context, *sql.Tx) (int, error) { return run, nil })
		if err != nil || first != 1 {
			t.Errorf("%scall %d of OnceInTx: %d, %v; want the result of the first",
				testkit.ViolationIf(err == nil), run, first, err)
		}
	}
	wantRows("pawl_once", 1)
}
