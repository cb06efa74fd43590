package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/task"
)

// Do takes the lock, and runs f in a transaction of db that nobody can disturb who lost the lock before, nor f after it
// has lost it itself: the transaction begins with the claim of the lock's token, for the resource of the lock's name,
// and is committed or rolled back as a whole. What f reads is what the last holder has left.
//
//	err := fence.Do(ctx, db, locks.Mutex("stock:1001"), func(ctx context.Context, tx *sql.Tx) error {
//		_, err := tx.ExecContext(ctx, "UPDATE stock SET n = n - 1 WHERE item = 1001")
//		return err
//	})
//
// Do waits for the lock as Lock does; ctx bounds the wait and the work. f's context ends with ctx and when the lease is
// lost, and tx is rolled back then. f must do its work through tx, must not end tx, and must return the errors of the
// database. It may run more than once: Do begins again, up to ten times, after a deadlock or a serialization failure.
//
// When Do returns an error, nothing was done, and it is safe to call it again; unless the error matches
// [pawl.ErrUnknown]: then the commit was sent, and no answer came. (record.OnceInTx tells in that case, too.) The error
// of f is returned as it is, joined with a [*pawl.LostError] if the lease was lost.
//
// The marks are in the table pawl_fence of the same database, which Do makes if it is not there. A [Table] has another
// name for it, and the statement for a migration. The transaction keeps the row of the resource until it ends, so that
// the next holder waits for it, even if the lease is long over: see Table.Idle for holders that are paused in the
// middle. If the locks are kept through the same pool, the pool needs a second connection to renew them.
func Do(ctx context.Context, db *sql.DB, lock *pawl.Mutex, f func(ctx context.Context, tx *sql.Tx) error) error {
	return Table{}.Do(ctx, db, lock, f)
}

// Do is [Do] with the marks in this table. Dialect may be 0.
func (t Table) Do(ctx context.Context, db *sql.DB, lock *pawl.Mutex,
	f func(ctx context.Context, tx *sql.Tx) error) error {
	if db == nil {
		return fmt.Errorf("fence: Do without a database: %w", pawl.ErrInvalid)
	}
	return DoIn(ctx, sqltx.Std(db), t, lock, f)
}

const attempts = 10

// DoIn is [Do] on a pool of another client library than database/sql, such as sqllock/pgxfence has it for pgx.
func DoIn[T any](ctx context.Context, db sqltx.DB[T], t Table, lock *pawl.Mutex,
	f func(context.Context, T) error) error {
	t, err := prepared(ctx, db, t)
	if err != nil {
		return err
	}
	l, err := lock.Lock(ctx)
	if err != nil {
		return err
	}
	defer l.Unlock() // what it returns does not matter any more: the work is done, or is not
	here := inside{db.Pool(), l.Name()}
	if ctx.Value(here) != nil {
		return fmt.Errorf("fence: %q: Do was called by its own function, whose transaction has the row: "+
			"use that transaction: %w", l.Name(), pawl.ErrInvalid)
	}
	ctx = l.Context(context.WithValue(ctx, here, true))
	for n := range attempts {
		err = sqltx.Run(ctx, db, sql.LevelDefault, func(user T, tx sqltx.Tx) error {
			if err := t.limit(ctx, tx); err != nil {
				return err
			}
			if err := t.ClaimIn(ctx, tx, l.Name(), l, false); err != nil {
				return err
			}
			return sqltx.Whole(ctx, t.Dialect, tx, func() error { return f(ctx, user) })
		})
		if !sqltx.Conflict(err) || !task.Sleep(ctx, task.Jitter(time.Millisecond<<n)) {
			break
		}
	}
	return outcome(l, err)
}

// limit has the server end the transaction when nothing comes from here for too long, unless it does so earlier anyway.
func (t Table) limit(ctx context.Context, tx sqltx.Conn) error {
	if t.Dialect != PostgreSQL {
		return nil
	}
	idle := t.Idle
	if idle <= 0 {
		idle = time.Minute
	}
	_, err := tx.Exec(ctx, fmt.Sprintf("SELECT set_config(name, '%d', true) FROM pg_settings "+
		"WHERE name = 'idle_in_transaction_session_timeout' AND setting::bigint NOT BETWEEN 1 AND %[1]d",
		idle.Milliseconds()))
	return err
}

// inside marks the context of a function that works on a resource.
type inside struct {
	pool any
	name string
}

// outcome is what the caller hears of an error.
func outcome(l *pawl.Lease, err error) error {
	if err == nil {
		return nil
	}
	if c, ok := errors.AsType[*sqltx.CommitError](err); ok && !sqltx.Answered(c.Err) {
		err = fmt.Errorf("fence: %q: the commit was not confirmed, look whether the work is there: %w: %w", l.Name(),
			pawl.ErrUnknown, err)
	}
	if lost, ok := errors.AsType[*pawl.LostError](l.Err()); ok && !errors.Is(err, pawl.ErrLost) {
		err = errors.Join(err, lost)
	}
	return err
}

// ready has the tables that were found or made, each with its dialect, for as long as their pools live.
var ready sync.Map

type place struct {
	pool any
	name string
}

// prepared finds out the dialect, and makes the table if it is not there, once for each pool.
func prepared[T any](ctx context.Context, db sqltx.DB[T], t Table) (Table, error) {
	here := place{db.Pool(), t.Name}
	if d, ok := ready.Load(here); ok {
		t.Dialect = d.(Dialect)
		return t, nil
	}
	if t.Dialect == 0 {
		var err error
		if t.Dialect, err = sqltx.Find(ctx, db); err != nil {
			return t, fmt.Errorf("fence: ask the database what it is: %w", err)
		}
	}
	create, err := t.CreateTable()
	if err != nil {
		return t, err
	}
	if err := t.look(ctx, db); sqltx.Answered(err) {
		_, failed := db.Exec(ctx, create)
		if failed != nil && t.look(ctx, db) != nil { // nobody else has just made it either
			return t, fmt.Errorf("fence: the table of the marks is missing, and cannot be made by this user (%w): "+
				"run this with the migrations: %s", failed, create)
		}
	} else if err != nil {
		return t, fmt.Errorf("fence: look for the table of the marks: %w", err)
	}
	if _, found := ready.Swap(here, t.Dialect); !found {
		db.AfterPool(func() { ready.Delete(here) })
	}
	return t, nil
}

// look reports why the table cannot be read.
func (t Table) look(ctx context.Context, db sqltx.Conn) error {
	name, err := t.quoted()
	if err != nil {
		return err
	}
	var n int
	return db.Row(ctx, "SELECT COUNT(*) FROM "+name+" WHERE 1 = 0", nil, &n)
}
