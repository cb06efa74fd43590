package gormfence

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"regexp"
	"testing"

	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/gormfence"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// server has two databases with the same tables.
type server struct {
	*sqltest.Server // nil for SQLite
	dialect         fence.Dialect
	driver          string
	dsn, otherDSN   string
	dialector       func(gorm.ConnPool) gorm.Dialector
}

// The tests do not run in parallel, since one of them counts goroutines.

func TestPostgres(t *testing.T) {
	s := sqltest.StartPostgres(t, "-c", "deadlock_timeout=50ms")
	server{s, fence.PostgreSQL, "pgx", s.DSN, createOther(t, s), func(pool gorm.ConnPool) gorm.Dialector {
		return postgres.New(postgres.Config{Conn: pool})
	}}.test(t)
}

func TestMariaDB(t *testing.T) {
	s := sqltest.StartMariaDB(t)
	server{s, fence.MySQL, "mysql", s.DSN, createOther(t, s), func(pool gorm.ConnPool) gorm.Dialector {
		return mysql.New(mysql.Config{Conn: pool})
	}}.test(t)
}

func TestSQLite(t *testing.T) {
	t.Run("mattn", func(t *testing.T) { sqliteServer(t, mattn).test(t) })
	t.Run("modernc", func(t *testing.T) { sqliteServer(t, modernc).test(t) })
}

const mattn, modernc = "sqlite3", "sqlite" // the names of their drivers

func sqliteServer(t *testing.T, driver string) server {
	file := func() string {
		settings := map[string]string{mattn: "_synchronous=off", modernc: "_pragma=busy_timeout(5000)&_pragma=synchronous(off)"}
		return filepath.Join(t.TempDir(), "shop.db") + "?_txlock=immediate&" + settings[driver]
	}
	return server{nil, fence.SQLite, driver, file(), file(), func(pool gorm.ConnPool) gorm.Dialector {
		return sqlite.New(sqlite.Config{Conn: pool})
	}}
}

// createOther creates a second database, and returns its DSN.
func createOther(t *testing.T, s *sqltest.Server) string {
	_, err := s.DB().ExecContext(t.Context(), "CREATE DATABASE other")
	must(t, err)
	return databaseInDSN.ReplaceAllString(s.DSN, "${1}other$2")
}

var databaseInDSN = regexp.MustCompile(`(/)\w+(\?|$)`)

func (s server) test(t *testing.T) {
	tests := []struct {
		name string
		run  func(*testing.T, shop)
		on   bool
	}{
		{"statements stay in the transaction", testStatementsStay, true},
		{"one connection", testOneConnection, true},
		{"nested transaction that fails", testNestedFailure, true},
		{"ending or leaving is refused", testEndingIsRefused, true},
		{"kept handle", testKeptHandle, true},
		{"conditions of db", testConditions, true},
		{"db is not changed", testOuterIsUnchanged, true},
		{"outer db is not fenced", testOuterIsNotFenced, s.dialect != fence.SQLite},
		{"resolver", testResolver, true},
		{"sources of a resolver", testSources, true},
		{"once", testOnce, true},
		{"other tables", testOtherTables, true},
		{"claim in an own transaction", testOwnTransaction, true},
		{"stale holder", testStaleHolder, true},
		{"ignored error", testIgnoredError, true},
		{"deadlock", testDeadlock, s.dialect != fence.SQLite},
		{"rollback by SQLite", testRollbackBySQLite, s.dialect == fence.SQLite},
		{"implicit commit", testImplicitCommit, s.dialect == fence.MySQL},
		{"no leak", testNoLeak, true},
		{"killed server", testKilledServer, s.Server != nil},
	}
	for name, config := range map[string]gorm.Config{"default": {}, "PrepareStmt": {PrepareStmt: true, TranslateError: true}} {
		for _, test := range tests {
			if test.on {
				t.Run(name+"/"+test.name, func(t *testing.T) { test.run(t, s.open(t, s.dsn, config)) })
			}
		}
	}
}

// Stock has the rows 1 to 4, each with N = 0.
type Stock struct {
	ID, N  int
	Orders []Order
}

// Order calls its function as a hook.
type Order struct {
	ID, StockID int
	Hook        func(*gorm.DB) error `gorm:"-"`
}

func (o *Order) AfterCreate(tx *gorm.DB) error {
	if o.Hook == nil {
		return nil
	}
	return o.Hook(tx)
}

// shop is an application with new tables.
type shop struct {
	server
	db      *gorm.DB
	pool    *sql.DB
	backend *memlock.Driver
	locks   *pawl.Client
}

func (s server) open(t *testing.T, dsn string, config gorm.Config) shop {
	pool, err := sql.Open(s.driver, dsn)
	must(t, err)
	t.Cleanup(func() { pool.Close() })
	config.Logger, config.DisableForeignKeyConstraintWhenMigrating = logger.Discard, true
	db, err := gorm.Open(s.dialector(pool), &config)
	must(t, err)

	for _, table := range []string{"stocks", "orders", "pawl_fence", "pawl_once", "marks", "records"} {
		must(t, db.Exec("DROP TABLE IF EXISTS "+table).Error)
	}
	must(t, db.Migrator().CreateTable(&Stock{}, &Order{}))
	must(t, db.Exec("INSERT INTO stocks (id, n) VALUES (1, 0), (2, 0), (3, 0), (4, 0)").Error)

	backend := memlock.New()
	locks := pawl.New(backend)
	t.Cleanup(func() { locks.Close() })
	return shop{s, db, pool, backend, locks}
}

func (s shop) do(t *testing.T, f func(tx *gorm.DB) error) error {
	return gormfence.Do(t.Context(), s.db, s.locks.Mutex("stock"), func(_ context.Context, tx *gorm.DB) error { return f(tx) })
}

func (s shop) number(t *testing.T, query string) (n int) {
	t.Helper()
	must(t, s.pool.QueryRowContext(t.Context(), query).Scan(&n))
	return n
}

// wantChanges checks the committed work: the sum of the stocks and the number of orders together.
func (s shop) wantChanges(t *testing.T, when string, want int) {
	t.Helper()
	if got := s.number(t, "SELECT (SELECT SUM(n) FROM stocks) + (SELECT COUNT(*) FROM orders)"); got != want {
		t.Errorf("VIOLATION: %s, %d changes are committed, want %d", when, got, want)
	}
}

// add makes one change.
func add(tx *gorm.DB) error { return addTo(tx, 1) }

func addTo(tx *gorm.DB, id int) error {
	return tx.Model(&Stock{ID: id}).Update("n", gorm.Expr("n + 1")).Error
}

func prepared(tx *gorm.DB) *gorm.DB { return tx.Session(&gorm.Session{PrepareStmt: true}) }

var errDeclined = errors.New("payment declined")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
