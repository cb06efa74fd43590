package sqllock

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// This file names the tables, creates them, and checks that existing ones have the columns that the driver needs.

// layout is the version of the tables. A database with another one is refused.
const layout = 2

// CreateSchema creates the tables that do not exist yet. It needs the CREATE privilege only if one is missing, may be
// called at any time and by several processes at once, and waits for locks in the database until ctx ends. A table of
// the same name with other columns is an error that lists the differences. [Open] calls it.
//
// It returns [driver.ErrInvalid] instead of creating tables that would do harm, and says how to go on. That is so if:
//
//   - another schema has such tables, and neither Options.Table nor the start of this client's search_path names a schema;
//   - PostgreSQL's logical replication would send them to a subscriber;
//   - the schema in Options.Table does not exist, or is hidden from this user;
//   - MySQL has a binary log of statements, whose replicas would lack all locks.
//
// On PostgreSQL, the roles anon and authenticated get no privileges on a table that it creates.
func (d *Driver) CreateSchema(ctx context.Context) error {
	return d.withConn(ctx, "create the tables", never, func(ctx context.Context, c *conn) error {
		missing, err := c.checkTables(ctx)
		if err == nil && len(missing) > 0 {
			err = c.createTables(ctx, missing)
		}
		if err != nil {
			return err
		}
		s, err := c.dialect.read(ctx, c, "load", [][]byte{{}})
		if err != nil || s.version.Valid || d.product.embedded { // SQLite's state row is written by the first transaction.
			return err
		}
		_, err = c.exec(ctx, "initialize")
		return err
	})
}

// createTables creates the tables that are missing, and checks them: another program may have created one first.
func (c *conn) createTables(ctx context.Context, missing []string) error {
	if err := c.requirePrimary(ctx); err != nil {
		return err
	}
	if err := c.refuseLiteralDot(missing); err != nil {
		return err
	}
	if err := c.tableSet().Create(ctx, textConn{c}); err != nil {
		return err
	}

	if _, err := c.checkTables(ctx); err != nil {
		return err
	}
	return c.warnOfOtherSchemas(ctx, newTables)
}

// tableSet describes the tables to package sqlkit.
func (c *conn) tableSet() sqlkit.TableSet {
	d, name := c.driver, c.driver.opts.Table
	if name == defaultTable {
		name = ""
	}
	set := sqlkit.TableSet{Dialect: d.kind, Columns: []string{"k", "rev", "state"}, SkippedByReplicas: true,
		Naming: `in Options.Table as "schema.table"`, Migration: sqlkit.SchemaCommand(d.kind, "locks", name)}

	statements := strings.Split(c.statements["schema"], ";\n")
	for i, table := range c.tables.all() {
		set.Tables = append(set.Tables, sqlkit.Table{Schema: c.tables.schema, Name: table, Statement: statements[i]})
	}
	return set
}

// textConn is a connection as a [sqltx.Conn].
type textConn struct{ conn *conn }

func (c textConn) Exec(ctx context.Context, text string, args ...any) (int64, error) {
	return rowsAffected(c.conn.execText(ctx, text, args...))
}

func (c textConn) Row(ctx context.Context, text string, args []any, dest ...any) error {
	noRow := sql.ErrNoRows
	err := c.conn.queryText(ctx, text, func(scan scanner) error {
		noRow = nil
		return scan(dest...)
	}, args...)
	return cmp.Or(err, noRow)
}

// checkTables compares the tables that exist with the schema, and returns those that do not exist.
func (c *conn) checkTables(ctx context.Context) (missing []string, err error) {
	for _, table := range c.tables.all() {
		have, err := c.columns(ctx, table)
		if err != nil {
			return nil, err
		}
		if len(have) == 0 {
			missing = append(missing, table)
		} else if diff := difference(have, wantedColumns(c.statements["schema"], c.tables.quote(table))); diff != "" {
			return nil, fmt.Errorf("the table %s does not fit (%s): set Options.Table to another name, "+
				"or drop this table while no program uses it: %w", table, diff, driver.ErrInvalid)
		}
	}
	return missing, nil
}

// columns returns the definition of each column of a table in the driver's schema, or none if there is no such table.
func (c *conn) columns(ctx context.Context, table string) (map[string]string, error) {
	have := make(map[string]string)
	err := c.query(ctx, "columns", func(scan scanner) error {
		var name, definition string
		err := scan(&name, &definition)
		have[strings.ToLower(name)] = strings.ToLower(definition)
		return err
	}, c.tables.schema, table)
	return have, err
}

// Schema returns the statements that [Driver.CreateSchema] runs, for use in a migration. opts may be nil. A dot in Options.Table
// always separates a schema here, and that schema must exist.
func Schema(dialect Dialect, opts *Options) (string, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return "", err
	}
	p, err := productOf(dialect)
	if err != nil {
		return "", err
	}
	names := splitTable(dialect, o.Table)
	statements := parseStatements(p.source, names.placeholders())
	insert := cmp.Or(statements["initial_state"], statements["initialize"])

	var created []sqlkit.Table
	for _, table := range names.all() {
		created = append(created, sqlkit.Table{Schema: names.schema, Name: table})
	}
	return strings.TrimSpace(statements["schema"]+"\n\n"+insert) + "\n" + sqlkit.Revocations(dialect, created...), nil
}

var column = regexp.MustCompile(`(?m)^\t(\w+) +(\w+)([^,\n-]*)`)

// wantedColumns reads the columns of a table from the schema's text, so that they are defined in one place.
func wantedColumns(schema, quoted string) map[string]string {
	_, rest, _ := strings.Cut(schema, "CREATE TABLE IF NOT EXISTS "+quoted+" (")
	body, _, _ := strings.Cut(rest, "\n)")
	out := make(map[string]string)
	for _, m := range column.FindAllStringSubmatch(body, -1) {
		out[m[1]] = strings.ToLower(m[2])
		for _, more := range []string{" not null", " primary key"} {
			if strings.Contains(strings.ToLower(m[3]), more) {
				out[m[1]] += more
			}
		}
	}
	return out
}

// difference says in words how the columns differ; "" if they do not.
func difference(have, want map[string]string) string {
	var diffs []string
	for name, is := range want {
		if have[name] == "" {
			diffs = append(diffs, "column "+name+" is missing")
		} else if have[name] != is {
			diffs = append(diffs, fmt.Sprintf("column %s is %s, not %s", name, have[name], is))
		}
	}
	for name, is := range have {
		if want[name] == "" && strings.Contains(is, "not null") {
			diffs = append(diffs, "column "+name+" is not known")
		}
	}
	slices.Sort(diffs)
	return strings.Join(diffs, ", ")
}

const (
	defaultTable  = "pawl_lock"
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

// resolveTables decides what a dot in Options.Table means. An existing table may have it in its name, and all
// processes must find the same locks. So it separates a schema only if no table has the whole name and the schema
// exists. final is false while no table exists, because either one may still be created.
func (c *conn) resolveTables(ctx context.Context) (t tableNames, final bool, err error) {
	whole := tableNames{c.driver.kind, "", c.driver.opts.Table}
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
