package orm

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"testing"

	_ "github.com/lib/pq"
	_ "github.com/uptrace/bun/driver/pgdriver"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/guardtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func TestPostgres(t *testing.T) {
	t.Parallel()
	s := sqltest.StartPostgres(t)
	for _, driver := range []string{"pgx", "postgres", "pg"} { // pgx, lib/pq, bun's pgdriver
		t.Run(driver, func(t *testing.T) {
			d := open(t, s, driver, fence.PostgreSQL)
			d.errors(t)
			if driver == "postgres" {
				d.run(t, "libraries", testLibPQStillNeedsItsWorkarounds)
			}
			d.run(t, "bun", testBun)
			d.run(t, "sqlc", testSqlc)
			if driver != "pg" {
				d.run(t, "sqlx", testSqlx)
				d.run(t, "ent", testEnt)
			}
		})
	}
}

func TestMariaDB(t *testing.T) {
	t.Parallel()
	d := open(t, sqltest.StartMariaDB(t), "mysql", fence.MySQL)
	d.errors(t)
	d.run(t, "sqlx", testSqlx)
	d.run(t, "ent", testEnt)
}

// Stock is a row of the table stock.
type Stock struct{ ID, N int }

// shop sells one item through a library, in the two ways that the examples show.
type shop interface {
	sellInDo(ctx context.Context, lock *pawl.Mutex) error
	sellInOwnTx(ctx context.Context, lease fence.Lease) error
}

type failKey struct{}

var errDeclined = errors.New("payment declined")

// afterWrite lets a test fail a sale after its write, which must then be rolled back.
func afterWrite(ctx context.Context, err error) error {
	if err == nil && ctx.Value(failKey{}) != nil {
		return errDeclined
	}
	return err
}

type database struct {
	*sql.DB
	driver string
	marks  fence.Table
	locks  *pawl.Client
}

// open connects to a database that has only the table stock.
func open(t *testing.T, s *sqltest.Server, driver string, dialect fence.Dialect) database {
	db, err := sql.Open(driver, s.DSN)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	d := database{db, driver, fence.Table{Dialect: dialect}, pawl.New(memlock.New())}
	t.Cleanup(func() { d.locks.Close() })
	d.exec(t, "DROP TABLE IF EXISTS stock, seats, pawl_fence, pawl_once",
		"CREATE TABLE stock (id integer PRIMARY KEY, n integer NOT NULL)", "INSERT INTO stock VALUES (1, 0), (2, 0)")
	return d
}

func (d database) run(t *testing.T, name string, f func(*testing.T, database)) {
	t.Run(name, func(t *testing.T) { f(t, d) })
}

func (d database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, s := range statements {
		_, err := d.ExecContext(t.Context(), s)
		must(t, err)
	}
}

func (d database) wantStock(t *testing.T, when string, want int) {
	t.Helper()
	var n int
	must(t, d.QueryRowContext(t.Context(), "SELECT n FROM stock WHERE id = 1").Scan(&n))
	if n != want {
		t.Errorf("VIOLATION: %s the stock is %d, want %d", when, n, want)
	}
}

// check verifies that a shop's writes are inside the fenced transaction.
func (d database) check(t *testing.T, s shop) {
	ctx, lock := t.Context(), d.locks.Mutex(t.Name())
	d.exec(t, "UPDATE stock SET n = 100")
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() {
			if err := s.sellInDo(ctx, lock); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	d.wantStock(t, "after ten sales", 90)

	failing := context.WithValue(ctx, failKey{}, true)
	if err := s.sellInDo(failing, lock); !errors.Is(err, errDeclined) {
		t.Errorf("a failed sale in Do: got %v", err)
	}
	d.wantStock(t, "after a failed sale in Do", 90)

	lease, err := lock.Lock(ctx)
	must(t, err)
	defer lease.Unlock()
	must(t, s.sellInOwnTx(ctx, lease))
	if err := s.sellInOwnTx(failing, lease); !errors.Is(err, errDeclined) {
		t.Errorf("a failed sale in its own transaction: got %v", err)
	}
	d.wantStock(t, "after one sale and one failure in its own transaction", 89)

	paused := guardtest.Freeze(lease)
	must(t, lease.Unlock())
	must(t, s.sellInDo(ctx, lock))
	if err := s.sellInOwnTx(ctx, paused); !errors.Is(err, fence.ErrStale) {
		t.Errorf("%sa paused holder: got %v, want ErrStale", testkit.ViolationIf(err == nil), err)
	}
	d.wantStock(t, "after a paused holder's sale", 88)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
