package sqllock

import (
	"context"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
)

// This file switches a SQLite database to WAL mode. In any other mode, a long read blocks renewals. The mode stays with the
// file, and changes how it must be backed up, so an application's database is never switched.

// enableWAL switches a database that has nothing but the driver's tables. It refuses to add those to an application's
// database in another mode, and accepts one that has them.
func (d *Driver) enableWAL(ctx context.Context) error {
	return d.withConn(ctx, "enable WAL mode", never, func(ctx context.Context, c *conn) error {
		var hasWAL, hasOthers bool
		names := c.tables.all()
		if err := c.query(ctx, "contents", into(&hasWAL, &hasOthers), names); err != nil || hasWAL {
			return err
		}

		missing, err := c.checkTables(ctx)
		switch {
		case err != nil:
			return err
		case !hasOthers:
			return c.switchToWAL(ctx)
		case len(missing) < len(names):
			return nil
		}
		return fmt.Errorf("%s has other tables and is not in WAL mode, so a long read would end leases. Give the locks a file "+
			"of their own. Or run PRAGMA journal_mode = WAL on this one, and from then on back it up with VACUUM INTO, "+
			"since a plain copy can lack rows: %w", d.address, driver.ErrInvalid)
	})
}

func (c *conn) switchToWAL(ctx context.Context) error {
	var mode string
	err := c.sql.QueryRowContext(ctx, "PRAGMA journal_mode = WAL").Scan(&mode)
	if err != nil || mode == "wal" {
		return err
	}
	return fmt.Errorf("the journal mode stays %s: choose a file on a local disk", mode)
}
