package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// This file finds pawl's tables that Supabase serves to the internet: those in the schema public on which one of its roles has
// a privilege, unless row-level security protects them.

// ExamineExposure checks the lock tables and the guard tables. It does nothing except on PostgreSQL.
func (db Database) ExamineExposure(ctx context.Context, l *checkup.List) {
	if db.Dialect != sqltx.PostgreSQL {
		return
	}
	names := slices.Clone(db.LockTables)
	for _, g := range guardTables {
		names = append(names, g.name)
	}
	for i, name := range names {
		names[i] = sqlkit.Literal(sqltx.PostgreSQL, name)
	}

	query := fmt.Sprintf(`SELECT COALESCE(string_agg(DISTINCT 'public.' || quote_ident(t.relname), ', '), ''),
	COALESCE(string_agg(DISTINCT r.name, ', '), '')
FROM pg_class AS t, aclexplode(t.relacl) AS a, (%s) AS r
WHERE t.relnamespace = to_regnamespace('public') AND t.relname IN (%s) AND NOT t.relrowsecurity AND a.grantee = r.oid`,
		sqlkit.PublicRoles, strings.Join(names, ", "))
	var tables, roles string
	err := db.Conn.Query(ctx, query, into(&tables, &roles))
	if err != nil || tables == "" { // The finding about the tables needs the same catalog, and reports the error.
		return
	}

	l.Fail(checkup.Exposure, fmt.Sprintf("as their owner, run REVOKE ALL ON %s FROM %s. If your program needs those roles, "+
		"move the tables to a schema that is not served", tables, roles),
		"Supabase serves tables to the internet through the roles %s, which have privileges on %s", roles, tables)
}
