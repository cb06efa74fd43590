package once_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// sweepUsesIndex checks that a sweep does not read the live records of a large table.
func (d *database) sweepUsesIndex(t *testing.T) {
	const rows, expired = 300_000, 7
	table := d.Table
	table.Name = "large"
	create, _ := table.CreateTable()
	d.exec(t, create)
	d.exec(t, "CREATE TABLE hundred (n INT)")
	for n := range 100 {
		d.exec(t, "INSERT INTO hundred VALUES (?)", n)
	}
	name := map[fence.Dialect]string{fence.PostgreSQL: "int4send(n)", fence.MySQL: "LPAD(n, 6, '0')", fence.SQLite: "n"}
	d.exec(t, fmt.Sprintf("INSERT INTO large SELECT %s, n + CASE WHEN n < %d THEN 0 ELSE %d END, 'run', '', 0, '1' FROM "+
		"(SELECT a.n * 10000 + b.n * 100 + c.n AS n FROM hundred a, hundred b, hundred c WHERE a.n < %d) AS numbers",
		name[d.Dialect], expired, time.Now().Add(day).UnixMilli(), rows/10_000))
	d.exec(t, map[bool]string{true: "ANALYZE TABLE large", false: "ANALYZE large"}[d.Dialect == fence.MySQL])

	tx, err := d.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	conn := &lastStatement{Conn: sqltx.StdTx(tx)}
	before := d.rowsRead(t, tx)
	if n, err := table.SweepIn(t.Context(), conn); err != nil || n != expired {
		t.Fatalf("swept %d records, %v, want %d", n, err, expired)
	}
	read := d.rowsRead(t, tx) - before
	t.Logf("the sweep read %d of %d rows", read, rows)
	if d.Dialect == fence.SQLite { // it has no counters
		if plan := column(t, tx, "EXPLAIN QUERY PLAN "+conn.text); strings.Contains(strings.Join(plan, "\n"), "SCAN") {
			t.Errorf("the sweep scans the table: %q", plan)
		}
	} else if read < expired || read > 1000 {
		t.Errorf("the sweep read %d rows to delete %d", read, expired)
	}
}

type lastStatement struct {
	sqltx.Conn
	text string
}

func (c *lastStatement) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.text = query
	return c.Conn.Exec(ctx, query, args...)
}

// rowsRead returns the server's count of the rows that the session has read.
func (d *database) rowsRead(t *testing.T, tx *sql.Tx) (sum int) {
	query, ok := map[fence.Dialect]string{
		fence.PostgreSQL: "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'large'",
		fence.MySQL:      "SHOW SESSION STATUS LIKE 'Handler_read%'",
	}[d.Dialect]
	if !ok {
		return 0
	}
	for _, value := range column(t, tx, query) {
		var n int
		fmt.Sscan(value, &n)
		sum += n
	}
	return sum
}

// column returns the last column of a query's rows.
func column(t *testing.T, tx *sql.Tx, query string) (values []string) {
	rows, err := tx.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	names, _ := rows.Columns()
	for rows.Next() {
		var value string
		into := make([]any, len(names))
		for i := range into {
			into[i] = &value
		}
		if err := rows.Scan(into...); err != nil {
			t.Fatal(err)
		}
		values = append(values, value)
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return values
}
