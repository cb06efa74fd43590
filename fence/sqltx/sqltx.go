// Package sqltx is the small interface through which packages fence and record use a SQL database, so that they work
// with any client library.
//
// [Std] implements it for database/sql, [Wrap] and [StdConn] for libraries on top of database/sql such as sqlx, GORM
// and ent, and package sqllock/pgxfence for pgx. The results go to fence.DoIn, fence.Table.ClaimIn and record.OnceIn.
package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// Conn runs statements. It is a pool or a transaction.
type Conn interface {
	// Exec runs a statement and returns the number of affected rows.
	Exec(ctx context.Context, query string, args ...any) (int64, error)

	// Row scans the first row that a query returns. Without one it returns sql.ErrNoRows.
	Row(ctx context.Context, query string, args []any, into ...any) error
}

// Tx is a transaction. Rollback after Commit does nothing. A statement after either returns sql.ErrTxDone.
type Tx interface {
	Conn
	Commit() error
	Rollback() error
}

// DB is a pool whose transactions the application sees as a T.
type DB[T any] interface {
	Conn

	// Begin begins a transaction. Once ctx has ended it cannot be committed.
	Begin(ctx context.Context, level sql.IsolationLevel) (T, Tx, error)

	// Pool returns a comparable identity of the pool, which does not keep the pool in memory.
	Pool() any

	// AfterPool arranges for f to run some time after the pool has been garbage collected.
	AfterPool(f func())
}

// CommitLimit is how long a commit that was sent may continue after its context has ended.
const CommitLimit = 3 * time.Second

// Run runs work in a transaction and commits it. If work returns an error or panics, or ctx ends before the commit is
// sent, the transaction is rolled back. The error of a commit that was sent is a [*CommitError]. The end of ctx cancels
// such a commit only after [CommitLimit], and its outcome is then unknown whatever the database responds.
func Run[T any](ctx context.Context, db DB[T], level sql.IsolationLevel, work func(T, Tx) error) error {
	txCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	detach := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	defer detach()
	user, tx, err := db.Begin(txCtx, level)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(user, tx); err != nil {
		return err
	}
	if !detach() {
		return context.Cause(ctx)
	}
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(CommitLimit, func() { cancel(context.Cause(ctx)) }) })
	defer stop()
	if err := tx.Commit(); err != nil {
		return &CommitError{err}
	}
	if txCtx.Err() != nil {
		// If a cancel request ends its wait for a synchronous standby, PostgreSQL reports success with a warning.
		return &CommitError{txCtx.Err()}
	}
	return nil
}

// Whole runs work and returns [ErrEnded] if tx ended meanwhile. MySQL and SQLite roll a transaction back after some
// errors, and MySQL commits it before a DDL statement; the statements that follow are then committed one by one. A
// savepoint detects that. PostgreSQL needs none, because a failed transaction rejects all further statements.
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
	_, err := tx.Exec(ctx, "RELEASE SAVEPOINT pawl_work")
	if err != nil && ctx.Err() == nil && (d == SQLite || Answered(err) || errors.Is(err, sql.ErrTxDone)) {
		return errors.Join(ErrEnded, err)
	}
	return err // a transaction whose context or connection ended is rolled back as a whole
}
