package sqllock

import (
	"fmt"
	"log/slog"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
)

// This file keeps the dot in Options.Table from becoming a part of the tables' names: see conn.resolveTables. Clients that
// do see the schema would have other locks. Such tables that exist are only reported, because they may have users' data.

const literalDotRemedy = "stop all programs that use these locks, create the schema, grant access to it, and drop the stray " +
	`tables as "A table with a dot in its name" in docs/internals/rare-cases.md shows: an unquoted name drops the wrong ones`

// refuseLiteralDot returns an error if the lock table would be created with the dot in its name.
func (c *conn) refuseLiteralDot(missing []string) error {
	wanted := splitTable(c.driver.kind, c.driver.opts.Table)
	if wanted.schema == c.tables.schema || missing[0] != c.tables.lock {
		return nil
	}

	remedy := "CREATE SCHEMA %[1]s; GRANT USAGE, CREATE ON SCHEMA %[1]s TO USER_NAME"
	if c.driver.kind == MySQL {
		remedy = "CREATE DATABASE IF NOT EXISTS %[1]s; GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON %[1]s.* TO USER_NAME"
	}
	return fmt.Errorf("the schema of the table %s is missing or hidden from this user. Choose a name without a dot, or run %s: %w",
		c.tables.lock, fmt.Sprintf(remedy, c.driver.kind.Quote(wanted.schema)), driver.ErrInvalid)
}

// describeLiteralDot says why the connection does not use the schema in Options.Table. It returns "" if it does, or if that
// option names no schema.
func (c *conn) describeLiteralDot() string {
	wanted := splitTable(c.driver.kind, c.driver.opts.Table)
	if wanted.schema == c.tables.schema {
		return ""
	}
	return fmt.Sprintf("the schema %s is missing or hidden from this user, or was at the first start: %s is the name of one "+
		"table in the connection's current schema, so other clients can hold the same locks", wanted.schema, c.tables.lock)
}

// warnOfLiteralDot logs at most one warning for a driver.
func (c *conn) warnOfLiteralDot() {
	why := c.describeLiteralDot()
	if why == "" {
		return
	}
	if first := !c.driver.warnedOfDot.Swap(true); first {
		slog.Warn("sqllock: the dot in Options.Table does not select a schema", "reason", why, "remedy", literalDotRemedy)
	}
}

func (c *conn) examineLiteralDot(l *checkup.List) {
	if why := c.describeLiteralDot(); why != "" {
		l.Warn("table name", literalDotRemedy, "%s", why)
	}
}
