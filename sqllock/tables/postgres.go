package tables

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
	"github.com/pawl-lock/pawl/sqllock/internal/role"
)

// postgres sends every value as an argument.
type postgres struct{}

func (s *statement) dollar(v any) string {
	s.args = append(s.args, v)
	return fmt.Sprintf("$%d", len(s.args))
}

func (postgres) text(s *statement, v string) string { return s.dollar(v) + "::text" }
func (postgres) num(s *statement, n int64) string   { return s.dollar(n) + "::bigint" }

func (postgres) list(s *statement, vs []string) string {
	text, _ := json.Marshal(vs) // Marshalling strings cannot fail.
	return "(SELECT json_array_elements_text(" + s.dollar(string(text)) + "::text::json))"
}

func (p postgres) time(s *statement, t *table, us int64) string {
	zone := ""
	if t.zoned {
		zone = "tz"
	}
	return "(timestamp" + zone + " 'epoch' + " + p.num(s, us) + " * interval '1 microsecond')"
}

func (postgres) micros(_ clock, column string) string {
	return "CASE WHEN isfinite(" + column + ") THEN " + epoch(column) + " END"
}

func epoch(expr string) string { return "(EXTRACT(EPOCH FROM " + expr + ") * 1000000)::bigint" }

func (postgres) bytes(column string) string { return column + ` COLLATE "C"` }

func (postgres) now(c clock, t *table) string {
	switch {
	case c.zone != nil:
		return ""
	case t.zoned:
		return epoch("clock_timestamp()")
	case c.local:
		return epoch("clock_timestamp()::timestamp")
	}
	return epoch("(clock_timestamp() AT TIME ZONE 'UTC')")
}

func (p postgres) after(s *statement, t *table, us int64) string {
	if !s.driver.layout.clock.local || t.zoned {
		return ""
	}
	return epoch("(clock_timestamp() + " + p.num(s, us) + " * interval '1 microsecond')::timestamp")
}

func (postgres) readOnly() string { return role.PostgresReadOnly }
func (postgres) writable() string { return "" }
func (postgres) durable() string  { return " AND " + sqlkit.PostgresDurable }

func (postgres) indexHint(*table) string { return "" }

func (postgres) deleteUnchanged(s *statement, _ *table, rows []*row) {
	q := s.driver.quoted
	s.add("DELETE FROM %[1]s WHERE %[2]s IN (SELECT %[2]s FROM %[1]s WHERE %[3]s%[4]s)", q.table, q.key,
		s.driver.anyUnchanged(s, q.key, rows), skipLocked)
}

func (p postgres) extend(s *statement, t *table, rows []*row, until int64) {
	q := s.driver.quoted
	s.add("UPDATE %[1]s SET %[2]s = %[3]s WHERE %[4]s IN (SELECT %[4]s FROM %[1]s WHERE %[5]s FOR UPDATE SKIP LOCKED)",
		q.table, q.until, t.time(s, until), q.key, s.driver.renewable(s, t, q.key, rows)+p.durable())
}

func (postgres) begin(ctx context.Context, c *sql.Conn, o txOptions) (restore string, err error) {
	_, err = c.ExecContext(ctx, fmt.Sprint("START TRANSACTION; SET LOCAL idle_in_transaction_session_timeout = ",
		o.idleTimeout().Milliseconds(), "; SELECT ", sqlkit.PostgresDurable))
	return "", err
}

func (postgres) columns(s *statement) {
	s.add(`SELECT a.attname, t.name,
	CASE WHEN t.name IN ('character varying', 'text') THEN 'text'
		WHEN t.name LIKE 'timestamp%%' THEN 'time' ELSE '' END AS class,
	GREATEST(a.atttypmod - 4, 0) AS chars, CASE a.atttypmod WHEN -1 THEN 6 ELSE a.atttypmod END AS digits,
	NOT a.attnotnull OR a.atthasdef OR a.attidentity <> '' AS optional,
	COALESCE((
		SELECT MIN(i.indexrelid::regclass::text) FROM pg_index AS i WHERE i.indrelid = a.attrelid
		AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum
	), '') AS one_index,
	CASE current_setting('server_encoding') WHEN 'UTF8' THEN 4 ELSE 1 END AS widest, COALESCE(c.collname, ''),
	t.name = 'timestamp with time zone' AS zoned, TRUE AS commits, %s AS origin
FROM pg_attribute AS a CROSS JOIN LATERAL (SELECT format_type(a.atttypid, NULL) AS name) AS t
LEFT JOIN pg_collation AS c ON c.oid = a.attcollation
WHERE a.attrelid = to_regclass(%s) AND a.attnum > 0 AND NOT a.attisdropped`, s.driver.findOrigin(), s.dollar(s.driver.quoted.table))
}

// reserveTokens reserves span tokens above all earlier ones of a name, and returns the first.
func (postgres) reserveTokens(ctx context.Context, d *Driver, tx *sql.Conn, key string, now int64,
	span int) (token int64, err error) {
	s, w := d.statement(), d.syntax
	s.add("INSERT INTO %s AS t (name, last) VALUES (%s, %s) ON CONFLICT (name) DO UPDATE SET last = ",
		d.quoted.tokens, w.text(s, key), w.num(s, now+int64(span)-1))
	s.add("CASE WHEN t.last < %s THEN %s ELSE t.last END + %s RETURNING last", w.num(s, now-1), w.num(s, now-1),
		w.num(s, int64(span)))
	err = tx.QueryRowContext(ctx, s.sql.String(), s.arguments()...).Scan(&token)
	return token - int64(span) + 1, err
}
