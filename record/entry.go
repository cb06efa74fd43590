package record

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// entry reads and writes the record of one key.
type entry struct {
	Table
	pool   any    // see [sqltx.DB.Pool]
	table  string // quoted
	key    string
	window time.Duration
}

// row is a record.
type row struct {
	run    string // the random ID of the recorded run
	hold   string // the hold under which it ran, for operators
	token  int64
	result []byte

	// Set by read.
	exists, live bool
	hasStandby   bool // commits on the server wait for a synchronous standby
}

// maxHexResult is the size of the largest result that is sent to MySQL as hexadecimal digits. No character set changes
// those, but they are twice as long, and count against max_allowed_packet.
const maxHexResult = 16 << 10

// read returns the record, or sqlkit.ErrReadOnly if the server's data may be outdated.
func (e entry) read(ctx context.Context, db sqltx.Conn) (r row, err error) {
	key, args := e.Dialect.Place("$1"), []any{[]byte(e.key)}
	if e.Dialect == fence.MySQL {
		key, args = fmt.Sprintf("X'%x'", e.key), nil
	}
	hasStandby := "0"
	if e.Dialect == fence.PostgreSQL {
		hasStandby = "COALESCE(current_setting('synchronous_standby_names', true), '') <> ''"
	}
	q := "SELECT n.ms, r.ends, r.run, r.result, " + hasStandby + ", " + sqlkit.ReadOnly(e.Dialect) +
		" FROM (SELECT " + e.now() + " AS ms) n LEFT JOIN " + e.table + " r ON r.name = " + key
	var now int64
	var ends sql.NullInt64
	var run sql.NullString
	var readOnly bool
	if err := db.Row(ctx, q, args, &now, &ends, &run, &r.result, &r.hasStandby, &readOnly); err != nil {
		return row{}, err
	}
	if readOnly {
		return row{}, sqlkit.ErrReadOnly
	}
	r.run, r.exists, r.live = run.String, ends.Valid, ends.Valid && ends.Int64 > now
	return r, nil
}

// awaitStandby blocks until PostgreSQL's synchronous standbys have the record r. It returns false if r is no longer the
// record of the key.
//
// A commit whose wait for the standbys was interrupted is visible, although a failover would lose it. Locking the row
// writes to the log behind that commit, so this statement's own commit waits for both. The weakest lock does not make
// concurrent callers wait for each other, and fires no trigger.
func (e entry) awaitStandby(ctx context.Context, db sqltx.Conn, r row) (bool, error) {
	n, err := db.Exec(ctx, "SELECT 1 FROM "+e.table+" WHERE name = $1 AND run = $2 FOR KEY SHARE", []byte(e.key), r.run)
	if err == nil {
		err = ctx.Err() // A cancel request ends the wait with success.
	}
	return err == nil && n > 0, err
}

// write stores r in tx and reports whether it did. It does not if another run was recorded after before was read. It
// blocks while another transaction has an uncommitted record of the key.
//
// It compares the run and not the time: a record that was committed late may have expired before that read.
func (e entry) write(ctx context.Context, tx sqltx.Conn, r, before row) (bool, error) {
	window := (e.window - 1).Milliseconds() + 1 // rounded up
	if e.Dialect == fence.MySQL {
		return e.writeMySQL(ctx, tx, r, before, window)
	}
	q := "INSERT INTO " + e.table + " AS old (name, ends, run, hold, token, result) " +
		"VALUES ($1, " + e.now() + " + $2, $3, $4, $5, $6) " +
		"ON CONFLICT (name) DO UPDATE SET ends = excluded.ends, run = excluded.run, hold = excluded.hold, " +
		"token = excluded.token, result = excluded.result WHERE old.run = $7"
	if e.Dialect == fence.PostgreSQL {
		q += " RETURNING " + sqlkit.PostgresDurable + ", " + sqlkit.PostgresDefaultIdle(0)
	}
	n, err := tx.Exec(ctx, e.Dialect.Place(q), []byte(e.key), window, r.run, r.hold, r.token, r.result, before.run)
	return err == nil && n > 0, err
}

// mysqlRow identifies the row that writeMySQL locks.
func (e entry) mysqlRow() sqlkit.MySQLRows {
	return sqlkit.MySQLRows{Pool: e.pool, Table: e.table, Where: fmt.Sprintf("name = X'%x'", e.key)}
}

// writeMySQL inserts or updates. An upsert would not report whether it wrote: with clientFoundRows, an unchanged row
// counts the same as an inserted one.
//
// The result is a parameter, because a tracer may record the text. So are all other values, or each text would be a new
// one for a proxy that caches prepared statements.
func (e entry) writeMySQL(ctx context.Context, tx sqltx.Conn, r, before row, window int64) (bool, error) {
	digits := func(text string) string { return hex.EncodeToString([]byte(text)) }
	placeholder, result := "?", any(r.result)
	if len(r.result) <= maxHexResult {
		placeholder, result = "UNHEX(?)", hex.EncodeToString(r.result)
	}

	// Without a lock the hold is empty, and such a parameter is NULL in one mode of MariaDB.
	set := "SET ends = " + e.now() + " + ?, run = UNHEX(?), hold = COALESCE(UNHEX(?), X''), token = ?, result = " + placeholder
	args := []any{window, digits(r.run), digits(r.hold), r.token, result, digits(e.key)}
	q := "INSERT INTO " + e.table + " " + set + ", name = UNHEX(?)"
	if before.exists {
		q = "UPDATE " + e.table + " " + set + " WHERE name = UNHEX(?) AND run = UNHEX(?)"
		args = append(args, digits(before.run))
	}

	n, err := e.mysqlRow().Exec(ctx, tx, q, args...)
	const duplicateKey = 1062
	if sqlerr.Of(err).MySQL == duplicateKey {
		return false, nil
	}
	return err == nil && n > 0, err
}
