//go:build unix

package sqlite_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// createDatabase leaves a closed database with pawl's tables and a shared one, and returns its path.
func createDatabase(t *testing.T) string {
	t.Helper()
	if err := open(t).Close(); err != nil {
		t.Fatal(err)
	}
	db := pool(t, "")
	defer db.Close()
	shared := tables.New(db, sqllock.SQLite, tables.Plain{})
	defer shared.Close()
	if err := shared.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	return fileOf(t)
}

// firstErrors returns, by the name of the call, the first error of each way to use a database by its path.
func firstErrors(t *testing.T, file string) map[string]error {
	t.Helper()
	url := "sqlite://" + file
	errs := make(map[string]error)
	_, errs["Open"] = sqllock.Open(t.Context(), url, nil)
	_, errs["tables.Open"] = tables.Open(t.Context(), url, tables.Plain{})

	d, err := sqllock.OpenExisting(url, nil)
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d)
	defer locks.Close()
	_, errs["TryLock"] = locks.Mutex("a").TryLock(t.Context())
	_, errs["Inspect"] = locks.Inspect(t.Context(), "a")
	return errs
}

func writeFile(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestMissingPermissionIsDenied(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		for name, restrict := range map[string]func(t *testing.T, file string){
			"an unreadable file":      func(t *testing.T, file string) { testkit.Chmod(t, file, 0) },
			"an unwritable directory": func(t *testing.T, file string) { testkit.Chmod(t, filepath.Dir(file), 0o500) },
			"a closed directory":      func(t *testing.T, file string) { testkit.Chmod(t, filepath.Dir(file), 0) },
			"a closed parent": func(t *testing.T, file string) {
				testkit.Chmod(t, filepath.Dir(filepath.Dir(file)), 0)
			},
			"an unreadable log": func(t *testing.T, file string) {
				writeFile(t, file+"-wal", "")
				testkit.Chmod(t, file+"-wal", 0)
			},
			"an unreadable index of the log": func(t *testing.T, file string) {
				writeFile(t, file+"-shm", "")
				testkit.Chmod(t, file+"-shm", 0)
			},
		} {
			t.Run(name, func(t *testing.T) {
				file := createDatabase(t)
				restrict(t, file)
				for call, err := range firstErrors(t, file) {
					testkit.WantClass(t, call, err, pawl.ErrDenied, "its directory")
				}
			})
		}
	})
}

func TestOnlyOpenNeedsThePermissionToCreateTheFile(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		testkit.Chmod(t, filepath.Dir(fileOf(t)), 0o500)

		errs := firstErrors(t, fileOf(t))
		testkit.WantClass(t, "Open", errs["Open"], pawl.ErrDenied, "its directory")
		testkit.WantClass(t, "tables.Open", errs["tables.Open"], pawl.ErrUnavailable)
		if err := errs["Inspect"]; !errors.Is(err, sqllock.ErrNoTables) || errors.Is(err, pawl.ErrDenied) {
			t.Errorf("Inspect: got %v, want ErrNoTables and no denial", err)
		}
	})
}

func TestFileThatIsNoDatabaseIsInvalid(t *testing.T) {
	writeFile(t, fileOf(t), strings.Repeat("no database\n", 100))
	errs := firstErrors(t, fileOf(t))

	locks := pawl.New(sqllock.New(pool(t, ""), sqllock.SQLite, nil))
	defer locks.Close()
	_, errs["TryLock on the caller's pool"] = locks.Mutex("a").TryLock(t.Context())
	shared := pawl.New(tables.New(pool(t, ""), sqllock.SQLite, tables.Plain{}))
	defer shared.Close()
	_, errs["TryLock on a shared table"] = shared.Mutex("a").TryLock(t.Context())

	for call, err := range errs {
		testkit.WantClass(t, call, err, pawl.ErrInvalid, "choose another file")
	}
}

// A file that has been a database may be one again, as after a restore. ErrInvalid would end an election, and make a Once
// discard its result.
func TestFileThatIsOverwrittenInUseIsUnavailable(t *testing.T) {
	file := createDatabase(t)
	db := pool(t, "")
	db.SetMaxIdleConns(0) // Each call reads the file anew.
	own, shared := pawl.New(sqllock.New(db, sqllock.SQLite, nil)), pawl.New(tables.New(db, sqllock.SQLite, tables.Plain{}))
	defer own.Close()
	defer shared.Close()

	for _, locks := range []*pawl.Client{own, shared} {
		if _, err := locks.Inspect(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
	}

	writeFile(t, file, strings.Repeat("no database\n", 100))
	for _, locks := range []*pawl.Client{own, shared} {
		_, err := locks.Inspect(t.Context(), "a")
		testkit.WantClass(t, "Inspect", err, pawl.ErrUnavailable, "not a SQLite database")
	}
}

func TestMissingDirectoryIsUnavailable(t *testing.T) {
	for call, err := range firstErrors(t, filepath.Join(t.TempDir(), "missing", "locks.db")) {
		testkit.WantClass(t, call, err, pawl.ErrUnavailable, "directory")
	}
}

func TestLackOfDescriptorsIsUnavailable(t *testing.T) {
	testkit.Unprivileged(t, func(t *testing.T) {
		existing := createDatabase(t)
		testkit.Chmod(t, existing, 0o400) // That is enough for a reader.

		for _, file := range []string{existing, existing + ".new"} {
			var errs map[string]error
			testkit.WithoutDescriptors(t, func() { errs = firstErrors(t, file) })
			for call, err := range errs {
				testkit.WantClass(t, call, err, pawl.ErrUnavailable)
			}
		}
	})
}
