package sqltx

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"weak"
)

// Std adapts a pool of database/sql. If db is nil, so is the result, for which fence and record return ErrInvalid.
func Std(db *sql.DB) DB[*sql.Tx] {
	return Wrap(db, db.BeginTx, func(tx *sql.Tx) *sql.Tx { return tx })
}

// Wrap adapts a library with a transaction type of its own on top of db. begin begins such a transaction, and unwrap
// returns the [*sql.Tx] in it. For sqlx:
//
//	pool := sqltx.Wrap(db.DB, db.BeginTxx, func(tx *sqlx.Tx) *sql.Tx { return tx.Tx })
func Wrap[T any](db *sql.DB, begin func(context.Context, *sql.TxOptions) (T, error), unwrap func(T) *sql.Tx) DB[T] {
	if db == nil {
		return nil
	}
	return stdDB[T]{stdConn{db}, db, begin, unwrap}
}

// StdTx adapts a transaction of database/sql.
func StdTx(tx *sql.Tx) Tx { return stdTx{stdConn: stdConn{tx}, tx: tx} }

// Querier has the two methods of [*sql.Tx] that the transactions of most libraries have as well.
type Querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// StdConn adapts a transaction that a library such as GORM or ent has begun, for fence.Table.ClaimIn.
func StdConn(q Querier) Conn { return stdConn{q} }

type stdConn struct{ q Querier }

func (c stdConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	r, err := c.q.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

func (c stdConn) Row(ctx context.Context, query string, args []any, into ...any) error {
	rows, err := c.q.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	if !rows.Next() {
		return cmp.Or(rows.Err(), sql.ErrNoRows)
	}
	if err := rows.Scan(into...); err != nil {
		return err
	}
	return rows.Close()
}

type stdDB[T any] struct {
	stdConn
	db     *sql.DB
	begin  func(context.Context, *sql.TxOptions) (T, error)
	unwrap func(T) *sql.Tx
}

func (s stdDB[T]) Begin(ctx context.Context, level sql.IsolationLevel) (T, Tx, error) {
	user, err := s.begin(ctx, &sql.TxOptions{Isolation: level})
	if err != nil {
		return user, nil, err
	}
	tx := s.unwrap(user)
	return user, stdTx{stdConn{tx}, tx, fmt.Sprintf("%T", s.db.Driver()) == "pgdriver.Driver"}, nil
}

func (s stdDB[T]) Pool() any { return weak.Make(s.db) }

func (s stdDB[T]) AfterPool(f func()) { runtime.AddCleanup(s.db, func(f func()) { f() }, f) }

type stdTx struct {
	stdConn
	tx *sql.Tx

	// checkBeforeCommit is set for bun's pgdriver. PostgreSQL rolls back a failed transaction when it is committed, and
	// that driver reports this as success.
	checkBeforeCommit bool
}

func (s stdTx) Commit() error {
	if s.checkBeforeCommit {
		if _, err := s.tx.Exec("SELECT 1"); err != nil {
			return err
		}
	}
	return s.tx.Commit()
}

func (s stdTx) Rollback() error { return s.tx.Rollback() }
