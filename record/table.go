package record

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlkit"
)

// Table stores the records in the database that the work changes. It is plain data and safe for concurrent use. It
// needs the privileges SELECT, INSERT, UPDATE and DELETE.
//
// The zero Table is pawl_once in any dialect. The first [OnceInTx] with a pool creates the table if it is missing. Like
// [fence.Do], it returns [pawl.ErrInvalid] instead if a new table would do harm, with a message that says how to go on.
type Table struct {
	Dialect fence.Dialect // required by CreateTable; the other calls detect it

	// Name is "table" or "schema.table", of letters, digits and underscores. Default: "pawl_once".
	//
	// Name the schema (on MySQL, the database) if the callers of a key can have different current schemas, as after USE
	// or with another search_path. Otherwise each schema has its own records, and the work can run once in each.
	Name string

	Isolation sql.IsolationLevel // of the transactions. Default: the database's
}

const (
	defaultTable = "pawl_once"
	maxKey       = 1024 // bytes, on every database
)

// CreateTable returns the statement that creates the table if it does not exist, for use in a migration. The statement
// sets no privileges. So on Supabase, revoke the privileges of the roles anon and authenticated on the table yourself,
// as the output of "pawl schema" does.
func (t Table) CreateTable() (string, error) {
	name, err := t.quoted()
	if err != nil {
		return "", err
	}
	key, text, number, value, tail := "BYTEA", "TEXT", "BIGINT", "BYTEA", ""
	switch t.Dialect {
	case fence.SQLite:
		key, number, value = "BLOB", "INTEGER", "BLOB"
	case fence.MySQL:
		// Binary columns, because a collation would make different keys equal and a character set could change a result.
		key, text = fmt.Sprintf("VARBINARY(%d)", maxKey), fmt.Sprintf("VARBINARY(%d)", fence.MaxHold)
		value, tail = "LONGBLOB", " ENGINE=InnoDB"
	}
	// The second index is for Sweep. Only a unique index can be declared in CREATE TABLE on every database, and the
	// random run ID makes it unique. With name in its place, PostgreSQL would report a violation of this index where
	// ON CONFLICT (name) should apply.
	const create = "CREATE TABLE IF NOT EXISTS %s (name %s NOT NULL PRIMARY KEY, ends %s NOT NULL, run %s NOT NULL, " +
		"hold %[4]s NOT NULL, token %[3]s NOT NULL, result %[5]s NOT NULL, UNIQUE (ends, run))%[6]s"
	return fmt.Sprintf(create, name, key, number, text, value, tail), nil
}

// knownTables has the dialect of each table that exists.
var knownTables sqlkit.KnownTables[fence.Dialect]

// ensure creates the table if it is missing, and returns its dialect.
func (t Table) ensure(ctx context.Context, db sqltx.Conn) (fence.Dialect, error) {
	t, err := t.withDialect(ctx, db)
	if err != nil {
		return 0, err
	}
	create, err := t.CreateTable()
	if err != nil {
		return 0, err
	}

	set := sqlkit.TableSet{
		Dialect:   t.Dialect,
		Tables:    []sqlkit.Table{sqlkit.NamedTable(cmp.Or(t.Name, defaultTable), create)},
		Columns:   []string{"name", "ends", "run", "result"},
		Naming:    `in record.Table.Name as "schema.table"`,
		Migration: sqlkit.SchemaCommand(t.Dialect, "record", t.Name),
	}
	if err := set.Ensure(ctx, db, "records", "SELECT, INSERT, UPDATE and DELETE"); err != nil {
		return 0, fmt.Errorf("record: %w", err)
	}
	return t.Dialect, nil
}

// withDialect returns t with the dialect of db, unless t has one.
func (t Table) withDialect(ctx context.Context, db sqltx.Conn) (_ Table, err error) {
	if t.Dialect != 0 {
		return t, nil
	}
	t.Dialect, err = sqltx.Find(ctx, db)
	if err != nil {
		return t, fmt.Errorf("record: detect the SQL dialect: %w", err)
	}
	return t, nil
}

