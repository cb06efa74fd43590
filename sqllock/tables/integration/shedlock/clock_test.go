package shedlock_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// insertRow replaces all rows with one whose times are readings of a wall clock in UTC.
func insertRow(t *testing.T, db rowtest.Database, by string, at, until time.Time) {
	db.Exec(t, "DELETE FROM shedlock")
	db.Exec(t, fmt.Sprintf("INSERT INTO shedlock (name, locked_by, locked_at, lock_until) VALUES ('nightly', '%s', '%s', '%s')",
		by, at.UTC().Format(time.DateTime), until.UTC().Format(time.DateTime)))
}

func firstUse(t *testing.T, db rowtest.Database, layout tables.ShedLock) error {
	d := tables.New(db.DB, db.Dialect, layout)
	defer d.Close()
	return lock(t, d, "report")
}

func TestRowThatWasLockedInTheFuture(t *testing.T) {
	rowtest.Each(t, func(t *testing.T, db rowtest.Database) {
		db.Create(t, tables.ShedLock{})
		now := time.Now()
		inShanghai := now.Add(8*time.Hour + 10*time.Second)
		insertRow(t, db, "jvm", inShanghai, inShanghai)

		words := []string{`"nightly"`, "8h0m0s in the future", "ClientClock"}
		testkit.WantClass(t, "a lock", firstUse(t, db, tables.ShedLock{}), pawl.ErrInvalid, words...)
		_, err := tables.Open(t.Context(), db.URL, tables.ShedLock{})
		testkit.WantClass(t, "Open", err, driver.ErrInvalid, words...)
		testkit.WantClass(t, "a wrong zone", firstUse(t, db, tables.ShedLock{ClientClock: time.FixedZone("", 3600)}), pawl.ErrInvalid, "7h0m0s")

		// Both ways on.
		if err := firstUse(t, db, tables.ShedLock{ClientClock: time.FixedZone("", 8*3600)}); err != nil {
			t.Errorf("with the zone of the JVM: %v", err)
		}
		db.Exec(t, "UPDATE shedlock SET locked_at = '2020-01-01 00:00:00' WHERE name = 'nightly'")
		if err := firstUse(t, db, tables.ShedLock{}); err != nil { // pawl's own row is still eight hours ahead.
			testkit.WantClass(t, "after the row was corrected", err, pawl.ErrHeld)
		}

		years := now.AddDate(5, 0, 0)
		for what, times := range map[string][2]time.Time{
			"a job that is blocked for years":     {now, years},
			"the same, with both columns edited":  {years, years},
			"a clock that is a few minutes ahead": {now.Add(10 * time.Minute), now.Add(time.Hour)},
		} {
			insertRow(t, db, "operator", times[0], times[1])
			d := rowtest.Open(t, db.URL, tables.ShedLock{})
			if err := lock(t, d, "report"); err != nil {
				t.Errorf("beside %s: %v", what, err)
			}
			if err := lock(t, d, "nightly"); !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("%s%s: %v", testkit.ViolationIf(err == nil), what, err)
			}
		}
	})
}

// Half an hour ago the clocks went back by an hour, so a row from just before that is in the future.
func TestRowFromBeforeTheEndOfSummerTime(t *testing.T) {
	t.Parallel()
	db := rowtest.Start(t, "PostgreSQL")
	db.Create(t, tables.ShedLock{})
	change := time.Now().Add(-30 * time.Minute)
	insertRow(t, db, "jvm", change.Add(2*time.Hour), change.Add(2*time.Hour))

	if err := firstUse(t, db, tables.ShedLock{ClientClock: rowtest.ChangingZone(t, 2, change, 1)}); err != nil {
		t.Error(err)
	}
}

// Without a strict SQL mode, the nightly job of ShedLock stores the end of the skipped hour as its locked_at.
func TestNightlyJobInTheSkippedHour(t *testing.T) {
	db := rowtest.StartInSkippedHour(t)
	db.Exec(t, "SET GLOBAL sql_mode = ''")
	db.DB = db.Server.DB()
	db.Create(t, tables.ShedLock{})
	db.Exec(t, "INSERT INTO shedlock (name, locked_by, locked_at, lock_until) VALUES ('nightly', 'jvm', UTC_TIMESTAMP(3), UTC_TIMESTAMP(3))")
	if n := db.Count(t, "SELECT TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), locked_at) FROM shedlock"); n < 30 {
		t.Fatalf("the row was locked %d minutes in the future", n)
	}

	if err := firstUse(t, db, tables.ShedLock{}); err != nil {
		t.Error(err)
	}
}
