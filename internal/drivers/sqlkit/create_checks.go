package sqlkit

// This file has the reasons not to create a table. Each refusal says how to go on.

import (
	"context"
	"fmt"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

func (s TableSet) check(ctx context.Context, c sqltx.Conn, missing []Table) error {
	if s.Dialect == sqltx.MySQL && s.SkippedByReplicas {
		return s.checkBinaryLog(ctx, c)
	}
	if s.Dialect != sqltx.PostgreSQL {
		return nil
	}

	if first := s.Tables[0]; missing[0] == first && first.Schema == "" {
		if err := s.checkOtherSchemas(ctx, c, first); err != nil {
			return err
		}
	}
	for _, t := range missing {
		if err := s.checkPublications(ctx, c, t); err != nil {
			return err
		}
	}
	return nil
}

// checkOtherSchemas refuses a second table of one name, unless somebody has chosen its schema for this client. That takes a
// search_path which begins with the name of that schema, or has no other entry. One such as "$user", public, extensions only
// finds more objects. It must come from the client's URL, SET or ALTER ROLE, since that of the server or the database is
// that of all clients.
func (s TableSet) checkOtherSchemas(ctx context.Context, c sqltx.Conn, t Table) error {
	columns := make([]string, len(s.Columns))
	for i, name := range s.Columns {
		columns[i] = postgresLiteral(name)
	}
	query := fmt.Sprintf(`SELECT count(*), COALESCE(min(n.nspname::text), ''), COALESCE(current_schema(), ''), quote_ident(session_user)
FROM pg_catalog.pg_class AS t JOIN pg_catalog.pg_namespace AS n ON n.oid = t.relnamespace
WHERE t.relname = %s AND t.relkind IN ('r', 'p') AND t.relpersistence <> 't' AND n.nspname <> current_schema()
	AND (SELECT count(*) FROM pg_catalog.pg_attribute WHERE attrelid = t.oid AND attname IN (%s)) = %d
	AND NOT EXISTS (SELECT FROM pg_catalog.pg_settings, btrim(split_part(setting, ',', 1), ' "') AS first
		WHERE name = 'search_path' AND source IN ('client', 'session', 'user', 'database user')
			AND (current_schema() IN (first, lower(first)) OR strpos(setting, ',') = 0))`,
		postgresLiteral(t.Name), strings.Join(columns, ", "), len(columns))

	var others int
	var other, own, user string
	if err := readIfAllowed(ctx, c, query, &others, &other, &own, &user); err != nil || others == 0 {
		return err
	}

	existing := other + "." + t.Name
	if others > 1 {
		existing += fmt.Sprintf(" (and %d more in other schemas)", others-1)
	}
	return fmt.Errorf("the table %s exists, and the clients of a second one in the schema %s would not exclude its clients. "+
		"Choose the schema %s to share that table, or %[2]s to keep apart from it. Name that schema %[4]s. "+
		"If no application shares this role, you may instead run ALTER ROLE %s SET search_path = SCHEMA_NAME, "+
		"which also works behind PgBouncer, after a RECONNECT there: %w", existing, own, other, s.Naming, user, driver.ErrInvalid)
}

// checkPublications refuses a table that logical replication would send to a subscriber, which stops at the first row of a
// table that it lacks.
func (s TableSet) checkPublications(ctx context.Context, c sqltx.Conn, t Table) error {
	var hasSlot bool
	err := readIfAllowed(ctx, c, "SELECT EXISTS (SELECT FROM pg_catalog.pg_replication_slots "+
		"WHERE plugin = 'pgoutput' AND database = current_database())", &hasSlot)
	if err != nil || !hasSlot {
		return err
	}

	for _, query := range PublicationQueries(t.Schema) {
		var publication string
		if err := readIfAllowed(ctx, c, query, &publication); err != nil {
			return err
		}
		if publication != "" {
			return fmt.Errorf("the publication %s would include the new table %s, and a subscriber that lacks a table stops "+
				`applying all changes. Follow "Logical replication" in docs/operations/sql.md. If there is no subscriber, but only change `+
				"data capture, it is enough to run %s: %w", publication, t.Name, s.Migration, driver.ErrInvalid)
		}
	}
	return nil
}

// PublicationQueries each return the name of a publication that would include a new table of a schema, or "". An empty
// schema is the connection's own. The second query fails before PostgreSQL 15, which has no publications for a schema.
func PublicationQueries(schema string) []string {
	target := "current_schema()"
	if schema != "" {
		target = postgresLiteral(schema)
	}
	const name = "SELECT COALESCE(min(p.pubname::text), '') FROM pg_catalog.pg_publication AS p "
	return []string{
		name + "WHERE p.puballtables",
		name + "JOIN pg_catalog.pg_publication_namespace AS s ON s.pnpubid = p.oid " +
			"JOIN pg_catalog.pg_namespace AS n ON n.oid = s.pnnspid WHERE n.nspname = " + target,
	}
}

// The danger of binlog_format=STATEMENT, and its remedy.
const (
	StatementLogDanger = "binlog_format is STATEMENT, so a read-only replica skips pawl's writes, and a failover loses all locks"
	StatementLogRemedy = "run SET GLOBAL binlog_format = 'ROW', put that into the server's configuration too, and restart the clients"
)

func (s TableSet) checkBinaryLog(ctx context.Context, c sqltx.Conn) error {
	var logged bool
	var format string
	err := readIfAllowed(ctx, c, "SELECT @@log_bin, @@binlog_format", &logged, &format)
	if err != nil || !logged || format != "STATEMENT" {
		return err
	}
	return fmt.Errorf("%s: %s. If this server will never have a replica, it is enough to run %s: %w",
		StatementLogDanger, StatementLogRemedy, s.Migration, driver.ErrInvalid)
}
