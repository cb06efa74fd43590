package doctor

import (
	"context"
	"path/filepath"
	"runtime"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/machine"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// This file checks the settings and the location of a SQLite database.

// ExamineSQLite checks the durability and the file system of the database at path. writeErr is the result of a statement
// that needs the write lock.
func (db Database) ExamineSQLite(ctx context.Context, l *checkup.List, path string, writeErr error) {
	switch {
	case writeErr == nil:
		l.Fine("role", "the database accepts writes")
	case fault.Of(writeErr).Conflict, fault.Of(writeErr).NoTable:
		CannotTell(l, "role", "run pawl doctor again when the tables exist and nobody writes", writeErr)
	default:
		l.Fail("role", "see the error", "%v", fault.Explain(writeErr, sqltx.SQLite))
	}

	switch s, err := db.settings(ctx, "settings"); {
	case err != nil:
		CannotTell(l, "persistence", "see the error", err)
	case s["synchronous"] == "0", s["journal_mode"] == "off", s["journal_mode"] == "memory":
		l.Warn("persistence", "set synchronous to NORMAL or FULL, and journal_mode to WAL, "+
			"in which a plain copy of the file can lack rows: back it up with VACUUM INTO",
			"journal_mode is %s and synchronous is %s: a crash may corrupt the database", s["journal_mode"],
			s["synchronous"])
	default:
		l.Fine("persistence", "fencing tokens, minimum holds and results survive a power loss")
	}

	switch shared := machine.NetworkFileSystem(filepath.Dir(path)); {
	case shared != "":
		l.Warn("file system", "move the database to a local disk",
			"the database is on %s: processes of different machines do not exclude each other", shared)
	case runtime.GOOS != "linux":
		CannotTell(l, "file system", "make sure that the database is on a local disk", "pawl checks it only on Linux")
	default:
		l.Fine("file system", "the database is on a local file system")
	}
}
