package record

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// Table keeps the records in a SQL table, in the database (and best the schema) that the work changes. It is plain data
// and safe for concurrent use. Whoever uses it needs the right to SELECT, INSERT, UPDATE and DELETE.
type Table struct {
	Dialect   fence.Dialect      // required
	Name      string             // "table" or "schema.table": letters, digits, underscores. Default "pawl_once"
	Isolation sql.IsolationLevel // of the transactions. Default: the database's
}

const maxKey = 1024 // bytes, on every database

// CreateTable returns the statement that makes the table unless it is there. Run it with the migrations of the
// database.
func (t Table) CreateTable() (string, error) {
	name, err := t.quoted()
	if err != nil {
		return "", err
	}
	key, text, number, value, tail := "BYTEA", "TEXT", "BIGINT", "BYTEA", ""
	switch t.Dialect {
	case fence.SQLite:
		key, number, value = "BLOB", "INTEGER", "BLOB"
	// bytes, since a collation would let different keys meet, and a connection's character set could change a result
	case fence.MySQL:
		key, text = fmt.Sprintf("VARBINARY(%d)", maxKey), fmt.Sprintf("VARBINARY(%d)", fence.MaxHold)
		value, tail = "LONGBLOB", " ENGINE=InnoDB"
	}
	// The second index is for Sweep. Every database can make it in this statement only if it is unique. The random name
	// of the run sees to that; with the record's name in its place, PostgreSQL would refuse what ON CONFLICT (name) is
	// to settle.
	const create = "CREATE TABLE IF NOT EXISTS %s (name %s NOT NULL PRIMARY KEY, ends %s NOT NULL, run %s NOT NULL, " +
		"hold %[4]s NOT NULL, token %[3]s NOT NULL, result %[5]s NOT NULL, UNIQUE (ends, run))%[6]s"
	return fmt.Sprintf(create, name, key, number, text, value, tail), nil
}

// How long a record that is over stays in the table, and how many Sweep takes away at a time.
const (
	linger = time.Hour
	batch  = 100
)

// Sweep deletes up to 100 records that have been over for an hour, and returns how many. OnceInTx does it now and then,
// so that a table in use does not grow beyond what its windows hold; call it to have an idle one shrink, too. It blocks
// until the database has answered, or ctx ends.
//
// The hour is how much longer than its window a run may be paused and still be refused.
func (t Table) Sweep(ctx context.Context, db *sql.DB) (int64, error) {
	return t.SweepIn(ctx, sqltx.Std(db))
}

// SweepIn is [Table.Sweep] on a pool of another client library than database/sql.
func (t Table) SweepIn(ctx context.Context, db sqltx.Conn) (int64, error) {
	name, err := t.quoted()
	if err != nil {
		return 0, err
	}
	over := fmt.Sprintf("ends <= %s - %d", t.now(), linger.Milliseconds())
	q := fmt.Sprintf("DELETE FROM %s WHERE %s ORDER BY ends LIMIT %d", name, over, batch)
	if t.Dialect != fence.MySQL {
		skip := ""
		if t.Dialect == fence.PostgreSQL {
			skip = " FOR UPDATE SKIP LOCKED"
		}
		q = fmt.Sprintf("DELETE FROM %s WHERE name IN (SELECT name FROM %[1]s WHERE %s ORDER BY ends LIMIT %d%s)", name,
			over, batch, skip)
	}
	n, err := db.Exec(ctx, q)
	if err != nil {
		return 0, fmt.Errorf("record: sweep: %w", err)
	}
	return n, nil
}

// now returns the database's clock, in milliseconds since 1970.
func (t Table) now() string {
	switch t.Dialect {
	case fence.SQLite:
		return "CAST(ROUND((julianday('now') - 2440587.5) * 86400000) AS INTEGER)"
	case fence.MySQL: // knows no session's time zone
		return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000"
	}
	return "(EXTRACT(EPOCH FROM clock_timestamp()) * 1000)::bigint" // now() would be the transaction's beginning
}

// conflict reports whether err says that the transaction would succeed if it ran again.
func conflict(err error) bool { return errors.Is(err, fence.ErrReadFirst) || sqltx.Conflict(err) }

func (t Table) quoted() (string, error) {
	name, err := t.Dialect.Table(cmp.Or(t.Name, "pawl_once"))
	if err != nil {
		return "", fmt.Errorf("record: %w", err)
	}
	return name, nil
}
