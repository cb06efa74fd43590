package sqllock

import (
	"context"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/driver"
)

const (
	maxTableName  = 48 // leaves room for "_process" within every database's limit for identifiers
	maxSchemaName = 63
)

// tableNames names the three tables.
type tableNames struct {
	dialect Dialect
	schema  string // "": the connection's default
	lock    string
}

// splitTable interprets Options.Table: "table" or "schema.table".
func splitTable(d Dialect, option string) tableNames {
	if schema, table, ok := strings.Cut(option, "."); ok && schema != "" && table != "" && d != SQLite {
		return tableNames{d, schema, table}
	}
	return tableNames{d, "", option}
}

func (t tableNames) check() error {
	switch {
	case len(t.lock) > maxTableName:
		return fmt.Errorf("sqllock: Options.Table has %d bytes: at most %d are allowed: %w", len(t.lock),
			maxTableName, driver.ErrInvalid)
	case len(t.schema) > maxSchemaName:
		return fmt.Errorf("sqllock: the schema in Options.Table has %d bytes: at most %d are allowed: %w",
			len(t.schema), maxSchemaName, driver.ErrInvalid)
	case strings.ContainsRune(t.schema+t.lock, 0):
		return fmt.Errorf("sqllock: Options.Table has a NUL byte: choose another name: %w", driver.ErrInvalid)
	}
	return nil
}

// all returns the names without the schema.
func (t tableNames) all() []string { return []string{t.lock, t.lock + "_process", t.lock + "_state"} }

func (t tableNames) quote(table string) string {
	if t.schema == "" {
		return t.dialect.Quote(table)
	}
	return t.dialect.Quote(t.schema) + "." + t.dialect.Quote(table)
}

func (t tableNames) placeholders() []string {
	names := t.all()
	return []string{"{lock}", t.quote(names[0]), "{process}", t.quote(names[1]), "{state}", t.quote(names[2])}
}

// resolveTables decides what a dot in Options.Table means. Earlier releases made it part of the table's name, and their
// processes must find the same locks. So it separates a schema only if no table has the whole name and the schema
// exists. final is false while no table exists, because either one may still be created.
func (c *conn) resolveTables(ctx context.Context) (t tableNames, final bool, err error) {
	whole := tableNames{c.d.kind, "", c.d.opts.Table}
	t = c.tables
	if t.schema == "" || whole.check() != nil {
		return t, true, nil
	}
	var wholeExists, schemaExists bool
	if err := c.query(ctx, "exists", into(&wholeExists, &schemaExists), "", whole.lock, t.schema); err != nil {
		return t, false, err
	}
	if wholeExists || !schemaExists {
		return whole, wholeExists, nil
	}
	err = c.query(ctx, "exists", into(&final, &schemaExists), t.schema, t.lock, t.schema)
	return t, final, err
}
