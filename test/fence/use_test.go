package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// This file tests "Use several schemas" of docs/operations/sql.md on MySQL, for all of pawl's tables. Two replicas share their pools
// with pawl, and have last run USE for different tenants.

// tenants has the pools of those replicas.
type tenants struct{ a, b *sql.DB }

// eachQualifier runs f with table names that lack a database, which shows the fault, and with the remedy.
func eachQualifier(t *testing.T, f func(t *testing.T, pools tenants, qualifier string)) {
	t.Parallel()
	server := sqltest.StartMariaDB(t)
	pools := tenants{poolAfterUse(t, server, "tenant_a"), poolAfterUse(t, server, "tenant_b")}
	t.Run("unqualified", func(t *testing.T) { f(t, pools, "") })
	t.Run("qualified", func(t *testing.T) { f(t, pools, "pawl.") })
}

// poolAfterUse creates a tenant's database, and returns a pool whose only connection has changed to it.
func poolAfterUse(t *testing.T, server *sqltest.Server, tenant string) *sql.DB {
	db, err := sql.Open(server.Driver, server.DSN)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)

	for _, statement := range []string{"CREATE DATABASE ", "USE "} {
		_, err := db.ExecContext(t.Context(), statement+tenant)
		must(t, err)
	}
	return db
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func clientOf(t *testing.T, d driver.Driver) *pawl.Client {
	locks := pawl.New(d)
	t.Cleanup(func() { locks.Close() })
	return locks
}

// wantShared checks that the second replica has seen what the first did if, and only if, the tables are qualified.
func wantShared(t *testing.T, qualifier, what string, seen bool) {
	t.Helper()
	switch {
	case qualifier != "" && !seen:
		t.Errorf("VIOLATION: the second replica has missed %s", what)
	case qualifier == "" && seen:
		t.Errorf("the second replica has seen %s in another database: is the manual still true?", what)
	}
}

// lockTables is a driver that can create its tables.
type lockTables interface {
	driver.Driver
	CreateSchema(context.Context) error
}

func TestLocksAfterUse(t *testing.T) {
	layouts := map[string]func(db *sql.DB, qualifier string) lockTables{
		"own": func(db *sql.DB, qualifier string) lockTables {
			return sqllock.New(db, sqllock.MySQL, &sqllock.Options{Table: qualifier + "pawl_lock"})
		},
		"shedlock": func(db *sql.DB, qualifier string) lockTables {
			return tables.New(db, sqltx.MySQL, tables.ShedLock{Table: qualifier + "shedlock", Tokens: qualifier + "shedlock_tokens"})
		},
		"plain": func(db *sql.DB, qualifier string) lockTables {
			return tables.New(db, sqltx.MySQL, tables.Plain{Table: qualifier + "distributed_lock", Tokens: qualifier + "lock_tokens"})
		},
	}

	eachQualifier(t, func(t *testing.T, pools tenants, qualifier string) {
		for layout, newDriver := range layouts {
			t.Run(layout, func(t *testing.T) {
				mutexOf := func(db *sql.DB) *pawl.Mutex {
					d := newDriver(db, qualifier)
					must(t, d.CreateSchema(t.Context()))
					return clientOf(t, d).Mutex("report")
				}
				first, second := mutexOf(pools.a), mutexOf(pools.b)
				checkMutexes(t, qualifier, first, second)
			})
		}
	})
}

func checkMutexes(t *testing.T, qualifier string, first, second *pawl.Mutex) {
	held, err := first.Lock(t.Context())
	must(t, err)
	defer held.Unlock()

	err = second.TryDo(t.Context(), func(context.Context) error { return nil })
	refused := errors.Is(err, pawl.ErrHeld)
	if !refused {
		must(t, err)
	}
	wantShared(t, qualifier, "the hold", refused)

	must(t, held.Unlock())
	next, err := second.Lock(t.Context())
	must(t, err)
	defer next.Unlock()
	if qualifier != "" && next.Token() <= held.Token() {
		t.Errorf("VIOLATION: token %d after %d", next.Token(), held.Token())
	}
}

// The locks are in two backends, so that the older holder does not notice the newer one. The tokens of both follow the clock.
func TestFenceAfterUse(t *testing.T) {
	eachQualifier(t, func(t *testing.T, pools tenants, qualifier string) {
		marks := fence.Table{Name: qualifier + "pawl_fence"}
		nothing := func(context.Context, *sql.Tx) error { return nil }
		older, newer := clientOf(t, memlock.New()).Mutex("stock"), clientOf(t, memlock.New()).Mutex("stock")
		stale, err := older.Lock(t.Context())
		must(t, err)
		defer stale.Unlock()
		must(t, marks.Do(t.Context(), pools.a, newer, nothing))

		err = marks.Do(stale.Context(t.Context()), pools.b, older, nothing)
		rejected := errors.Is(err, fence.ErrStale)
		if !rejected {
			must(t, err)
		}
		wantShared(t, qualifier, "the claim", rejected)
	})
}

