package plain_test

import (
	"context"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func testRowThatIsFreedByUpdateIsNotTakenOver(t *testing.T, db rowtest.Database) {
	db.Exec(t, "CREATE TABLE jobs (lock_key VARCHAR(99) PRIMARY KEY, lock_value VARCHAR(99), expire_time TIMESTAMP NULL, settings TEXT)")
	db.Exec(t, "INSERT INTO jobs VALUES ('empty', '', '2020-01-01', 'data'), ('null', NULL, '2020-01-01', 'data')")
	locks := pawl.New(rowtest.Open(t, db.URL, tables.Plain{Table: "jobs"}))
	run := func(name string) error {
		return locks.Mutex(name).TryDo(t.Context(), func(context.Context) error { return nil })
	}

	for _, name := range []string{"empty", "null"} {
		testkit.WantClass(t, name, run(name), pawl.ErrInvalid, "has no holder", "delete that row")
	}
	if n := db.Count(t, "SELECT COUNT(*) FROM jobs WHERE settings = 'data'"); n != 2 {
		t.Errorf("VIOLATION: %d of the application's 2 rows are left", n)
	}

	db.Exec(t, "DELETE FROM jobs WHERE lock_key = 'empty'")
	if err := run("empty"); err != nil {
		t.Errorf("after the row was deleted: %v", err)
	}
}

// Programs that acquire with INSERT get in only if the row is gone, whatever other columns it has.
func testRowOfAWiderLockTableIsDeleted(t *testing.T, db rowtest.Database) {
	db.Exec(t, "CREATE TABLE wide (id SERIAL, lock_key VARCHAR(99) UNIQUE, lock_value VARCHAR(99), expire_time TIMESTAMP NULL)")
	insert := func(expires string) {
		db.Exec(t, "INSERT INTO wide (lock_key, lock_value, expire_time) VALUES ('x', 'other', '"+expires+"')")
	}
	d := rowtest.Open(t, db.URL, tables.Plain{Table: "wide"})

	insert("2037-01-01")
	if err := d.Release(t.Context(), driver.Hold{Name: "x", ID: "other"}, driver.End{}); err != nil { // as pawl unlock does
		t.Fatal(err)
	}
	insert("2020-01-01")
	if err := pawl.New(d).Mutex("x").TryDo(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	insert("2037-01-01")
}
