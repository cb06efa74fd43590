package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/sqllock"
)

// migrateDefault copies the default database of stored format 1 to the default directory, with the names of all
// prefixes. For another directory it returns errors.ErrUnsupported.
func migrateDefault(ctx context.Context, raw string, dryRun bool, report func(migration.Item)) error {
	dir, err := filelock.DefaultPath()
	if given, _ := directory(raw); err != nil || given != dir {
		return errors.ErrUnsupported
	}
	// Beside a default directory in /var/tmp, anybody could have put a file. A directory of that name is no database.
	path := filepath.Join(filepath.Dir(dir), "locks.db")
	if info, err := os.Stat(path); path != dir+".db" || errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
		return nil
	}
	db, err := readDatabase(ctx, path)
	if errors.Is(err, sqllock.ErrNoTables) {
		return nil
	} else if err != nil {
		return fmt.Errorf("%w %s: %w", ErrOldDatabase, path, err)
	}
	d, err := filelock.Open(dir, &filelock.Options{ReadOnly: dryRun})
	if err != nil {
		return err
	}
	defer d.Close()
	return any(d).(interface { // not every system has the method
		Import(context.Context, migration.Database, func(migration.Item)) error
	}).Import(ctx, db, report)
}

// ErrOldDatabase means that the default database of stored format 1 exists and cannot be read.
var ErrOldDatabase = errors.New("cannot read the old database")

// readDatabase reads a copy of a database, because opening the original would apply its write-ahead log, and so change it.
func readDatabase(ctx context.Context, path string) (db migration.Database, err error) {
	tmp, err := os.MkdirTemp("", "pawl-migrate-")
	if err != nil {
		return db, err
	}
	defer os.RemoveAll(tmp)
	copied := filepath.Join(tmp, "locks.db")
	for _, suffix := range []string{"", "-wal"} {
		if err := copyFile(copied+suffix, path+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return db, err
		}
	}
	d, err := sqllock.OpenExisting((&url.URL{Scheme: "sqlite", Path: copied}).String(), nil)
	if err != nil {
		return db, err
	}
	defer d.Close()
	return d.Export(ctx)
}

func copyFile(to, from string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close())
}