// The locks are in two backends, so that only the record can prevent a second run.
func TestRecordAfterUse(t *testing.T) {
	eachQualifier(t, func(t *testing.T, pools tenants, qualifier string) {
		records := record.Table{Dialect: fence.MySQL, Name: qualifier + "pawl_once"}
		create, err := records.CreateTable()
		must(t, err)

		runs := 0
		for _, db := range []*sql.DB{pools.a, pools.b} {
			_, err := db.ExecContext(t.Context(), create)
			must(t, err)
			_, err = record.OnceInTx(t.Context(), clientOf(t, memlock.New()), db, records, "order", time.Hour,
				func(context.Context, *sql.Tx) (int, error) {
					runs++
					return runs, nil
				})
			must(t, err)
		}
		wantShared(t, qualifier, "the record", runs == 1)
	})
}

// changeTenant makes the only connection of a pool another tenant's.
func changeTenant(t *testing.T, db *sql.DB, dialect sqltx.Dialect, tenant string) {
	statement := "USE " + tenant
	if dialect == sqltx.PostgreSQL {
		statement = "SET search_path = " + tenant + ", public"
	}
	_, err := db.ExecContext(t.Context(), statement)
	must(t, err)
}

func TestOneDriverStaysOnItsTables(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) { testOneDriver(t, sqltest.StartMariaDB(t), sqltx.MySQL) })
	t.Run("PostgreSQL", func(t *testing.T) { testOneDriver(t, sqltest.StartPostgres(t), sqltx.PostgreSQL) })
}

func testOneDriver(t *testing.T, server *sqltest.Server, dialect sqltx.Dialect) {
	db := server.DB()
	db.SetMaxOpenConns(1)
	for _, tenant := range []string{"a", "b"} {
		_, err := db.Exec("CREATE SCHEMA " + tenant)
		must(t, err)
		changeTenant(t, db, dialect, tenant)
		createAll(t, db, dialect)
	}

	for name, newDriver := range lockDrivers {
		d := newDriver(db, dialect)
		defer d.Close()
		changeTenant(t, db, dialect, "a")
		held, err := acquireDirectly(t.Context(), d, "held", "1")
		must(t, err)
		freed, err := acquireDirectly(t.Context(), d, "freed", "2")
		must(t, errors.Join(err, d.Release(t.Context(), freed, driver.End{})))

		changeTenant(t, db, dialect, "b")
		_, again := acquireDirectly(t.Context(), d, "held", "3")
		_, ofFreed := acquireDirectly(t.Context(), d, "freed", "4")
		_, ofNew := acquireDirectly(t.Context(), d, "new", "5")
		_, inspected := d.(driver.Inspector).Inspect(t.Context(), "held")
		for what, err := range map[string]error{"a held name": again, "a freed name": ofFreed, "a new name": ofNew, "Inspect": inspected} {
			if err == nil || !strings.Contains(err.Error(), `Name the same schema in all processes, as in "a.`) || errors.Is(err, driver.ErrInvalid) {
				t.Errorf("%s%s: %s, on the connection of another tenant: %v", testkit.ViolationIf(err == nil), name, what, err)
			}
		}
		if err := d.Renew(t.Context(), []driver.Hold{held})[0]; err == nil || errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("%s: a renewal on the connection of another tenant: %v", name, err)
		}

		changeTenant(t, db, dialect, "a") // Only those calls have failed.
		must(t, d.Renew(t.Context(), []driver.Hold{held})[0])
		must(t, d.Release(t.Context(), held, driver.End{}))
	}

	var rows int
	must(t, db.QueryRow("SELECT (SELECT COUNT(*) FROM b.pawl_lock) + (SELECT COUNT(*) FROM b.shedlock)").Scan(&rows))
	if rows > 0 {
		t.Errorf("VIOLATION: the other tenant's tables have %d rows", rows)
	}
}

// Each tenant's search_path ends with the schema of the tables, which are later moved.
func TestPostgresTenantsShareTablesInPublic(t *testing.T) {
	t.Parallel()
	db := sqltest.StartPostgres(t).DB()
	db.SetMaxOpenConns(1)
	createAll(t, db, sqltx.PostgreSQL)
	_, err := db.Exec("CREATE SCHEMA a; CREATE SCHEMA b")
	must(t, err)

	var drivers []driver.Driver
	changeTenant(t, db, sqltx.PostgreSQL, "a")
	for _, newDriver := range lockDrivers {
		d := newDriver(db, sqltx.PostgreSQL)
		defer d.Close()
		_, err := acquireDirectly(t.Context(), d, "x", "1")
		must(t, err)
		drivers = append(drivers, d)
	}

	changeTenant(t, db, sqltx.PostgreSQL, "b")
	for _, change := range []string{"SELECT", "ALTER TABLE pawl_lock SET SCHEMA b; ALTER TABLE shedlock SET SCHEMA b"} {
		_, err := db.Exec(change)
		must(t, err)
		for _, d := range drivers {
			if _, err := acquireDirectly(t.Context(), d, "x", "2"); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%safter %s: %v", testkit.ViolationIf(err == nil), change, err)
			}
		}
	}
}
