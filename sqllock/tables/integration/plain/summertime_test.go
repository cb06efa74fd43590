package plain_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// wantEnds grants, renews and keeps holds about 20 minutes before the clocks go forward. remaining is the minutes from the
// table's clock to the end of a row, and jump is how far that clock goes forward.
func wantEnds(t *testing.T, d *tables.Driver, remaining func(name string) int, jump int) {
	t.Helper()
	defer d.Close()
	want := func(what, name string, minutes int) {
		t.Helper()
		if got := remaining(name); got < minutes-2 {
			t.Errorf("VIOLATION: %s ends in %d minutes on the table's clock, want %d", what, got, minutes)
		} else if got > minutes {
			t.Errorf("%s ends in %d minutes on the table's clock, want %d", what, got, minutes)
		}
	}

	long, short, renewed, kept := holdOf("long"), holdOf("short"), holdOf("renewed"), holdOf("kept")
	long.TTL = 40 * time.Minute
	var errs []error
	for _, h := range []driver.Hold{long, short, renewed, kept} {
		errs = append(errs, rowtest.Try(t.Context(), d, h))
	}
	short.TTL, renewed.TTL = 5*time.Minute, 30*time.Minute
	errs = append(errs, d.Renew(t.Context(), []driver.Hold{short, renewed})...)
	errs = append(errs, d.Release(t.Context(), kept, driver.End{Keep: 50 * time.Minute}))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}

	want("a grant", "long", 40+jump)
	want("a renewal that ends before the change", "short", 5)
	want("a renewal", "renewed", 30+jump)
	want("a minimum hold", "kept", 50+jump)
}

func TestStartOfSummerTimeShortensNoHold(t *testing.T) {
	t.Setenv("TZ", "Europe/Berlin")
	ahead := time.Until(time.Date(2026, time.March, 29, 0, 40, 0, 0, time.UTC)) // 01:40 in Berlin

	for name, c := range map[string]struct {
		start      func(testing.TB, time.Duration, ...string) *sqltest.Server
		dialect    sqltx.Dialect
		local, utc string
		seconds    string // from one time to another
	}{
		"PostgreSQL": {sqltest.StartPostgresAhead, sqltx.PostgreSQL, "LOCALTIMESTAMP", "(now() AT TIME ZONE 'UTC')", "EXTRACT(EPOCH FROM %[2]s - %[1]s)"},
		"MariaDB":    {sqltest.StartMariaDBAhead, sqltx.MySQL, "NOW()", "UTC_TIMESTAMP()", "TIMESTAMPDIFF(SECOND, %s, %s)"},
	} {
		t.Run(name, func(t *testing.T) {
			server := c.start(t, ahead)
			db := rowtest.Database{Dialect: c.dialect, DB: server.DB()}
			check := func(layout tables.Layout, now, table, key, end string, jump int) {
				db.Create(t, layout)
				wantEnds(t, tables.New(db.DB, c.dialect, layout), func(name string) int {
					return db.Count(t, "SELECT FLOOR("+fmt.Sprintf(c.seconds, now, end)+" / 60) FROM "+table+" WHERE "+key+" = '"+name+"'")
				}, jump)
			}
			check(tables.Plain{Table: "in_berlin"}, c.local, "in_berlin", "lock_key", "expire_time", 60)
			check(tables.Plain{Table: "in_utc", UTC: true}, c.utc, "in_utc", "lock_key", "expire_time", 0)
			check(tables.ShedLock{}, c.utc, "shedlock", "name", "lock_until", 0)
		})
	}
}

func TestPostgresWithTheSummerTimeOfAClient(t *testing.T) {
	t.Parallel()
	db := rowtest.Start(t, "PostgreSQL")
	layout := tables.ShedLock{ClientClock: rowtest.ChangingZone(t, 0, time.Now().Add(20*time.Minute), 1)}
	db.Create(t, layout)
	wantEnds(t, tables.New(db.DB, db.Dialect, layout), func(name string) int {
		return db.Count(t, "SELECT FLOOR(EXTRACT(EPOCH FROM lock_until - (now() AT TIME ZONE 'UTC')) / 60) FROM shedlock WHERE name = $1", name)
	}, 60)
}
