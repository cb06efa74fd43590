package gormfence

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"sync"

	"gorm.io/gorm"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// conn is the transaction as GORM sees it. It runs a statement in the transaction, or refuses it.
//
// MySQL and SQLite roll a transaction back after some errors, such as a deadlock, and then commit each further statement
// by itself. GORM does send further statements: it calls the hooks of all elements of a slice, even if one has failed. So
// after a statement that has failed, or whose error conn cannot see, conn checks that the transaction is still open.
type conn struct {
	ctx     context.Context // of the function
	tx      *sql.Tx
	dialect string // GORM's name for it

	mu      sync.Mutex // held during a statement, so that no other one runs between its failure and the check
	refusal error      // if set, the error of all further statements
	failure error      // the error of the last statement
	rows    *sql.Rows  // the result of the last statement, which can fail while it is read
	unseen  bool       // only the caller gets the error of the last statement
}

// With these methods, GORM and dbresolver treat conn as a transaction, and do not replace it by a pool.
var _ gorm.Tx = (*conn)(nil)

func (c *conn) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.admit(query); err != nil {
		return nil, err
	}
	result, err := c.tx.ExecContext(ctx, query, args...)
	return result, c.observe(err)
}

func (c *conn) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.admit(query); err != nil {
		return nil, err
	}
	rows, err := c.tx.QueryContext(ctx, query, args...)
	c.rows = rows
	return rows, c.observe(err)
}

func (c *conn) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tx.QueryRowContext(c.admitUnseen(ctx, query), query, args...)
}

// PrepareContext checks only the text, since GORM passes a prepared statement to StmtContext each time that it runs it.
func (c *conn) PrepareContext(ctx context.Context, query string) (*sql.Stmt, error) {
	if endsTransaction.MatchString(query) {
		return nil, c.refuse(errEnd)
	}
	return c.tx.PrepareContext(ctx, query)
}

func (c *conn) StmtContext(ctx context.Context, stmt *sql.Stmt) *sql.Stmt {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tx.StmtContext(c.admitUnseen(ctx, ""), stmt) // PrepareContext has seen the text.
}

// Commit and Rollback fail the whole call, since their errors are often ignored.
func (c *conn) Commit() error   { return c.refuse(errEnd) }
func (c *conn) Rollback() error { return c.refuse(errEnd) }

// GetDBConn is called by GORM's DB and Connection.
func (c *conn) GetDBConn() (*sql.DB, error) { return nil, errPool }

// refuse makes all further statements fail with err, and returns it.
func (c *conn) refuse(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refusal = err
	return err
}

// check returns the error that a further statement would get.
func (c *conn) check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.admit("")
}

// endsTransaction matches a commit or a rollback, but not a rollback to a savepoint.
var endsTransaction = regexp.MustCompile(`(?i)^\s*(COMMIT|END|ROLLBACK|ABORT)(\s+(WORK|TRANSACTION))?\s*(;|$|AND\b)`)

// admit returns an error unless the statement would run in the transaction, and leave it open.
func (c *conn) admit(query string) error {
	if endsTransaction.MatchString(query) {
		c.refusal = errEnd
	}
	if c.refusal != nil {
		return c.refusal
	}
	if c.rows != nil {
		c.failure = c.rows.Err()
	}

	if c.failure != nil || c.unseen {
		if err := c.probe(); err != nil {
			c.refusal = aborted(cmp.Or(c.failure, err))
		}
	}
	c.rows, c.unseen = nil, false
	return c.refusal
}

// admitUnseen is admit for the methods that return no error. It returns the context for the statement.
func (c *conn) admitUnseen(ctx context.Context, query string) context.Context {
	if err := c.admit(query); err != nil {
		return refused(ctx, err)
	}
	c.failure, c.unseen = nil, true
	return ctx
}

// probe returns an error if a statement could now be committed by itself.
func (c *conn) probe() error {
	switch c.dialect {
	case "postgres": // A failed transaction stays open, and rejects all statements but a rollback.
		return nil
	case "sqlite": // BEGIN fails in a transaction.
		if _, err := c.tx.ExecContext(c.ctx, "BEGIN"); err == nil {
			return errors.New("SQLite has rolled it back")
		}
		return c.ctx.Err()
	}

	// Outside a transaction, MySQL forgets a savepoint at once.
	if _, err := c.tx.ExecContext(c.ctx, "SAVEPOINT pawl_probe"); err != nil {
		return err
	}
	_, err := c.tx.ExecContext(c.ctx, "RELEASE SAVEPOINT pawl_probe")
	return err
}

// observe records the error of a statement, and returns the one to report.
func (c *conn) observe(err error) error {
	const inFailedTransaction = "25P02"
	if c.failure != nil && sqlerr.Of(err).SQLState == inFailedTransaction {
		return aborted(c.failure)
	}
	c.failure = err
	return err
}

// aborted is the error of a statement in a transaction that has failed. It wraps the cause, so that a deadlock is still
// retried: of several errors, GORM wraps only the last.
func aborted(cause error) error {
	return fmt.Errorf("gormfence: the transaction has failed, so return the error from the function: %w", cause)
}

// refused returns a context that has ended with err. Only in this way can a [sql.Row] or a [sql.Stmt] be given an error.
func refused(ctx context.Context, err error) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return refusedContext{ctx, err}
}

type refusedContext struct {
	context.Context
	err error
}

func (r refusedContext) Err() error { return r.err }

// configConn is conn as the ConnPool of the handle's configuration. The first session that sets PrepareStmt stores that
// ConnPool in a cache of the outer db, where the application's later transactions get the result of their method DB.
type configConn struct {
	*conn
	pool *sql.DB
}

func (c configConn) GetDBConn() (*sql.DB, error) { return c.pool, nil }
