package record

// This file has the transaction of one attempt: its work, the write of its record, and what its end means.

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
)

// transaction is how far one transaction has come.
type transaction struct {
	before   row   // the record that was read before the work
	record   row   // the record to write
	workErr  error // of the function
	recorded bool  // the record is written, so the commit follows
}

// run does the work in a transaction, unless it is recorded as done.
func (c *call[Tx]) run(ctx context.Context, l *pawl.Lease) (outcome, error) {
	// Read outside the transaction, so that the work's own read or claim is its first statement.
	before, err := c.find(ctx)
	switch {
	case err != nil:
		return outcome{}, retryConflict(c.wrap("read the record", err))
	case c.isDone(before):
		return outcome{result: before.result}, nil
	case c.typeErr != nil: // only now, so that a run which is recorded still counts
		return outcome{}, c.invalid(c.typeErr.Error())
	}

	t := &transaction{before: before, record: row{run: rand.Text(), hold: l.ID(), token: l.Token()}}
	if c.fencing != nil {
		err = c.transactFenced(ctx, t)
	} else {
		err = c.transact(ctx, t)
	}

	_, committing := errors.AsType[*sqltx.CommitError](err)
	switch {
	case err == nil:
		return outcome{committed: true}, nil
	case t.recorded && committing:
		return c.resolveCommit(ctx, t.record.run, err)
	case errors.Is(err, sqltx.ErrEnded) && !errors.Is(t.workErr, sqltx.ErrEnded):
		return outcome{}, fmt.Errorf("pawl: once %q: the work is not recorded (%w): %w", c.key, pawl.ErrUnknown, err)
	}
	return outcome{}, retryConflict(err)
}

// transact commits the work together with its record.
func (c *call[Tx]) transact(ctx context.Context, t *transaction) error {
	return sqltx.Run(ctx, c.db, c.Isolation, func(user Tx, tx sqltx.Tx) error {
		if err := c.awaitRow(ctx, tx); err != nil {
			return err
		}
		if err := sqltx.Whole(ctx, c.Dialect, tx, func() error { return c.runWork(ctx, user, t) }); err != nil {
			return err
		}
		return c.writeRecord(ctx, tx, t)
	})
}

// awaitRow waits in tx for another run's uncommitted record on MySQL, if earlier calls have left their sessions waiting for
// it. It then returns an error, so that the next attempt reads that record. This is not checked before tx begins, since any
// number of calls can wait for the pool.
func (c *call[Tx]) awaitRow(ctx context.Context, tx sqltx.Conn) error {
	if c.Dialect != fence.MySQL || !c.mysqlRow().Blocked() {
		return nil
	}
	if err := c.mysqlRow().AwaitIn(ctx, tx); err != nil {
		return c.wrap("wait for the record of another run", err)
	}
	return retryable{errors.New("another run has kept the record locked")}
}

func (c *call[Tx]) runWork(ctx context.Context, tx Tx, t *transaction) error {
	c.runs++
	t.record.result, t.workErr = c.work(ctx, tx)
	return t.workErr
}

func (c *call[Tx]) writeRecord(ctx context.Context, tx sqltx.Conn, t *transaction) (err error) {
	t.recorded, err = c.write(ctx, tx, t.record, t.before)
	switch {
	case errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil:
		return errors.Join(sqltx.ErrEnded, err)
	case err != nil:
		return c.wrap("write the record", err)
	case !t.recorded:
		return c.recordedFirst()
	}
	return nil
}

// recordedFirst is the error of a transaction that must be rolled back, so that the next attempt reads the record.
func (c *call[Tx]) recordedFirst() error {
	return retryable{c.wrap("write the record", errors.New("another run was recorded first"))}
}
