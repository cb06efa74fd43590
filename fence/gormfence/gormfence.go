package gormfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"gorm.io/gorm"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

// Do is [fence.Do] for GORM: it acquires the lock, and runs f in a transaction that a stale holder cannot commit.
func Do(ctx context.Context, db *gorm.DB, lock fence.Lock, f func(ctx context.Context, tx *gorm.DB) error) error {
	return DoIn(ctx, db, fence.Table{}, lock, f)
}

// DoIn is [Do] with the high-water marks in the given table.
func DoIn(ctx context.Context, db *gorm.DB, marks fence.Table, lock fence.Lock,
	f func(ctx context.Context, tx *gorm.DB) error) error {
	pool, err := poolOf(db)
	if err != nil {
		return err
	}
	if f == nil {
		return errNoFunction
	}
	return marks.Do(ctx, pool, lock, func(ctx context.Context, tx *sql.Tx) error {
		return runIn(ctx, db, pool, tx, f)
	})
}

// OnceInTx is [record.OnceInTx] for GORM: it commits the work of fn together with a record of its result, or returns the
// result that is recorded for key.
func OnceInTx[T any](ctx context.Context, locks *pawl.Client, db *gorm.DB, records record.Table, key string,
	window time.Duration, fn func(ctx context.Context, tx *gorm.DB) (T, error)) (T, error) {
	pool, work, err := adapt(db, fn)
	if err != nil {
		var zero T
		return zero, err
	}
	return record.OnceInTx(ctx, locks, pool, records, key, window, work)
}

// OnceFenced is [record.OnceFenced] for GORM: it is [Do] whose transaction also stores the record of key.
func OnceFenced[T any](ctx context.Context, db *gorm.DB, lock fence.Lock, key string, window time.Duration,
	fn func(ctx context.Context, tx *gorm.DB) (T, error)) (T, error) {
	return OnceFencedIn(ctx, db, record.Table{}, fence.Table{}, lock, key, window, fn)
}

// OnceFencedIn is [OnceFenced] with the records and the high-water marks in the given tables.
func OnceFencedIn[T any](ctx context.Context, db *gorm.DB, records record.Table, marks fence.Table, lock fence.Lock,
	key string, window time.Duration, fn func(ctx context.Context, tx *gorm.DB) (T, error)) (T, error) {
	pool, work, err := adapt(db, fn)
	if err != nil {
		var zero T
		return zero, err
	}
	return record.OnceFencedIn(ctx, sqltx.Std(pool), records, marks, lock, key, window, work)
}

// adapt converts a db and a function with a result to those of database/sql.
func adapt[T any](db *gorm.DB, fn func(context.Context, *gorm.DB) (T, error)) (
	*sql.DB, func(context.Context, *sql.Tx) (T, error), error) {
	pool, err := poolOf(db)
	if err != nil {
		return nil, nil, err
	}
	if fn == nil {
		return nil, nil, errNoFunction
	}
	return pool, func(ctx context.Context, tx *sql.Tx) (result T, err error) {
		err = runIn(ctx, db, pool, tx, func(ctx context.Context, handle *gorm.DB) (err error) {
			result, err = fn(ctx, handle)
			return err
		})
		return result, err
	}, nil
}

// poolOf returns the pool on which db would begin a transaction. db.DB is not used, since it also finds the pool behind a
// transaction, or behind a wrapper that has to see each statement.
func poolOf(db *gorm.DB) (*sql.DB, error) {
	switch {
	case db == nil || db.Config == nil || db.Statement == nil:
		return nil, invalid("no database: pass the result of gorm.Open")
	case db.Error != nil:
		return nil, fmt.Errorf("%w: %w", invalid("db has the error of an earlier call: pass the result of gorm.Open"), db.Error)
	case db.DryRun:
		return nil, invalid("db is a dry run, which would commit without the function's work: pass one without DryRun")
	}

	connPool := db.Statement.ConnPool
	for {
		switch p := connPool.(type) {
		case *sql.DB:
			return p, nil
		case *gorm.PreparedStmtDB:
			connPool = p.ConnPool
		case gorm.TxCommitter:
			return nil, invalid("db is already a transaction: pass the result of gorm.Open, " +
				"or claim in that transaction with fence.Table.ClaimIn")
		default:
			return nil, invalid(fmt.Sprintf("db runs on a %T: pass one that runs on a *sql.DB, "+
				"or begin the transaction yourself and claim in it with fence.Table.ClaimIn", p))
		}
	}
}

// runIn calls f with a session of db whose statements run in tx.
func runIn(ctx context.Context, db *gorm.DB, pool *sql.DB, tx *sql.Tx, f func(context.Context, *gorm.DB) error) error {
	c := &conn{ctx: ctx, tx: tx, dialect: db.Dialector.Name()}
	defer c.refuse(errReturned)

	// Clauses drops the conditions that a session with NewDB hides, as Begin does. WithContext copies the configuration and
	// the statement, so db is not changed.
	handle := db.Clauses().WithContext(ctx)
	handle.Statement.ConnPool = c
	handle.ConnPool = configConn{c, pool}

	err := f(ctx, handle)
	if errors.Is(err, gorm.ErrInvalidTransaction) {
		return fmt.Errorf("%w: %w", errBegin, err)
	}
	if err != nil {
		return err
	}
	return c.check()
}

var (
	errNoFunction = invalid("no function")
	errBegin      = invalid("the function cannot call Begin: call Transaction, which sets a savepoint")
	errEnd        = invalid("the function cannot commit or roll back itself: return nil to commit, or an error to roll back")
	errPool       = invalid("DB and Connection would leave the transaction: run the statements on the function's *gorm.DB")
	errReturned   = fmt.Errorf("%w: %w",
		invalid("the function that got this *gorm.DB has returned: use the result of gorm.Open"), sql.ErrTxDone)
)

func invalid(problem string) error { return fmt.Errorf("gormfence: %s: %w", problem, pawl.ErrInvalid) }
