package record

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// OnceFenced combines [OnceInTx] and [fence.Do] in one transaction. It runs fn once for key, while it holds lock and is
// fenced by that lock's token. The claim, the work and the record are committed together. The key names the request,
// and lock names the data.
//
//	paid, err := record.OnceFenced(ctx, db, locks.Mutex("order:"+orderID), "payment:"+eventID, 72*time.Hour, markPaid)
//
// A result that is already recorded is returned without acquiring lock. A duplicate that arrives during the first run
// waits for lock, and then gets that run's result.
//
// The rules of OnceInTx apply to key, window, fn, T and [pawl.ErrUnknown]. The rules of fence.Do apply to lock. Both
// functions retry, so fn can run up to 19 times. If a lease is lost or stale, nothing is committed, and the error
// matches [pawl.ErrLost] or [fence.ErrStale]. The call can then be repeated.
//
// The first call with a pool creates the tables pawl_once and pawl_fence if they are missing.
func OnceFenced[T any](ctx context.Context, db *sql.DB, lock fence.Lock, key string, window time.Duration,
	fn func(ctx context.Context, tx *sql.Tx) (T, error)) (T, error) {
	return OnceFencedIn(ctx, sqltx.Std(db), Table{}, fence.Table{}, lock, key, window, fn)
}

// OnceFencedIn is [OnceFenced] with other tables, or for a pool of another client library: see [sqltx.Std] and [sqltx.Wrap].
func OnceFencedIn[T, Tx any](ctx context.Context, db sqltx.DB[Tx], records Table, marks fence.Table, lock fence.Lock, key string,
	window time.Duration, fn func(ctx context.Context, tx Tx) (T, error)) (T, error) {
	c := newCall(db, records, key, window)
	c.fencing = &fencing{marks, lock}
	return c.resultOf(ctx, fn)
}

// fencing has the arguments of fence.DoIn.
type fencing struct {
	marks fence.Table
	lock  fence.Lock
}

// transactFenced is transact in the transaction of fence.DoIn, which begins a new one after each conflict.
func (c *call[Tx]) transactFenced(ctx context.Context, t *transaction) error {
	// An earlier holder may have done the work while this call waited for the lock. As in run, the read is outside the
	// transaction: it would take the snapshot before the function does, and conflict with the records of other keys.
	reread := func(ctx context.Context) error {
		before, err := c.find(ctx)
		*t = transaction{before: before, record: t.record}
		switch {
		case err != nil:
			return c.wrap("read the record", err)
		case c.isDone(before):
			return c.recordedFirst()
		}
		return nil
	}

	db := recordingDB[Tx]{c.db, c.Isolation, reread}
	err := fence.DoIn(ctx, db, c.fencing.marks, c.fencing.lock, func(ctx context.Context, tx *recordingTx[Tx]) error {
		if err := c.awaitRow(ctx, tx); err != nil {
			return err
		}
		if err := c.runWork(ctx, tx.user, t); err != nil {
			return err
		}
		tx.writeRecord = func() error {
			err := c.writeRecord(ctx, tx, t)
			if err != nil && ctx.Err() != nil {
				return errors.Join(err, context.Cause(ctx)) // such as the loss of a lease
			}
			return err
		}
		return nil
	})

	if unsent, ok := errors.AsType[unsentCommit](err); ok {
		return unsent.error // without the ErrUnknown that fence.DoIn adds to the failure of a commit
	}
	return err
}

// recordingDB is a pool whose transactions write the record just before they commit. Only then has fence.DoIn checked
// that the work did not end the transaction, after which the record would be committed on its own.
type recordingDB[Tx any] struct {
	sqltx.DB[Tx]
	isolation   sql.IsolationLevel
	beforeBegin func(context.Context) error
}

func (db recordingDB[Tx]) Begin(ctx context.Context, _ sql.IsolationLevel) (*recordingTx[Tx], sqltx.Tx, error) {
	if err := db.beforeBegin(ctx); err != nil {
		return nil, nil, err
	}
	user, inner, err := db.DB.Begin(ctx, db.isolation)
	if err != nil {
		return nil, nil, err
	}
	tx := &recordingTx[Tx]{Tx: inner, user: user}
	return tx, tx, nil
}

type recordingTx[Tx any] struct {
	sqltx.Tx
	user        Tx
	writeRecord func() error // nil unless the work has succeeded: on a cluster, fence.DoIn commits the claim of a failure alone
}

func (tx *recordingTx[Tx]) Commit() error {
	if tx.writeRecord != nil {
		if err := tx.writeRecord(); err != nil {
			return unsentCommit{err}
		}
	}
	return tx.Tx.Commit()
}

// unsentCommit wraps the error of the record's write, after which the transaction is rolled back.
type unsentCommit struct{ error }

func (e unsentCommit) Unwrap() error { return e.error }
