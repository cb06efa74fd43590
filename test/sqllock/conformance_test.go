// Package sqlite_test tests the SQLite dialects of sqllock and sqllock/tables. It is here so that those modules require
// no SQLite driver.
package sqlite_test

import (
	"context"
	"database/sql"
	"net/url"
	"path/filepath"
	"sync"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

var files sync.Map // by testing.TB

// fileOf returns the database of a test.
func fileOf(t testing.TB) string {
	file, ok := files.Load(t)
	if !ok {
		file, _ = files.LoadOrStore(t, filepath.Join(t.TempDir(), "locks.db"))
	}
	return file.(string)
}

// escapedFileOf is [fileOf] for a URL, in which the "#" of an unnamed subtest would end the path.
func escapedFileOf(t testing.TB) string { return (&url.URL{Path: fileOf(t)}).EscapedPath() }

// open returns a driver with a pool of its own, as another process would have it.
func open(t testing.TB) *sqllock.Driver {
	t.Helper()
	d, err := sqllock.Open(context.Background(), "sqlite://"+fileOf(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// pool returns an application's pool for the database of a test.
func pool(t testing.TB, params string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+escapedFileOf(t)+"?"+params)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

const waitForLock = "_pragma=busy_timeout(60000)"

func exec(t testing.TB, statement string, args ...any) {
	t.Helper()
	if _, err := pool(t, waitForLock).Exec(statement, args...); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func TestConformance(t *testing.T) {
	t.Parallel()
	drivertest.Run(t, drivertest.Harness{
		Open:        func(t testing.TB) driver.Driver { return open(t) },
		Kinds:       testkit.AllKinds,
		MinTTL:      2 * time.Second,
		WriterFirst: true,
		Together:    12, // The database runs in this process, so on a busy machine more cases would delay each other.
		Delete:      func(t testing.TB, name string) { exec(t, "DELETE FROM pawl_lock WHERE name = ?", []byte(name)) },
	})
}

func TestClient(t *testing.T) {
	t.Parallel()
	clienttest.Run(t, clienttest.Harness{Open: func(t testing.TB) driver.Driver { return open(t) }, Kinds: testkit.AllKinds})
}
