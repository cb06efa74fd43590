package plain_test

import (
	"bytes"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// A release that was applied, and whose response is lost, does not report the hold as lost.
func testLostResponseToRelease(t *testing.T, db rowtest.Database) {
	opts := tables.Plain{Table: "unanswered"}
	db.Create(t, opts)
	proxy := testkit.StartProxy(t, db.Server.Addr)
	var releasing atomic.Pointer[testkit.Link]
	var cut atomic.Bool
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("DELETE FROM")) {
			releasing.Store(l)
		} else if w == testkit.Down && releasing.Load() == l && cut.CompareAndSwap(false, true) {
			return testkit.Cut
		}
		return testkit.Pass
	})
	dsn := strings.Replace(db.Server.DSN, db.Server.Addr, proxy.Addr, 1)
	if db.Dialect == sqltx.PostgreSQL { // The first response is then that of the statement, and not of its preparation.
		dsn += "&default_query_exec_mode=simple_protocol"
	}
	pool, err := sql.Open(db.Server.Driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	d := tables.New(pool, db.Dialect, opts)
	defer d.Close()
	h := driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "00000000-0000-4000-8000-000000000000:1", Permits: 1,
		TTL: time.Minute}
	if err := rowtest.Try(t.Context(), d, h); err != nil {
		t.Fatal(err)
	}
	err = d.Release(t.Context(), h, driver.End{})
	if !cut.Load() || errors.Is(err, driver.ErrNotHeld) || errors.Is(err, driver.ErrNotDone) {
		t.Errorf("response lost: %v; Release returns %v, want an unknown outcome", cut.Load(), err)
	}
}
