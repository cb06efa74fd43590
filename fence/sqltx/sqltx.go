// Package sqltx is what packages fence and record need of a SQL database: so little that any client library will do.
// [Std] is it for database/sql; package sqllock/pgxfence has it for pgx's own pools. Programs that use locks need it
// only to connect another library: see fence.DoIn and record.OnceIn.
package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"
	"weak"
)

// Conn runs statements: a pool, or a transaction.
type Conn interface {
	// Exec runs a statement and returns how many rows it changed.
	Exec(ctx context.Context, query string, args ...any) (int64, error)

	// Row scans the first row that a query returns. Without one it returns sql.ErrNoRows.
	Row(ctx context.Context, query string, args []any, into ...any) error
}

// Tx is a transaction. Rollback after Commit does nothing.
type Tx interface {
	Conn
	Commit() error
	Rollback() error
}

// DB is a pool whose users see a transaction as a T.
type DB[T any] interface {
	Conn

	// Begin begins a transaction. Once ctx has ended it cannot be committed.
	Begin(ctx context.Context, level sql.IsolationLevel) (T, Tx, error)

	// Pool is equal for the same pool, and for no other. It does not keep the pool in memory.
	Pool() any

	// AfterPool has f run at some time after the pool is gone from memory.
	AfterPool(f func())
}

// Std is a pool of database/sql.
func Std(db *sql.DB) DB[*sql.Tx] { return std{standard{db}, db} }

// StdTx is a transaction of database/sql.
func StdTx(tx *sql.Tx) Tx { return stdTx{standard{tx}, tx} }

// standard is what a *sql.DB and a *sql.Tx have in common.
type standard struct {
	c interface {
		ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
}

func (s standard) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	r, err := s.c.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

func (s standard) Row(ctx context.Context, query string, args []any, into ...any) error {
	return s.c.QueryRowContext(ctx, query, args...).Scan(into...)
}

type std struct {
	standard
	db *sql.DB
}

func (s std) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, Tx, error) {
	tx, err := s.db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return nil, nil, err
	}
	return tx, StdTx(tx), nil
}

func (s std) Pool() any { return weak.Make(s.db) }

func (s std) AfterPool(f func()) { runtime.AddCleanup(s.db, func(f func()) { f() }, f) }

type stdTx struct {
	standard
	tx *sql.Tx
}

func (s stdTx) Commit() error   { return s.tx.Commit() }
func (s stdTx) Rollback() error { return s.tx.Rollback() }

// CommitLimit is how long a commit that was sent may go on after its context has ended.
const CommitLimit = 3 * time.Second

// CommitError is the error of a commit that was sent. Unless the database has refused it, nobody knows whether it was
// done.
type CommitError struct{ Err error }

func (e *CommitError) Error() string { return "commit: " + e.Err.Error() }
func (e *CommitError) Unwrap() error { return e.Err }

// Run runs work in a transaction and commits it. When work returns an error or panics, or ctx ends before the commit
// was sent, the transaction is rolled back, and nothing was done. The error of a commit that was sent is a
// [*CommitError]; ctx does not cut it, but has it end within [CommitLimit].
func Run[T any](ctx context.Context, db DB[T], level sql.IsolationLevel, work func(T, Tx) error) error {
	// The transaction lives as long as ctx does, but for its commit.
	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)
	bound := context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })
	defer bound()
	user, tx, err := db.Begin(life, level)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(user, tx); err != nil {
		return err
	}
	if !bound() {
		return context.Cause(ctx)
	}
	limit := context.AfterFunc(ctx, func() { time.AfterFunc(CommitLimit, func() { end(context.Cause(ctx)) }) })
	defer limit()
	if err := tx.Commit(); err != nil {
		return &CommitError{err}
	}
	return nil
}

// ErrEnded says that a transaction was over before its work was.
var ErrEnded = errors.New("the transaction is not the same any more: did the function end it, " +
	"or go on after a deadlock?")

// Whole runs work in tx and makes sure that tx is still the same one afterwards. MySQL and SQLite end a transaction by
// themselves after some errors (and MySQL before any change of a table) and go on without one: what follows would be
// committed by itself. In PostgreSQL a transaction that has failed stays so.
func Whole(ctx context.Context, d Dialect, tx Conn, work func() error) error {
	if d == PostgreSQL {
		return work()
	}
	if _, err := tx.Exec(ctx, "SAVEPOINT pawl_work"); err != nil {
		return err
	}
	if err := work(); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, "RELEASE SAVEPOINT pawl_work"); err != nil {
		return errors.Join(ErrEnded, err)
	}
	return nil
}

// Dialect is the SQL that a database speaks.
type Dialect uint8

// The dialects.
const (
	SQLite     Dialect = iota + 1 // 3.24 or later
	MySQL                         // and MariaDB, with InnoDB
	PostgreSQL                    // and what speaks its language
)

func (d Dialect) String() string {
	switch d {
	case SQLite:
		return "SQLite"
	case MySQL:
		return "MySQL"
	case PostgreSQL:
		return "PostgreSQL"
	}
	return fmt.Sprintf("dialect %d", uint8(d))
}

// Find asks a database which dialect it speaks.
func Find(ctx context.Context, c Conn) (Dialect, error) {
	var version string
	err := c.Row(ctx, "SELECT version()", nil, &version)
	switch {
	case err == nil && strings.Trim(version[:min(1, len(version))], "0123456789") == "":
		return MySQL, nil
	case err == nil:
		return PostgreSQL, nil
	case c.Row(ctx, "SELECT sqlite_version()", nil, &version) == nil:
		return SQLite, nil
	}
	return 0, err
}

// Place writes the parameters $1, $2 … of a statement as the dialect wants them. MySQL knows no numbers: there they
// must stand in order.
func (d Dialect) Place(query string) string {
	switch d {
	case SQLite:
		return strings.ReplaceAll(query, "$", "?")
	case MySQL:
		return unnumbered.Replace(query)
	}
	return query
}

var unnumbered = strings.NewReplacer("$1", "?", "$2", "?", "$3", "?", "$4", "?", "$5", "?", "$6", "?", "$7", "?", "$8",
	"?", "$9", "?")

// Table quotes the name of a table, which may have a schema and a dot before it.
func (d Dialect) Table(name string) (string, error) {
	if d < SQLite || d > PostgreSQL {
		return "", errors.New("Table.Dialect is missing: name SQLite, MySQL or PostgreSQL")
	}
	const letters, digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz", "0123456789"
	parts := strings.Split(name, ".")
	for i, part := range parts {
		if len(parts) > 2 || part == "" || len(part) > 63 || strings.Trim(part, letters+digits) != "" ||
			strings.Contains(digits, part[:1]) {
			return "", fmt.Errorf("table name %.80q: it takes letters, digits and underscores, at most 63, "+
				"and one dot after a schema", name)
		}
		parts[i] = d.Quote(part)
	}
	return strings.Join(parts, "."), nil
}

// Quote makes any identifier safe in SQL text.
func (d Dialect) Quote(identifier string) string {
	mark := `"`
	if d == MySQL {
		mark = "`"
	}
	return mark + strings.ReplaceAll(identifier, mark, mark+mark) + mark
}
