package tables

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
)

// sqlite is the syntax of SQLite, which has no clock, no type for times and no row locks. The time is the machine's,
// and a write locks the whole database.
type sqlite struct{}

func (s *statement) question(v any) string {
	s.args = append(s.args, v)
	return "?" + strconv.Itoa(len(s.args))
}

func (sqlite) text(s *statement, v string) string { return s.question(v) }
func (sqlite) num(_ *statement, n int64) string   { return strconv.FormatInt(n, 10) }

func (sqlite) list(s *statement, vs []string) string {
	text, _ := json.Marshal(vs) // Marshalling strings cannot fail.
	return "(SELECT value FROM json_each(" + s.question(string(text)) + "))"
}

func (q sqlite) time(s *statement, t *table, us int64) string {
	if t.driver.layout.unixMillis {
		return q.num(s, us/1000)
	}
	return "'" + time.UnixMicro(us).UTC().Format("2006-01-02 15:04:05.000") + "'"
}

// micros reads both forms of a time. Any other value is NULL, so its row counts as held. That includes seconds since
// 1970, which as milliseconds would have expired before 1974.
//
// A number, and a text that has a zone after its date, are instants. SQLite gives those in UTC, so they are moved to the
// wall clock of the table.
func (sqlite) micros(c clock, column string) string {
	return fmt.Sprintf("(CASE typeof(%[1]s) "+
		"WHEN 'integer' THEN CASE WHEN %[1]s NOT BETWEEN 1e9 AND 1e11 THEN %[1]s + %[2]d END "+
		"WHEN 'text' THEN CAST(ROUND((julianday(%[1]s) - julianday('1970-01-01')) * 86400000) AS INTEGER) + "+
		"iif(substr(%[1]s, 11) GLOB '*[-+Zz]*', %[2]d, 0) END * 1000)", column, c.offset(time.Now()).Milliseconds())
}

func (sqlite) bytes(column string) string             { return "CAST(" + column + " AS BLOB)" }
func (sqlite) now(clock, *table) string               { return "" }
func (sqlite) after(*statement, *table, int64) string { return "" }
func (sqlite) readOnly() string                       { return "FALSE" } // There are no replicas, so no read is stale.
func (sqlite) writable() string                       { return "" }
func (sqlite) durable() string                        { return "" }
func (sqlite) indexHint(*table) string                { return "" }

func (sqlite) deleteUnchanged(s *statement, _ *table, rows []*row) {
	s.add("DELETE FROM %s WHERE %s", s.driver.quoted.table, s.driver.anyUnchanged(s, s.driver.quoted.key, rows))
}

func (sqlite) extend(s *statement, t *table, rows []*row, until int64) {
	n := s.driver.quoted
	s.add("UPDATE %s SET %s = %s WHERE %s", n.table, n.until, t.time(s, until), s.driver.renewable(s, t, n.key, rows))
}

// begin needs no timeout: the kernel releases the write lock of a process that ends.
func (sqlite) begin(ctx context.Context, c *sql.Conn, o txOptions) (restore string, err error) {
	return "", dbconn.WithoutBusyTimeout(ctx, c, func() error { return dbconn.BeginImmediate(ctx, c, o.spin) })
}

// columns classifies by the declared type. A plain table may declare its time as a text.
func (sqlite) columns(s *statement) {
	l := s.driver.layout
	schema, name, qualified := strings.Cut(l.table, ".")
	if !qualified {
		schema, name = "main", l.table
	}
	s.add(`SELECT name, type,
	CASE WHEN type LIKE '%%CHAR%%' OR type LIKE '%%TEXT%%' OR type LIKE '%%CLOB%%'
			THEN iif(name = %[3]s COLLATE NOCASE AND NOT %[4]t, 'time', 'text')
		WHEN type LIKE '%%TIME%%' OR type LIKE '%%DATE%%' OR type LIKE '%%INT%%' THEN 'time' ELSE '' END AS class,
	CAST(substr(type, instr(type, '(') + 1) AS INTEGER) AS chars, 3 AS digits,
	NOT "notnull" OR dflt_value IS NOT NULL OR pk > 0 AND type LIKE 'INTEGER' AS optional,
	COALESCE((
		SELECT MIN(i.name) FROM pragma_index_list(%[1]s, %[2]s) AS i WHERE i."unique" AND NOT i.partial
		AND (SELECT count(*) = 1 AND MIN(k.cid) = c.cid FROM pragma_index_info(i.name, %[2]s) AS k)
	), '') AS one_index,
	4 AS widest, 'that it was declared with', FALSE AS zoned, TRUE AS commits, NULL AS origin
FROM pragma_table_info(%[1]s, %[2]s) AS c`, s.question(name), s.question(schema), s.question(l.until), l.unixMillis)
}

func (sqlite) reserveTokens(ctx context.Context, d *Driver, tx *sql.Conn, key string, now int64,
	span int) (int64, error) {
	return postgres{}.reserveTokens(ctx, d, tx, key, now, span) // The two have the same upsert.
}
