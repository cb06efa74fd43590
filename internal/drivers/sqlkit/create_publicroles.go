package sqlkit

// This file keeps pawl's tables from the roles through which Supabase serves tables to the internet. Default privileges may give
// those roles every new table.

import (
	"context"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/fence/sqltx"
)

var publicRoleNames = []string{"anon", "authenticated"}

// PublicRoles is a query for the names and OIDs of those roles, as far as they exist. The client's own role is not among them.
var PublicRoles = "SELECT name, to_regrole(name) AS oid FROM unnest(ARRAY['" + strings.Join(publicRoleNames, "', '") + "']) AS name " +
	"WHERE to_regrole(name) IS NOT NULL AND name <> current_user"

// publicRoles returns the names of [PublicRoles] as a list for REVOKE.
func (s TableSet) publicRoles(ctx context.Context, c sqltx.Conn) (roles string, err error) {
	if s.Dialect != sqltx.PostgreSQL {
		return "", nil
	}
	err = readIfAllowed(ctx, c, "SELECT COALESCE(string_agg(name, ', '), '') FROM ("+PublicRoles+") AS roles", &roles)
	return roles, err
}

// statementWithout returns a statement that creates the table, and in the same transaction revokes the privileges of some
// roles. If there are any, it fails for a table that another process has just created, and the caller looks again.
func (t Table) statementWithout(roles string) string {
	if roles == "" {
		return t.Statement
	}
	create := strings.TrimSuffix(strings.Replace(t.Statement, " IF NOT EXISTS", "", 1), ";")
	return "DO " + postgresLiteral(fmt.Sprintf("BEGIN %s; REVOKE ALL ON %s FROM %s; END", create, t.quoted(sqltx.PostgreSQL), roles))
}

// Revocations returns the end of a migration that creates some tables. It does for them what [TableSet.Create] does, and is empty
// except on PostgreSQL. The semicolons within a statement are escaped, because many tools split a migration at each.
func Revocations(d sqltx.Dialect, tables ...Table) string {
	if d != sqltx.PostgreSQL {
		return ""
	}
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.quoted(d)
	}

	var text strings.Builder
	text.WriteString("\n-- Supabase serves tables to the internet through these roles. Without them, this does nothing.\n")
	for _, role := range publicRoleNames {
		block := fmt.Sprintf("BEGIN IF to_regrole('%s') IS NOT NULL AND current_user <> '%[1]s' THEN REVOKE ALL ON %s FROM %[1]s; END IF; END",
			role, strings.Join(names, ", "))
		text.WriteString("DO " + strings.ReplaceAll(postgresLiteral(block), ";", `\073`) + ";\n")
	}
	return text.String()
}
