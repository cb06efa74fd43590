package location

// This file finds out whether a permission is the reason why SQLite cannot open a file. Its error is the same for a missing
// directory, and in a process without free file descriptors.

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

const sqliteCantOpen = 14

// The modes of access(2).
const readable, writable = 4, 2

// FileDenied returns an error that wraps err and matches [driver.ErrDenied] if SQLite has failed with err because this user
// may not open the database at path. Otherwise it returns nil.
func FileDenied(path string, o File, err error) error {
	if sqlerr.Of(err).SQLite&0xff != sqliteCantOpen {
		return nil
	}

	for _, file := range []string{path, path + "-wal", path + "-shm"} {
		refusal := access(file, readable)
		if o.Create && errors.Is(refusal, fs.ErrNotExist) {
			refusal = access(filepath.Dir(file), writable)
		}
		if isForbidden(refusal) {
			return fmt.Errorf("%w: %w (%w)", err, refusal, driver.ErrDenied)
		}
	}
	return nil
}
