package sqllock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// This file reports what can keep the clients of one database from seeing the same locks. It refuses no tables that exist.
//
//   - On PostgreSQL, several schemas may have tables, of which each connection's search_path chooses one. A schema for each
//     environment is legitimate.
//   - On PostgreSQL, row-level security may hide rows.
//   - The dot in Options.Table may become a part of the tables' names: see [conn.resolveTables]. Clients that do see the schema
//     would have other locks, so such tables are not created. Those that exist may have users' data.

// schemas says where a database has lock tables with the driver's name.
type schemas struct {
	table  string
	own    string   // the schema that the connection uses; "": it finds no tables
	others []string // sorted
}

func (c *conn) readSchemas(ctx context.Context) (schemas, error) {
	s := schemas{table: c.tables.lock}
	err := c.query(ctx, "schemas", func(scan scanner) error {
		var name string
		var own bool
		err := scan(&name, &own)
		if own {
			s.own = name
		} else {
			s.others = append(s.others, name)
		}
		return err
	}, c.tables.schema, c.tables.lock)
	return s, err
}

// maxListedSchemas keeps a message short in a database with a schema for each tenant.
const maxListedSchemas = 5

// tableAge says whether the tables that a connection uses can have been in use before.
type tableAge uint8

const (
	existingTables tableAge = iota
	newTables
)

// describeSplit says which tables there are, and what to do about it. s must have other schemas.
//
// The remedy names the schema that is in use. Any other would give a lock two holders while it is being deployed.
func (s schemas) describeSplit(age tableAge) string {
	var tables []string
	for _, schema := range s.others[:min(len(s.others), maxListedSchemas)] {
		tables = append(tables, schema+"."+s.table)
	}
	others := strings.Join(tables, ", ")
	if more := len(s.others) - len(tables); more > 0 {
		others += fmt.Sprintf(" and %d more", more)
	}

	own, inUse := s.own+"."+s.table, "the schema that is already in use"
	switch {
	case s.own == "":
		own = "no table"
	case age == newTables:
		own = "the new table " + own
	}
	switch {
	case s.own != "" && age == existingTables:
		inUse += " (here " + s.own + ")"
	case len(s.others) == 1:
		inUse += " (" + s.others[0] + ")"
	}

	return fmt.Sprintf("search_path leads to %s, and clients that use %s have other locks. "+
		`If they must share locks, give all of them %s, in Options.Table as "schema.table"`, own, others, inUse)
}

// warnOfOtherSchemas logs a warning if search_path chooses among several sets of tables. A driver logs it at most once.
// It returns an error only if ctx has ended or the connection is lost.
func (c *conn) warnOfOtherSchemas(ctx context.Context, age tableAge) error {
	d := c.driver
	if d.kind != PostgreSQL || c.tables.schema != "" || d.warnedOfSchemas.Load() {
		return nil
	}
	s, err := c.readSchemas(ctx)
	if err != nil && ctx.Err() != nil || fault.Of(err).ConnLost {
		return err
	}
	if err != nil || len(s.others) == 0 { // The catalog may be closed to this user, whose locks still work.
		return nil
	}
	if first := !d.warnedOfSchemas.Swap(true); first {
		slog.Warn("sqllock: several schemas have lock tables", "err", errors.New(s.describeSplit(age)))
	}
	return nil
}

// checkCallersPool is the part of the handshake that looks for other schemas. A pool of Open is exempt: its
// search_path does not change, and a command that runs each minute would warn each time.
func (c *conn) checkCallersPool(ctx context.Context) error {
	if c.driver.hasOwnPool() {
		return nil
	}
	return c.warnOfOtherSchemas(ctx, existingTables)
}

// examineVisibility names the schemas with lock tables, and the tables whose rows a policy may hide. Either can be
// intended, so no finding is a warning, which would fail pawl doctor --strict.
func (c *conn) examineVisibility(ctx context.Context, l *checkup.List) {
	if c.driver.kind != PostgreSQL {
		return
	}
	switch s, err := c.readSchemas(ctx); {
	case err != nil: // The finding about the tables needs the same catalog, and reports the error.
	case len(s.others) > 0 && c.tables.schema == "":
		l.Fine("schema", "%s", s.describeSplit(existingTables))
	case s.own != "":
		l.Fine("schema", "the tables are in the schema %s", s.own)
	}
	var filtered []string
	for _, table := range c.tables.all() {
		var active bool
		if err := c.query(ctx, "row_security", into(&active), c.tables.schema, table); err == nil && active {
			filtered = append(filtered, table)
		}
	}
	if len(filtered) > 0 {
		l.Fine("row security", "row-level security applies to this user in the tables %s. Unless a policy admits it to "+
			"all rows, requests are denied and held locks can look free: then connect as their owner, or run "+
			"CREATE POLICY pawl ON TABLE_NAME TO USER_NAME USING (true) for each",
			strings.Join(filtered, ", "))
	}
}

const literalDotRemedy = "stop all programs that use these locks, create the schema, grant access to it, and drop the stray " +
	`tables as "A table with a dot in its name" in docs/reference/rare-cases.md shows: an unquoted name drops the wrong ones`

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
