package sqltx

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Dialect identifies a SQL dialect.
type Dialect uint8

// The dialects.
const (
	SQLite     Dialect = iota + 1 // 3.24 or later
	MySQL                         // and MariaDB, with InnoDB
	PostgreSQL                    // and compatible databases
)

func (d Dialect) String() string {
	switch d {
	case SQLite:
		return "SQLite"
	case MySQL:
		return "MySQL"
	case PostgreSQL:
		return "PostgreSQL"
	}
	return fmt.Sprintf("dialect %d", uint8(d))
}

// Find queries a database for its dialect.
func Find(ctx context.Context, c Conn) (Dialect, error) {
	var version string
	err := c.Row(ctx, "SELECT version()", nil, &version)
	switch {
	case err == nil && strings.Trim(version[:min(1, len(version))], "0123456789") == "":
		return MySQL, nil
	case err == nil:
		return PostgreSQL, nil
	case c.Row(ctx, "SELECT sqlite_version()", nil, &version) == nil:
		return SQLite, nil
	}
	return 0, err
}

// Place rewrites the placeholders $1 to $9 of a statement for the dialect. MySQL has no numbered placeholders, so there
// each must appear once and in order.
func (d Dialect) Place(query string) string {
	switch d {
	case SQLite:
		return strings.ReplaceAll(query, "$", "?")
	case MySQL:
		return unnumbered.Replace(query)
	}
	return query
}

var unnumbered = strings.NewReplacer("$1", "?", "$2", "?", "$3", "?", "$4", "?", "$5", "?", "$6", "?", "$7", "?", "$8",
	"?", "$9", "?")

// Table validates and quotes a table name of the form "table" or "schema.table".
func (d Dialect) Table(name string) (string, error) {
	if d < SQLite || d > PostgreSQL {
		return "", errors.New("Table.Dialect is missing: name SQLite, MySQL or PostgreSQL")
	}
	const letters, digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz", "0123456789"
	parts := strings.Split(name, ".")
	for i, part := range parts {
		if len(parts) > 2 || part == "" || len(part) > 63 || strings.Trim(part, letters+digits) != "" ||
			strings.Contains(digits, part[:1]) {
			return "", fmt.Errorf("table name %.80q: it takes letters, digits and underscores, at most 63, "+
				"and one dot after a schema", name)
		}
		parts[i] = d.Quote(part)
	}
	return strings.Join(parts, "."), nil
}

// Quote quotes an identifier for use in SQL text.
func (d Dialect) Quote(identifier string) string {
	quote := `"`
	if d == MySQL {
		quote = "`"
	}
	return quote + strings.ReplaceAll(identifier, quote, quote+quote) + quote
}
