package sqlkit

// This file bounds the sessions that callers leave on MySQL and MariaDB while another transaction keeps a row locked.
//
// A statement whose context ends loses its connection, but its session goes on waiting for the row, by default for 50 s. The
// pool then opens another connection, so its limit does not bound those sessions. MySQL can limit the time of a single
// statement only if that is a SELECT, which would cost every call a round trip. So only the calls that follow such orphaned
// writes wait with a SELECT first.

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

const (
	// orphanMemory is how long a statement without a response is remembered. It exceeds the default of innodb_lock_wait_timeout.
	orphanMemory = time.Minute

	// firstWait limits the first SELECT of a wait. Each further one may also take as long as all before it: 100 ms, 200 ms, 400 ms
	// and so on. So a session outlasts its caller by little more than that caller has waited, and a patient caller
	// stays in the server's queue for long enough to get a busy row.
	firstWait = 100 * time.Millisecond
)

// MySQLRows identifies the rows that a write locks. They count as blocked from the second consecutive statement without a
// response, since a single one is usually that of a cancelled call. That ends when a statement gets them, or after
// orphanMemory.
type MySQLRows struct {
	Pool  any    // see [sqltx.DB.Pool]; nil if it is unknown
	Table string // quoted
	Where string // what follows WHERE in a query for them
}

// orphaned has the rows whose last statement has had no response. The value says whether they are blocked.
var orphaned sync.Map // MySQLRows → *bool

// Blocked reports whether a write must wait with [MySQLRows.Await] or [MySQLRows.AwaitIn] first.
func (r MySQLRows) Blocked() bool {
	blocked, ok := orphaned.Load(r)
	return ok && *blocked.(*bool)
}

// Exec runs a statement that locks the rows, and notes whether it has had a response.
func (r MySQLRows) Exec(ctx context.Context, c sqltx.Conn, query string, args ...any) (int64, error) {
	if err := ctx.Err(); err != nil { // Nothing is sent, so nothing is orphaned.
		return 0, err
	}

	n, err := c.Exec(ctx, query, args...)
	switch {
	case err == nil:
		orphaned.Delete(r)
	case sqlerr.Of(err).MySQL == 0:
		_, blocked := orphaned.Load(r)
		orphaned.Store(r, &blocked)
		time.AfterFunc(orphanMemory, func() { orphaned.CompareAndDelete(r, &blocked) })
	}
	return n, err
}

// Await waits until blocked rows are free, and sends nothing for others. It uses a transaction of its own, which a proxy sends
// to the primary, and which keeps no lock.
func (r MySQLRows) Await[T any](ctx context.Context, db sqltx.DB[T]) error {
	if !r.Blocked() {
		return nil
	}
	_, tx, err := db.Begin(ctx, sql.LevelDefault)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	return r.AwaitIn(ctx, tx)
}

// AwaitIn is [MySQLRows.Await] in the caller's transaction, which then has the rows locked. It takes no snapshot. As a write
// does, it fails after a deadlock, or when one statement has waited for innodb_lock_wait_timeout.
func (r MySQLRows) AwaitIn(ctx context.Context, tx sqltx.Conn) error {
	if !r.Blocked() {
		return nil
	}

	// Each server takes the other's limit for a comment. Unlike innodb_lock_wait_timeout, neither can roll back the transaction.
	const query = "/*M! SET STATEMENT max_statement_time = %.3f FOR */ " +
		"SELECT /*+ MAX_EXECUTION_TIME(%d) */ 1 FROM %s WHERE %s FOR UPDATE"
	const mariaDBTimeout, mySQLTimeout = 1969, 3024
	began := time.Now()
	for {
		limit := firstWait + time.Since(began)
		_, err := r.Exec(ctx, tx, fmt.Sprintf(query, limit.Seconds(), limit.Milliseconds(), r.Table, r.Where))
		if code := sqlerr.Of(err).MySQL; code != mariaDBTimeout && code != mySQLTimeout {
			return err
		}
	}
}
