package doctor

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/fence/sqltx"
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
	columns     map[sqltx.Dialect]map[string]string // the type of each, as the statement "columns" has it
}

var guardTables = []guardTable{
	{checkup.Fence, "pawl_fence", []string{"SELECT", "INSERT", "UPDATE"}, "resource", map[sqltx.Dialect]map[string]string{
		sqltx.PostgreSQL: {"resource": "text", "token": "bigint", "hold": "text", "shared": "bigint"},
		sqltx.MySQL:      {"resource": "varbinary", "token": "bigint", "hold": "varbinary", "shared": "bigint", "claims": "bigint"},
		sqltx.SQLite:     {"resource": "text", "token": "integer", "hold": "text", "shared": "integer"},
	}},
	{checkup.Record, "pawl_once", []string{"SELECT", "INSERT", "UPDATE", "DELETE"}, "name", map[sqltx.Dialect]map[string]string{
		sqltx.PostgreSQL: {"name": "bytea", "ends": "bigint", "run": "text", "hold": "text", "token": "bigint", "result": "bytea"},
		sqltx.MySQL:      {"name": "varbinary", "ends": "bigint", "run": "varbinary", "hold": "varbinary", "token": "bigint", "result": "longblob"},
		sqltx.SQLite:     {"name": "blob", "ends": "integer", "run": "text", "hold": "text", "token": "integer", "result": "blob"},
	}},
}

// definitions returns the columns in the form of [Conn.CompareColumns].
func (g guardTable) definitions(d sqltx.Dialect) map[string]string {
	all := make(map[string]string)
	for name, kind := range g.columns[d] {
		all[name] = kind + " not null"
	}
	all[g.key] += " primary key"
	return all
}

// ExamineGuardTables checks the columns and the privileges of those guard tables that this user sees.
func (db Database) ExamineGuardTables(ctx context.Context, l *checkup.List) {
	for _, g := range guardTables {
		db.examineGuardTable(ctx, l, g)
	}
}

func (db Database) examineGuardTable(ctx context.Context, l *checkup.List, g guardTable) {
	want := g.definitions(db.Dialect)
	have, diff, err := db.Conn.CompareColumns(ctx, g.name, want)
	if err != nil || len(have) == 0 { // The finding about the lock tables needs the same catalog, and reports an error.
		return
	}
	if diff != "" {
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
		if db.lacksPrivilege(ctx, privilege, g.name, "token") {
			lacking = append(lacking, privilege)
		}
	}

	list := strings.Join(lacking, ", ")
	switch {
	case len(lacking) == 0:
		l.Fine(g.check, "the table %s fits, and this user may use it", g.name)
	case db.lacksPrivilege(ctx, "UPDATE", db.LockTables[0], "rev"): // The user of an operator.
		l.Fine(g.check, "the table %s fits; this user, who acquires no locks, lacks %s on it", g.name, list)
	default:
		table := db.Conn.QuoteTable(g.name)
		l.Warn(g.check, fmt.Sprintf("if this user's programs use that table, run GRANT %s ON %s TO USER_NAME", list, table),
			"this user lacks %s on the table %s", list, g.name)
	}
}

// lacksPrivilege reports whether the server refuses to explain a statement that needs a privilege. That covers roles and all
// levels of grants, and writes nothing. column is a number.
func (db Database) lacksPrivilege(ctx context.Context, privilege, table, column string) bool {
	if db.Dialect == sqltx.SQLite {
		return false
	}
	statement := map[string]string{
		"SELECT": "SELECT %[2]s FROM %[1]s",
		"INSERT": "INSERT INTO %s (%s) VALUES (0)",
		"UPDATE": "UPDATE %s SET %s = 0 WHERE FALSE",
		"DELETE": "DELETE FROM %[1]s WHERE FALSE",
	}[privilege]
	explain := "EXPLAIN " + fmt.Sprintf(statement, db.Conn.QuoteTable(table), column)
	err := db.Conn.Query(ctx, explain, func(*sql.Rows) error { return nil })
	return fault.Of(err).Denied
}
