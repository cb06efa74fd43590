package plain_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// inZone returns a pool whose sessions are some hours east of UTC.
func inZone(t *testing.T, db rowtest.Database, hours int) *sql.DB {
	dsn := db.Server.DSN + "&timezone=" + url.QueryEscape(fmt.Sprintf("Etc/GMT%+d", -hours))
	if db.Dialect == sqltx.MySQL {
		dsn = db.Server.DSN + "?time_zone=" + url.QueryEscape(fmt.Sprintf("'%+03d:00'", hours))
	}
	pool, err := sql.Open(db.Server.Driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pool.Close() })
	return pool
}

// In every layout and type of column, pawl and another program agree on what has expired, or pawl refuses the table.
// The other program's session is in the opposite zone, except where the layout requires the same one.
func testZones(t *testing.T, db rowtest.Database) {
	wall, instant, local, utc := "TIMESTAMP", "TIMESTAMPTZ", "now()", "(now() AT TIME ZONE 'UTC')"
	if db.Dialect == sqltx.MySQL {
		wall, instant, local, utc = "DATETIME(6)", "TIMESTAMP(6)", "NOW(6)", "UTC_TIMESTAMP(6)"
	}
	plain := tables.Plain{Table: "zones", LockKey: "name", LockValue: "locked_by", ExpireTime: "lock_until"}
	plainUTC, shedLock := plain, tables.ShedLock{Table: "zones"}
	plainUTC.UTC = true
	byClient := shedLock
	byClient.ClientClock = time.FixedZone("", 5*3600)
	for _, hours := range []int{8, -8} {
		ours, opposite := inZone(t, db, hours), inZone(t, db, -hours)
		for _, c := range []struct {
			layout      tables.Layout
			column, now string
			theirs      *sql.DB // nil: the table is refused
		}{
			{plain, wall, local, ours}, {plain, instant, local, opposite},
			{plainUTC, wall, utc, opposite}, {plainUTC, instant, utc, nil},
			{shedLock, wall, utc, opposite}, {shedLock, instant, utc, nil},
			{byClient, wall, utc + " + INTERVAL '5' HOUR", opposite}, {byClient, instant, utc, nil},
		} {
			what := fmt.Sprintf("%+v, %s, UTC%+d", c.layout, c.column, hours)
			db.Exec(t, "DROP TABLE IF EXISTS zones")
			db.Exec(t, fmt.Sprintf("CREATE TABLE zones (name VARCHAR(64) PRIMARY KEY, locked_by VARCHAR(255), "+
				"lock_until %[1]s NULL, locked_at %[1]s NULL)", c.column))
			d := tables.New(ours, db.Dialect, c.layout)
			defer d.Close()
			if c.theirs == nil {
				if err := d.Check(t.Context()); !errors.Is(err, driver.ErrInvalid) {
					t.Errorf("%s: Check returned %v, want ErrInvalid", what, err)
				}
				continue
			}
			_, err := c.theirs.Exec(fmt.Sprintf("INSERT INTO zones (name, locked_by, lock_until) VALUES "+
				"('held', 'other', %[1]s + INTERVAL '1' HOUR), ('expired', 'other', %[1]s - INTERVAL '1' HOUR)", c.now))
			if err != nil {
				t.Fatal(err)
			}
			if err := rowtest.Try(t.Context(), d, holdOf("held")); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s%s: a row that lasts another hour: %v", testkit.ViolationIf(err == nil), what, err)
			}
			if err := rowtest.Try(t.Context(), d, holdOf("expired")); err != nil {
				t.Errorf("%s: an expired row: %v", what, err)
			}
			var n int
			err = c.theirs.QueryRow(fmt.Sprintf("SELECT COUNT(*) FROM zones WHERE name = 'expired' AND "+
				"lock_until BETWEEN %[1]s AND %[1]s + INTERVAL '2' MINUTE", c.now)).Scan(&n)
			if n != 1 {
				t.Errorf("VIOLATION: %s: the other program does not see the expiry of the hold: %v", what, err)
			}
			d.Close()
		}
	}
}
