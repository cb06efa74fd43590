package plain_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// The session is checked when the table is first read. A renewal must not be acknowledged without a commit if
// autocommit is turned off after that.
func testNoWriteIsAcknowledgedWithoutAutocommit(t *testing.T, db rowtest.Database) {
	opts := tables.Plain{Table: "uncommitted"}
	db.Create(t, opts)
	pool := db.Server.DB()
	defer pool.Close()
	pool.SetMaxOpenConns(1)
	d := tables.New(pool, db.Dialect, opts)
	defer d.Close()
	h := driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "00000000-0000-4000-8000-000000000000:1", Permits: 1,
		TTL: time.Minute}
	if err := rowtest.Try(t.Context(), d, h); err != nil {
		t.Fatal(err)
	}
	if _, err := pool.Exec("SET autocommit = 0"); err != nil {
		t.Fatal(err)
	}
	if err := d.Renew(t.Context(), []driver.Hold{h})[0]; err == nil {
		t.Error("VIOLATION: a renewal in a session that does not commit was acknowledged")
	}
}
