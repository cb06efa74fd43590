package sqlkit

// This file creates pawl's tables in a database that an application may share, unless new tables would do harm there.
//
// It never refuses tables that exist. It skips a check that the server does not let this user make.

import (
	"context"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// Table is a table that may have to be created.
type Table struct {
	Schema, Name string // an empty schema is the connection's own
	Statement    string // its CREATE TABLE IF NOT EXISTS
}

// NamedTable returns the Table for a name of the form "table" or "schema.table".
func NamedTable(name, statement string) Table {
	if schema, table, ok := strings.Cut(name, "."); ok {
		return Table{schema, table, statement}
	}
	return Table{"", name, statement}
}

func (t Table) quoted(d sqltx.Dialect) string {
	if t.Schema == "" {
		return d.Quote(t.Name)
	}
	return d.Quote(t.Schema) + "." + d.Quote(t.Name)
}

// TableSet is tables that are used together.
type TableSet struct {
	Dialect sqltx.Dialect
	Tables  []Table

	// Columns are some of the first table's. They tell it from an application's table of the same name.
	Columns []string

	// SkippedByReplicas says that each write has the condition that the server is not read-only.
	SkippedByReplicas bool

	// These complete the advice of a refusal: "name the schema …", and "run …".
	Naming, Migration string
}

// SchemaCommand returns a [TableSet.Migration] for tables that the command prints. name is "" for the default.
func SchemaCommand(d sqltx.Dialect, part, name string) string {
	dialect := "postgres"
	if d == sqltx.MySQL {
		dialect = "mysql"
	}
	command := "pawl schema --dialect " + dialect + " --for " + part
	if name != "" {
		command += " --table '" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	return "the output of " + command
}

// Create creates those of the tables that c does not find. A refusal matches driver.ErrInvalid, and has created nothing.
// c must not be a transaction, since a check that is skipped may have failed.
func (s TableSet) Create(ctx context.Context, c sqltx.Conn) error {
	missing, err := s.missing(ctx, c)
	if err != nil || len(missing) == 0 {
		return err
	}
	if err := s.check(ctx, c, missing); err != nil {
		return err
	}

	public, err := s.publicRoles(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range missing {
		if _, err := c.Exec(ctx, t.statementWithout(public)); err != nil {
			return err
		}
	}
	return nil
}

// missing returns the tables that may not exist. One that is further down PostgreSQL's search_path does exist: CREATE
// TABLE IF NOT EXISTS would hide it behind a new one.
func (s TableSet) missing(ctx context.Context, c sqltx.Conn) (missing []Table, err error) {
	if s.Dialect == sqltx.SQLite {
		return s.Tables, nil
	}

	for _, t := range s.Tables {
		condition := MySQLTableExists(t.Schema, t.Name)
		if s.Dialect == sqltx.PostgreSQL {
			condition = "to_regclass(" + postgresLiteral(t.quoted(s.Dialect)) + ") IS NOT NULL"
		}

		var exists bool
		if err := readIfAllowed(ctx, c, "SELECT "+condition, &exists); err != nil {
			return nil, err
		}
		if !exists {
			missing = append(missing, t)
		}
	}
	return missing, nil
}

func postgresLiteral(text string) string { return Literal(sqltx.PostgreSQL, text) }

// readIfAllowed reads one row. It leaves into unchanged if this user may not read what the query needs, or if the server
// lacks it, as an old or a merely compatible one can.
func readIfAllowed(ctx context.Context, c sqltx.Conn, query string, into ...any) error {
	const noPrivilege, noTable, noColumn, noFunction, unsupported = "42501", "42P01", "42703", "42883", "0A000"
	const tableDenied, accessDenied, noVariable = 1142, 1227, 1193

	err := c.Row(ctx, query, nil, into...)
	code := sqlerr.Of(err)
	if slices.Contains([]string{noPrivilege, noTable, noColumn, noFunction, unsupported}, code.SQLState) ||
		slices.Contains([]int{tableDenied, accessDenied, noVariable}, code.MySQL) {
		return nil
	}
	return err
}
