package sqlite_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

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

func TestOpenAnnouncesTheSwitchToWAL(t *testing.T) {
	log := testkit.CaptureDefaultLog(t, "")
	exec(t, "CREATE TABLE orders (id INTEGER)")

	open(t)
	log.WantWarning(t, "the first Open", fileOf(t), "WAL mode", "plain copy", "lack rows", "VACUUM INTO")
	wantJournalMode(t, "wal")

	open(t)
	log.WantWarning(t, "the second Open")
}

func TestOpenAnnouncesTheSwitchToWALEvenIfItFails(t *testing.T) {
	log := testkit.CaptureDefaultLog(t, "")
	exec(t, "CREATE TABLE pawl_lock (name TEXT)")

	_, err := sqllock.Open(t.Context(), "sqlite://"+fileOf(t), nil)
	mustSay(t, err, "does not fit")
	log.WantWarning(t, "an Open that fails after the switch", "WAL mode")
}

func TestOpenIsSilentIfNoContentChangesItsMode(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T){
		"new": func(*testing.T) {},
		"empty": func(t *testing.T) {
			if err := os.WriteFile(fileOf(t), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"without tables": func(t *testing.T) { exec(t, "CREATE TABLE orders (id INTEGER); DROP TABLE orders") },
		"in WAL mode":    func(t *testing.T) { exec(t, "PRAGMA journal_mode = WAL; CREATE TABLE orders (id INTEGER)") },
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
func TestOpensOfANewFileTogetherAreSilent(t *testing.T) {
	log := testkit.CaptureDefaultLog(t, "")
	for round := range 30 {
		file := filepath.Join(t.TempDir(), "locks.db")
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				d, err := sqllock.Open(t.Context(), "sqlite://"+file, nil)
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