// hasIsolation reports whether the database can begin a transaction at the level t.Isolation.
func (t Table) hasIsolation() bool {
	switch t.Isolation {
	case sql.LevelDefault, sql.LevelReadUncommitted, sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable:
		return true
	case sql.LevelSnapshot:
		return t.Dialect != fence.MySQL
	}
	return t.Dialect == fence.SQLite // Its drivers ignore the level.
}

const (
	retention  = time.Hour // how long an expired record stays in the table
	sweepBatch = 100
)

// Sweep deletes up to 100 records that expired more than an hour ago, and returns their number. It uses an index and
// reads no results. OnceInTx sweeps from time to time; call Sweep to shrink a table that is no longer in use. It blocks
// until the database responds or ctx ends.
//
// An expired record stays for that hour so that it can still reject a duplicate run that was paused. Such a run is
// rejected if its pause is at most an hour longer than the window.
func (t Table) Sweep(ctx context.Context, db *sql.DB) (int64, error) {
	return t.SweepIn(ctx, sqltx.Std(db))
}

// SweepIn is [Table.Sweep] for a pool of another client library.
func (t Table) SweepIn(ctx context.Context, db sqltx.Conn) (int64, error) {
	if db == nil {
		return 0, fmt.Errorf("record: Sweep without a database: %w", pawl.ErrInvalid)
	}
	t, err := t.withDialect(ctx, db)
	if err != nil {
		return 0, err
	}
	name, err := t.quoted()
	if err != nil {
		return 0, err
	}
	if t.Dialect == fence.MySQL {
		if err := sqlkit.CheckMySQLWritable(ctx, db); err != nil {
			return 0, fmt.Errorf("record: sweep: %w", err)
		}
	}
	return t.sweep(ctx, db, t.expired(nil, name))
}

// expired selects the records that one sweep deletes, in any dialect. name is the quoted name of the table.
func (t Table) expired(pool any, name string) sqlkit.MySQLRows {
	where := fmt.Sprintf("ends <= %s - %d ORDER BY ends LIMIT %d", t.now(), retention.Milliseconds(), sweepBatch)
	return sqlkit.MySQLRows{Pool: pool, Table: name, Where: where}
}

// sweep is Sweep on a server that is known to be the primary.
func (t Table) sweep(ctx context.Context, db sqltx.Conn, expired sqlkit.MySQLRows) (n int64, err error) {
	from := " FROM " + expired.Table + " WHERE "
	switch t.Dialect {
	case fence.MySQL:
		n, err = expired.Exec(ctx, db, "DELETE"+from+expired.Where)
	case fence.PostgreSQL:
		n, err = db.Exec(ctx, "DELETE"+from+"name IN (SELECT name"+from+expired.Where+" FOR UPDATE SKIP LOCKED)")
	default:
		n, err = db.Exec(ctx, "DELETE"+from+"name IN (SELECT name"+from+expired.Where+")")
	}
	if err != nil {
		return 0, fmt.Errorf("record: sweep: %w", err)
	}
	return n, nil
}

// now returns an expression for the database's clock, in milliseconds since 1970. It is constant within a statement,
// so it can bound an index scan.
func (t Table) now() string {
	switch t.Dialect {
	case fence.SQLite:
		return "CAST(ROUND((julianday('now') - 2440587.5) * 86400000) AS INTEGER)"
	case fence.MySQL: // independent of the session's time zone
		return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000"
	}
	return "(EXTRACT(EPOCH FROM statement_timestamp()) * 1000)::bigint" // now() is the start of the transaction
}

func (t Table) quoted() (string, error) {
	name, err := t.Dialect.Table(cmp.Or(t.Name, defaultTable))
	if err != nil {
		return "", fmt.Errorf("record: %w: %w", err, pawl.ErrInvalid)
	}
	return name, nil
}
