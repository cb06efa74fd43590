package sqllock

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// This file examines the tables of packages fence and record, if the database has them under their default names. It does
// not import those packages, which would link net/http into every program.

// guardTable is the table of one of those packages.
type guardTable struct {
	check, name string // check is also the value of pawl schema --for
	privileges  []string
	key         string
	columns     map[Dialect]map[string]string // the type of each, as the statement "columns" has it
}

var guardTables = []guardTable{
	{checkup.Fence, "pawl_fence", []string{"SELECT", "INSERT", "UPDATE"}, "resource", map[Dialect]map[string]string{
		PostgreSQL: {"resource": "text", "token": "bigint", "hold": "text", "shared": "bigint"},
		MySQL:      {"resource": "varbinary", "token": "bigint", "hold": "varbinary", "shared": "bigint", "claims": "bigint"},
		SQLite:     {"resource": "text", "token": "integer", "hold": "text", "shared": "integer"},
	}},
	{checkup.Record, "pawl_once", []string{"SELECT", "INSERT", "UPDATE", "DELETE"}, "name", map[Dialect]map[string]string{
		PostgreSQL: {"name": "bytea", "ends": "bigint", "run": "text", "hold": "text", "token": "bigint", "result": "bytea"},
		MySQL:      {"name": "varbinary", "ends": "bigint", "run": "varbinary", "hold": "varbinary", "token": "bigint", "result": "longblob"},
		SQLite:     {"name": "blob", "ends": "integer", "run": "text", "hold": "text", "token": "integer", "result": "blob"},
	}},
}

// definitions returns the columns in the form of [conn.columns].
func (g guardTable) definitions(d Dialect) map[string]string {
	all := make(map[string]string)
	for name, kind := range g.columns[d] {
		all[name] = kind + " not null"
	}
	all[g.key] += " primary key"
	return all
}

func (c *conn) examineGuardTables(ctx context.Context, l *checkup.List) {
	for _, g := range guardTables {
		have, err := c.columns(ctx, g.name)
		if err == nil && len(have) > 0 { // The finding about the lock tables needs the same catalog, and reports an error.
			c.examineGuardTable(ctx, l, g, have)
		}
	}
}

func (c *conn) examineGuardTable(ctx context.Context, l *checkup.List, g guardTable, have map[string]string) {
	want := g.definitions(c.driver.kind)
	if diff := difference(have, want); diff != "" {
		report := l.Warn // Another type may work.
		if slices.ContainsFunc(slices.Collect(maps.Keys(want)), func(name string) bool { return have[name] == "" }) {
			report = l.Fail
		}
		report(g.check, "change the table to match the output of pawl schema --for "+g.check+", and keep its rows",
			"the table %s does not fit: %s", g.name, diff)
		return
	}

	var lacking []string
	for _, privilege := range g.privileges {
		if c.lacksPrivilege(ctx, privilege, g.name, "token") {
			lacking = append(lacking, privilege)
		}
	}

	list := strings.Join(lacking, ", ")
	switch {
	case len(lacking) == 0:
		l.Fine(g.check, "the table %s fits, and this user may use it", g.name)
	case c.lacksPrivilege(ctx, "UPDATE", c.tables.lock, "rev"): // The user of an operator.
		l.Fine(g.check, "the table %s fits; this user, who acquires no locks, lacks %s on it", g.name, list)
	default:
		l.Warn(g.check, fmt.Sprintf("if this user's programs use that table, run GRANT %s ON %s TO USER_NAME", list, c.tables.quote(g.name)),
			"this user lacks %s on the table %s", list, g.name)
	}
}

// lacksPrivilege reports whether the server refuses to explain a statement that needs a privilege. That covers roles and all
// levels of grants, and writes nothing. column is a number.
func (c *conn) lacksPrivilege(ctx context.Context, privilege, table, column string) bool {
	if c.driver.product.embedded {
		return false
	}
	statement := map[string]string{
		"SELECT": "SELECT %[2]s FROM %[1]s",
		"INSERT": "INSERT INTO %s (%s) VALUES (0)",
		"UPDATE": "UPDATE %s SET %s = 0 WHERE FALSE",
		"DELETE": "DELETE FROM %[1]s WHERE FALSE",
	}[privilege]
	err := c.queryText(ctx, "EXPLAIN "+fmt.Sprintf(statement, c.tables.quote(table), column), func(scanner) error { return nil })
	return fault.Of(err).Denied
}
