// Package silent_test runs the SQL backends over each client library of PostgreSQL while the server does not respond.
package silent_test

import (
	"context"
	"database/sql"
	"flag"
	"strings"
	"testing"

	_ "github.com/lib/pq"
	_ "github.com/uptrace/bun/driver/pgdriver"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "12") // The tests only wait.
	m.Run()
}

type backend interface {
	driver.Driver
	CreateSchema(context.Context) error
}

func TestSilentServer(t *testing.T) {
	server := sqltest.StartPostgres(t)
	backends := map[string]func(db *sql.DB, table string) backend{
		"sqllock": func(db *sql.DB, table string) backend {
			return sqllock.New(db, sqllock.PostgreSQL, &sqllock.Options{Table: table})
		},
		"tables": func(db *sql.DB, table string) backend {
			return tables.New(db, sqllock.PostgreSQL, tables.Plain{Table: table, Tokens: table + "_tokens"})
		},
	}
	faults := map[string]func(*testing.T, *testkit.Proxy, *sql.DB, backend){"failover": testFailover, "pause": testPause}
	for library, driverName := range map[string]string{"pgx": "pgx", "libpq": "postgres", "bun": "pg"} {
		for kind, open := range backends {
			for fault, test := range faults {
				name := library + "_" + kind + "_" + fault
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					proxy := testkit.StartProxy(t, server.Addr)
					db, err := sql.Open(driverName, strings.Replace(server.DSN, server.Addr, proxy.Addr, 1))
					must(t, err)
					defer db.Close()
					db.SetMaxOpenConns(3)
					d := open(db, name)
					must(t, d.CreateSchema(t.Context()))
					test(t, proxy, db, d)
				})
			}
		}
	}
}

// The open connections become silent, and new ones work.
func testFailover(t *testing.T, proxy *testkit.Proxy, db *sql.DB, d backend) {
	locks := pawl.New(d)
	lease, err := locks.Mutex("job").Lock(t.Context())
	must(t, err)
	proxy.Forget()
	testkit.MustRenew(t, lease)
	must(t, lease.Unlock())
	lease, err = locks.Mutex("job").TryLock(t.Context())
	must(t, err)
	must(t, lease.Unlock())
	testkit.Returns(t, "Close", func() { err = locks.Close() })
	must(t, err)
	testkit.Eventually(t, "no connection of the pool is in use", func() bool { return db.Stats().InUse == 0 })
}

// New connections are accepted too, and get no response.
func testPause(t *testing.T, proxy *testkit.Proxy, _ *sql.DB, d backend) {
	locks := pawl.New(d)
	_, err := locks.Mutex("job").Lock(t.Context())
	must(t, err)
	proxy.Block(testkit.Up, true)
	for _, name := range []string{"a", "b", "c"} { // The last finds no idle connection.
		testkit.Returns(t, "TryLock", func() { _, err = locks.Mutex(name).TryLock(t.Context()) })
		if err == nil {
			t.Fatal("VIOLATION: a lock was granted without the server")
		}
	}
	testkit.Returns(t, "Close", func() { locks.Close() })
	testkit.Returns(t, "the driver's Close", func() { d.Close() }) // The client stops waiting for it.
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
