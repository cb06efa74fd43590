// Package origin keeps a driver on one table, although each connection resolves a name without a schema by itself. An
// application that runs USE or SET search_path on the driver's pool could otherwise give a lock a holder for each tenant.
//
// The driver remembers where its first connection has found the table, and its statements check that theirs finds the same.
// They do not just name that schema: the first connection of another process may have been another tenant's.
package origin

import (
	"fmt"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// Origin is where a table was found. The zero value checks nothing.
type Origin struct {
	Dialect       sqltx.Dialect
	Schema, Table string
}

// Find returns an expression for the schema in which a connection finds a table, which is NULL if it finds none.
func Find(d sqltx.Dialect, table string) string {
	if d == sqltx.MySQL {
		return "IF(" + sqlkit.MySQLTableExists("", table) + ", CAST(DATABASE() AS BINARY), NULL)"
	}
	return "(SELECT name::text FROM unnest(current_schemas(false)) WITH ORDINALITY AS path (name, position) " +
		"WHERE to_regclass(quote_ident(name) || " + sqlkit.Literal(d, "."+d.Quote(table)) + ") IS NOT NULL ORDER BY position LIMIT 1)"
}

// Same returns the condition that a connection finds the same table. On PostgreSQL, it also holds once that table has been
// moved to another schema.
func (o Origin) Same() string {
	d := o.Dialect
	switch {
	case o.Schema == "":
		return "TRUE"
	case d == sqltx.MySQL:
		return fmt.Sprintf("(CAST(DATABASE() AS BINARY) = X'%x')", o.Schema)
	}
	return fmt.Sprintf("COALESCE(to_regclass(%s) = %s::regclass, TRUE)",
		sqlkit.Literal(d, d.Quote(o.Schema)+"."+d.Quote(o.Table)), sqlkit.Literal(d, d.Quote(o.Table)))
}

// Elsewhere returns the error for a connection that finds another table. It is not permanent, since the next call may get
// another connection.
func (o Origin) Elsewhere() error {
	return fmt.Errorf("this connection finds another table %s than the first one, which found it in %s, as after USE or SET "+
		"search_path. Name the same schema in all processes, as in %q", o.Table, o.Schema, o.Schema+"."+o.Table)
}
