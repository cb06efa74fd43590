package tables

// This file creates the tables of a layout.

import (
	"context"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// CreateSchema creates the tables that do not exist yet, by the statements of [Schema], and checks what is there. It
// refuses to create tables that would do harm, as the CreateSchema of package sqllock does.
func (d *Driver) CreateSchema(ctx context.Context) error {
	if d.life.ConfigErr != nil {
		return d.life.ConfigErr
	}
	ctx, cancel := d.life.WithTimeout(ctx, driver.MaxTTL)
	defer cancel()

	if err := d.retryOnPrimary(ctx, func() error { return d.create(ctx) }); err != nil {
		if isAnswer(err) { // A refusal, which wrap would leave as it is.
			return fmt.Errorf("tables: create the table %s in %v: %w", d.layout.table, d.kind, err)
		}
		return d.wrap("create", err)
	}
	return d.Check(ctx)
}

// create creates what is missing, unless the server is read-only.
func (d *Driver) create(ctx context.Context) error {
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	c := sqltx.StdConn(conn)
	if dbconn.PassesExecMode(d.db.DB, conn) {
		c = unpreparedConn{c}
	}

	if d.kind == sqltx.MySQL { // The server would let an administrator create the table.
		var readOnly bool
		if err := c.Row(ctx, "SELECT "+d.syntax.readOnly(), nil, &readOnly); err != nil {
			return err
		}
		if readOnly {
			return fault.ErrReadOnly
		}
	}

	err = d.tableSet().Create(ctx, c)
	if err == nil && d.layout.createIndex != "" {
		_, err = c.Exec(ctx, d.layout.createIndex)
	}
	return err
}

// tableSet describes the tables to package sqlkit.
func (d *Driver) tableSet() sqlkit.TableSet {
	l := d.layout
	set := sqlkit.TableSet{
		Dialect:           d.kind,
		Tables:            []sqlkit.Table{sqlkit.NamedTable(l.table, l.createTable)},
		Columns:           []string{l.key, l.by, l.until},
		SkippedByReplicas: true,
		Naming:            `for both tables of the layout, as "schema.table"`,
		Migration:         strings.Join(strings.Fields(strings.Join(l.schema(d.kind), "; ")), " "),
	}
	if l.tokens != "" {
		set.Tables = append(set.Tables, sqlkit.NamedTable(l.tokens, tokens(d.kind, l.tokens)))
	}
	return set
}

// schema returns the statements that create the tables.
func (l layout) schema(dialect sqltx.Dialect) []string {
	statements := []string{l.createTable}
	if l.createIndex != "" {
		statements = append(statements, l.createIndex)
	}
	if l.tokens != "" {
		statements = append(statements, tokens(dialect, l.tokens))
	}
	return statements
}

// unpreparedConn keeps pgx from preparing queries, which may fail behind a pooler.
type unpreparedConn struct{ sqltx.Conn }

func (c unpreparedConn) Row(ctx context.Context, query string, args []any, into ...any) error {
	return c.Conn.Row(ctx, query, dbconn.Unprepared(args), into...)
}
