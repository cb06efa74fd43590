package sqllock

import (
	"context"
	"fmt"
	"log/slog"
)

// This file switches a SQLite database to WAL mode. In any other mode, a long read of the application blocks renewals.
// The mode stays with the file, and changes how it must be backed up, so the switch of a database in use is announced.

// enableWAL switches the database to WAL mode, and logs a warning if it had content in another mode.
func (d *Driver) enableWAL(ctx context.Context) error {
	var announce bool
	err := d.withConn(ctx, "enable WAL mode", never, func(ctx context.Context, c *conn) (err error) {
		announce, err = c.hasContentWithoutWAL(ctx)
		if err != nil {
			return err
		}
		return c.switchToWAL(ctx)
	})

	if err == nil && announce {
		slog.Warn("sqllock: switched the database to WAL mode, in which a plain copy of the file can lack rows: "+
			"back it up with VACUUM INTO instead", "file", d.address)
	}
	return err
}

// hasContentWithoutWAL reports whether the database has any table or view, and is not in WAL mode.
//
// It reads the content first. Another process that opens the same new file creates its tables only after its switch, so
// a caller that has seen those tables also sees WAL mode.
func (c *conn) hasContentWithoutWAL(ctx context.Context) (bool, error) {
	var hasContent bool
	err := c.sql.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM sqlite_schema)").Scan(&hasContent)
	if err != nil || !hasContent {
		return false, err
	}

	var mode string
	err = c.sql.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&mode)
	return mode != "wal", err
}

func (c *conn) switchToWAL(ctx context.Context) error {
	var mode string
	err := c.sql.QueryRowContext(ctx, "PRAGMA journal_mode = WAL").Scan(&mode)
	if err != nil || mode == "wal" {
		return err
	}
	return fmt.Errorf("the journal mode stays %s: choose a file on a local disk", mode)
}
