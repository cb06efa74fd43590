package sqlite_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// lockDatabase takes the write lock, as a transaction of the application does.
func lockDatabase(t *testing.T) *sql.Tx {
	t.Helper()
	tx, err := pool(t, waitForLock+"&_txlock=immediate").Begin()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	return tx
}

// observed is a pool that calls a function before each statement without rows.
type observed struct {
	driver sqldriver.Driver
	dsn    string
	before func(statement string)
}

type sqliteConn interface {
	sqldriver.Conn
	sqldriver.ExecerContext
	sqldriver.QueryerContext
}

type observedConn struct {
	sqliteConn
	before func(statement string)
}

func (o observed) Driver() sqldriver.Driver { return o.driver }

func (o observed) Connect(context.Context) (sqldriver.Conn, error) {
	c, err := o.driver.Open(o.dsn)
	if err != nil {
		return nil, err
	}
	return observedConn{c.(sqliteConn), o.before}, nil
}

func (c observedConn) ExecContext(ctx context.Context, statement string,
	args []sqldriver.NamedValue) (sqldriver.Result, error) {
	c.before(statement)
	return c.sqliteConn.ExecContext(ctx, statement, args)
}

func observedPool(t *testing.T, before func(statement string)) *sql.DB {
	db := sql.OpenDB(observed{pool(t, "").Driver(), "file:" + fileOf(t) + "?" + waitForLock, before})
	t.Cleanup(func() { db.Close() })
	return db
}

// Between two transactions of the holder the write lock is free for some microseconds. A renewal that pauses between
// its attempts, or leaves them to SQLite's busy timeout, misses those gaps. So that the test does not depend on the
// machine's load, the gap opens when two attempts follow each other closely.
func TestRenewalFindsAShortGapBetweenTransactions(t *testing.T) {
	t.Parallel()
	const closely, inARow = 300 * time.Microsecond, 10
	for name, newDriver := range map[string]func(*sql.DB) driver.Driver{
		"sqllock": func(db *sql.DB) driver.Driver { return sqllock.New(db, sqllock.SQLite, nil) },
		"tables":  func(db *sql.DB) driver.Driver { return tables.New(db, sqllock.SQLite, tables.Plain{}) },
	} {
		t.Run(name, func(t *testing.T) {
			open(t)
			openTable(t, tables.Plain{})
			holder := newDriver(pool(t, waitForLock))
			h := hold(t, holder, driver.Exclusive, "import")
			holder.Close()

			tx := lockDatabase(t)
			var last time.Time
			var attempts int
			db := observedPool(t, func(statement string) {
				if time.Since(last) > closely {
					attempts = 0
				}
				last = time.Now()
				if statement == "BEGIN IMMEDIATE" {
					attempts++
				}
				if attempts == inARow {
					tx.Rollback()
				}
			})
			db.SetMaxOpenConns(1)
			d := newDriver(db)
			defer d.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if err := d.Renew(ctx, []driver.Hold{h})[0]; err != nil {
				t.Error(err)
			}
			tx.Rollback()
			var millis int
			if err := db.QueryRow("PRAGMA busy_timeout").Scan(&millis); err != nil || millis != 60000 {
				t.Errorf("the pool's busy timeout is now %d, %v", millis, err)
			}
		})
	}
}
