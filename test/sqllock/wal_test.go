package sqlite_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

func wantJournalMode(t *testing.T, want string) {
	t.Helper()
	var got string
	if err := pool(t, waitForLock).QueryRow("PRAGMA journal_mode").Scan(&got); err != nil || got != want {
		t.Errorf("the journal mode is %q (%v), want %q", got, err, want)
	}
}

func TestOpenLeavesAnApplicationsDatabaseAlone(t *testing.T) {
	application := pool(t, waitForLock)
	insert := func() {
		if _, err := application.Exec("CREATE TABLE IF NOT EXISTS orders (id INTEGER); INSERT INTO orders VALUES (1)"); err != nil {
			t.Fatal(err)
		}
	}
	insert()

	d, err := sqllock.Open(t.Context(), "sqlite://"+fileOf(t), nil)
	if err == nil {
		defer d.Close()
	}
	testkit.WantClass(t, "Open", err, driver.ErrInvalid, fileOf(t), "a file of their own", "PRAGMA journal_mode = WAL")
	insert()

	content, err := os.ReadFile(fileOf(t))
	backup := filepath.Join(t.TempDir(), "backup.db")
	if err := errors.Join(err, os.WriteFile(backup, content, 0o600)); err != nil {
		t.Fatal(err)
	}
	copied, err := sql.Open("sqlite", backup)
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	var orders int
	if err := copied.QueryRow("SELECT count(*) FROM orders").Scan(&orders); orders != 2 {
		t.Errorf("VIOLATION: a plain copy has %d of 2 orders: %v", orders, err)
	}

	exec(t, "PRAGMA journal_mode = WAL")
	hold(t, open(t), driver.Exclusive, "x")
}

func TestOpenLeavesATableThatDoesNotFitInItsMode(t *testing.T) {
	exec(t, "CREATE TABLE pawl_lock (name TEXT)")
	_, err := sqllock.Open(t.Context(), "sqlite://"+fileOf(t), nil)
	mustSay(t, err, "does not fit")
	wantJournalMode(t, "delete")
}

func migrate(t *testing.T) {
	statements, err := sqllock.Schema(sqllock.SQLite, nil)
	if err != nil {
		t.Fatal(err)
	}
	exec(t, statements)
}

func TestOpenKeepsTheModeIfAMigrationHasAddedItsTables(t *testing.T) {
	exec(t, "CREATE TABLE orders (id INTEGER)")
	migrate(t)

	locks := pawl.New(open(t))
	defer locks.Close()
	lease, err := locks.With(pawl.Options{TTL: 2 * time.Second}).Mutex("x").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := try(t, open(t), "x"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa lock that is held: %v", testkit.ViolationIf(err == nil), err)
	}
	wantJournalMode(t, "delete")

	// As the manual says, a long read then ends a lease.
	read, err := pool(t, waitForLock).Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Rollback()
	if err := read.QueryRow("SELECT count(*) FROM orders").Scan(new(int)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the lease is lost", func() bool { return lease.Err() != nil })
	mustSay(t, lease.Err(), "keeps the database locked")
}

func TestOpenSwitchesAFileWithoutOtherTables(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T){
		"new": func(*testing.T) {},
		"empty": func(t *testing.T) {
			if err := os.WriteFile(fileOf(t), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"without tables":            func(t *testing.T) { exec(t, "CREATE TABLE orders (id INTEGER); DROP TABLE orders") },
		"with only the lock tables": migrate,
		"in WAL mode":               func(t *testing.T) { exec(t, "PRAGMA journal_mode = WAL; CREATE TABLE orders (id INTEGER)") },
	} {
		t.Run(name, func(t *testing.T) {
			log := testkit.CaptureDefaultLog(t, "")
			prepare(t)

			open(t)
			log.WantWarning(t, "Open")
			wantJournalMode(t, "wal")
		})
	}
}

// One of them finds the tables that another has just created.
func TestOpensOfANewFileTogetherSucceed(t *testing.T) {
	log := testkit.CaptureDefaultLog(t, "")
	for round := range 30 {
		file := filepath.Join(t.TempDir(), "locks.db")
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				d, err := sqllock.Open(t.Context(), "sqlite://"+file, &sqllock.Options{Table: fmt.Sprint("locks", i%4)})
				if err != nil {
					t.Error(err)
					return
				}
				d.Close()
			})
		}
		wg.Wait()
		log.WantWarning(t, fmt.Sprint("round ", round))
	}
}

func TestOnlyOpenSwitchesToWAL(t *testing.T) {
	log := testkit.CaptureDefaultLog(t, "")
	exec(t, "CREATE TABLE orders (id INTEGER)")

	onPool := sqllock.New(pool(t, waitForLock), sqllock.SQLite, nil)
	defer onPool.Close()
	if err := onPool.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	hold(t, onPool, driver.Exclusive, "x")

	existing, err := sqllock.OpenExisting("sqlite://"+fileOf(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer existing.Close()
	hold(t, existing, driver.Exclusive, "y")

	log.WantWarning(t, "New and OpenExisting")
	wantJournalMode(t, "delete")
}
