package tables

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/sqllock/internal/role"
)

// mysql is the syntax of MySQL and MariaDB. It writes values into the text as numbers and hexadecimal literals, so that
// each statement is one round trip and no SQL mode or character set changes the meaning of a value. A literal takes the
// collation of the column that it is compared with.
type mysql struct{}

func (mysql) text(_ *statement, v string) string {
	return "_utf8mb4 X'" + hex.EncodeToString([]byte(v)) + "'"
}

func (mysql) num(_ *statement, n int64) string { return strconv.FormatInt(n, 10) }

func (m mysql) list(s *statement, vs []string) string {
	all := make([]string, len(vs))
	for i, v := range vs {
		all[i] = m.text(s, v)
	}
	return "(" + strings.Join(all, ", ") + ")"
}

func (mysql) time(_ *statement, _ *table, us int64) string {
	return "TIMESTAMP'" + time.UnixMicro(us).UTC().Format("2006-01-02 15:04:05.000000") + "'"
}

func (mysql) micros(_ clock, column string) string {
	return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', " + column + ")"
}

func (mysql) bytes(column string) string {
	return "CAST(CONVERT(" + column + " USING utf8mb4) AS BINARY)"
}

func (m mysql) now(c clock, _ *table) string {
	switch {
	case c.zone != nil:
		return ""
	case c.local:
		return m.micros(c, "NOW(6)")
	}
	return m.micros(c, "UTC_TIMESTAMP(6)")
}

// after is NULL for a time that the server cannot convert, as after 2038 in some versions.
func (m mysql) after(s *statement, _ *table, us int64) string {
	c := s.driver.layout.clock
	if !c.local {
		return ""
	}
	return m.micros(c, fmt.Sprintf("FROM_UNIXTIME(UNIX_TIMESTAMP() + (MICROSECOND(NOW(6)) + %d) * 0.000001)", us))
}

func (mysql) readOnly() string { return role.MySQLReadOnly }
func (mysql) writable() string { return " AND NOT " + role.MySQLReadOnly }
func (mysql) durable() string  { return "" }

// indexHint prevents a scan, which the server prefers for small tables and which would lock every row.
func (mysql) indexHint(t *table) string { return " FORCE INDEX (" + t.driver.kind.Quote(t.index) + ")" }

func (m mysql) unlocked(s *statement, t *table, rows []*row) (reference, condition string) {
	keys := make([]string, len(rows))
	for i, r := range rows {
		keys[i] = r.key
	}
	list := m.list(s, keys)
	return t.product.Unlocked(s.driver.quoted.table, s.driver.kind.Quote(t.index), s.driver.quoted.key,
		list[1:len(list)-1])
}

func (m mysql) deleteUnchanged(s *statement, t *table, rows []*row) {
	unlocked, where := m.unlocked(s, t, rows)
	s.add("%s", t.product.Write("DELETE", fmt.Sprintf("l FROM %s WHERE %s AND %s%s", unlocked, where,
		s.driver.anyUnchanged(s, m.bytes(s.driver.quoted.key), rows), m.writable())))
}

// extend changes nothing in a session whose autocommit was turned off after the table was checked.
func (m mysql) extend(s *statement, t *table, rows []*row, until int64) {
	q := s.driver.quoted
	unlocked, where := m.unlocked(s, t, rows)
	s.add("%s", t.product.Write("UPDATE", fmt.Sprintf("%s SET l.%s = %s WHERE %s AND %s AND @@autocommit%s", unlocked,
		q.until, t.time(s, until), where, s.driver.renewable(s, t, m.bytes(q.key), rows), m.writable())))
}

// begin uses wait_timeout, the only limit on idle transactions that both MySQL and MariaDB have.
//
// COMMIT has no condition, and succeeds for an administrator after a demotion. So the statement that restores the
// session also assigns a boolean variable: its own value on a primary, and 2, which is an error, on a read-only server.
func (mysql) begin(ctx context.Context, c *sql.Conn, o txOptions) (restore string, err error) {
	_, err = c.ExecContext(ctx, fmt.Sprint("SET @pawl_wait_timeout = @@session.wait_timeout, SESSION wait_timeout = ",
		int64((o.idleTimeout()+time.Second-1)/time.Second)))
	if err == nil {
		_, err = c.ExecContext(ctx, "START TRANSACTION")
	}
	return "SET SESSION wait_timeout = @pawl_wait_timeout, " +
		"SESSION sql_notes = IF(" + role.MySQLReadOnly + ", 2, @@session.sql_notes + 0)", err
}

func (m mysql) columns(s *statement) {
	schema, name := "DATABASE()", s.driver.layout.table
	if before, after, ok := strings.Cut(name, "."); ok {
		schema, name = m.text(s, before), after
	}
	s.add(`SELECT COLUMN_NAME, DATA_TYPE,
	CASE WHEN DATA_TYPE RLIKE 'char|text|binary' THEN 'text'
		WHEN DATA_TYPE IN ('datetime', 'timestamp') THEN 'time' ELSE X'' END AS class,
	LEAST(COALESCE(CHARACTER_MAXIMUM_LENGTH, 0), %[1]d) AS chars, COALESCE(DATETIME_PRECISION, 0) AS digits,
	IS_NULLABLE = 'YES' OR COLUMN_DEFAULT IS NOT NULL OR LENGTH(EXTRA) > 0 AS optional,
	COALESCE((SELECT MIN(i.INDEX_NAME) FROM (
		SELECT INDEX_NAME, MAX(COLUMN_NAME) AS only FROM information_schema.STATISTICS
		WHERE TABLE_SCHEMA = %[2]s AND TABLE_NAME = %[3]s AND NON_UNIQUE = 0
		GROUP BY INDEX_NAME HAVING COUNT(*) = 1 AND COUNT(SUB_PART) = 0
	) AS i WHERE i.only = c.COLUMN_NAME), X'') AS one_index,
	CASE COALESCE(CHARACTER_SET_NAME, 'utf8mb4') WHEN 'utf8mb4' THEN 4 WHEN 'utf8mb3' THEN 3 WHEN 'utf8' THEN 3
		ELSE 1 END AS widest, COALESCE(COLLATION_NAME, X''),
	DATA_TYPE = 'timestamp' AND @@session.time_zone <> @@global.time_zone AS zoned, @@autocommit AS commits, %[4]s AS origin
FROM information_schema.COLUMNS AS c WHERE TABLE_SCHEMA = %[2]s AND TABLE_NAME = %[3]s`,
		noLimit, schema, m.text(s, name), s.driver.findOrigin())
}

func (m mysql) reserveTokens(ctx context.Context, d *Driver, tx *sql.Conn, key string, now int64, span int) (last int64,
	err error) {
	table, name := d.quoted.tokens, "X'"+hex.EncodeToString([]byte(key))+"'"
	reserve := fmt.Sprintf("INSERT INTO %s (name, last) VALUES (%s, %d) ON DUPLICATE KEY "+
		"UPDATE last = GREATEST(last, %d) + %d", table, name, now+int64(span)-1, now-1, span)
	if _, err := tx.ExecContext(ctx, tagged(ctx, reserve)); err != nil {
		return 0, err
	}
	err = tx.QueryRowContext(ctx, fmt.Sprintf("SELECT last FROM %s WHERE name = %s", table, name)).Scan(&last)
	return last - int64(span) + 1, err
}
