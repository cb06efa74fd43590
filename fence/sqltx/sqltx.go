// Package sqltx is the small interface through which packages fence and record use a SQL database, so that they work
// with any client library.
//
// [Std] implements it for database/sql, [Wrap] and [StdConn] for libraries on top of database/sql such as sqlx, bun
// and ent, and package sqllock/pgxfence for pgx. The results go to fence.DoIn, fence.Table.ClaimIn and record.OnceIn. For GORM,
// use package fence/gormfence.
package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// Conn runs statements. It is a pool or a transaction.
type Conn interface {
	// Exec runs a statement and returns the number of affected rows.
	Exec(ctx context.Context, query string, args ...any) (int64, error)

	// Row scans the first row that a query returns. Without one it returns sql.ErrNoRows.
	Row(ctx context.Context, query string, args []any, into ...any) error
}

// Tx is a transaction. After Commit or Rollback, a statement or a Rollback does nothing and returns [sql.ErrTxDone].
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
// such a commit only after [CommitLimit], and its outcome is then unknown whatever the database responds. If work
// ends the transaction itself and then fails, its error is joined with [ErrEnded].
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
		rollbackErr := tx.Rollback()
		if errors.Is(rollbackErr, sql.ErrTxDone) && ctx.Err() == nil && !errors.Is(err, ErrEnded) {
			return errors.Join(err, ErrEnded)
		}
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
//
// An error of work is joined with ErrEnded if tx has ended, unless it is an error after which the database rolls back.
func Whole(ctx context.Context, d Dialect, tx Conn, work func() error) error {
	if d == PostgreSQL {
		return work()
	}
	if _, err := tx.Exec(ctx, "SAVEPOINT pawl_work"); err != nil {
		return err
	}
	if err := work(); err != nil {
		if mayHaveCommitted(ctx, d, tx, err) {
			return errors.Join(err, ErrEnded)
		}
		return err
	}
	_, err := tx.Exec(ctx, "RELEASE SAVEPOINT pawl_work")
	if err != nil && ctx.Err() == nil && (d == SQLite || Answered(err) || errors.Is(err, sql.ErrTxDone)) {
		return errors.Join(ErrEnded, err)
	}
	return err // a transaction whose context or connection ended is rolled back as a whole
}

// mayHaveCommitted reports whether the savepoint of Whole is gone, and no rollback after workErr explains that.
func mayHaveCommitted(ctx context.Context, d Dialect, tx Conn, workErr error) bool {
	const deadlock, changedSinceRead, lockTableFull, lockWaitTimeout = 1213, 1020, 1206, 1205
	cause := sqlerr.Of(workErr)
	switch {
	case cause.MySQL == deadlock, cause.MySQL == changedSinceRead, cause.MySQL == lockTableFull:
		return false
	case d == SQLite && cause.SQLite != 0: // Many errors can roll back there, and no statement commits implicitly.
		return false
	case d == SQLite && (errors.Is(workErr, context.DeadlineExceeded) || errors.Is(workErr, context.Canceled)):
		return false // Drivers report an interrupted write in this way, and SQLite rolls back after one.
	}
	const noSavepoint, sqliteError = 1305, 1
	_, err := tx.Exec(ctx, "RELEASE SAVEPOINT pawl_work")
	if c := sqlerr.Of(err); c.MySQL != noSavepoint && c.SQLite != sqliteError {
		return false
	}
	if cause.MySQL != lockWaitTimeout {
		return true
	}
	// By default this timeout undoes only its statement. That may be a DDL statement, which has committed first.
	var rollsBack bool
	err = tx.Row(ctx, "SELECT @@innodb_rollback_on_timeout", nil, &rollsBack)
	return err != nil || !rollsBack
}
