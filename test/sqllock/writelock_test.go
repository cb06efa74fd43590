package sqlite_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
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
	db := sql.OpenDB(observed{pool(t, "").Driver(), "file:" + escapedFileOf(t) + "?" + waitForLock, before})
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

// The holder has the write lock, as it does in fence.Do. A read shows that the name is held.
func TestHeldWhileTheDatabaseIsLocked(t *testing.T) {
	holder := open(t)
	h := hold(t, holder, driver.Exclusive, "report")
	hold(t, holder, driver.Fair, "fair")
	clients := map[string]*pawl.Client{
		"Open": pawl.New(open(t)),
		"New":  pawl.New(sqllock.New(pool(t, waitForLock), sqllock.SQLite, nil)),
	}
	tx := lockDatabase(t)
	for name, locks := range clients {
		defer locks.Close()
		if _, err := locks.Mutex("report").TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("%s%s: TryLock: %v", testkit.ViolationIf(err == nil), name, err)
		}
		briefly := locks.With(pawl.Options{Wait: time.Second})
		if _, err := briefly.Mutex("report").Lock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("%s%s: Lock: %v", testkit.ViolationIf(err == nil), name, err)
		}
		if _, err := briefly.FairMutex("fair").Lock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("%s%s: Lock of a FairMutex: %v", testkit.ViolationIf(err == nil), name, err)
		}
	}

	// A waiter that was refused without a position still acquires.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	acquired := make(chan error, 1)
	go func() { acquired <- clients["New"].Mutex("report").Do(ctx, func(context.Context) error { return nil }) }()
	time.Sleep(time.Second)
	if err := errors.Join(tx.Rollback(), holder.Release(ctx, h, driver.End{}), <-acquired); err != nil {
		t.Error(err)
	}
}

// An acquisition that never got the write lock has certainly failed, and leaves nothing to clean up.
func TestTimeoutAtTheWriteLockIsCertain(t *testing.T) {
	t.Parallel()
	open(t)
	ctx, cancel := context.WithCancel(t.Context())
	returned := make(chan struct{})
	d := sqllock.New(observedPool(t, func(statement string) {
		if statement == "BEGIN IMMEDIATE" {
			cancel()
			<-returned
		}
	}), sqllock.SQLite, nil)
	defer d.Close()
	_, err := acquire(ctx, d, driver.Exclusive, "x")
	close(returned)
	if !errors.Is(err, driver.ErrNotDone) {
		t.Fatalf("got %v, want ErrNotDone", err)
	}
	if err := try(t, d, "x"); err != nil {
		t.Errorf("VIOLATION: an acquisition that was reported as not applied has taken effect: %v", err)
	}
}
