package tables

import (
	"cmp"
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/sessions"
)

// The server ends a transaction that is idle for the hold's TTL, within these bounds. Otherwise a host that vanishes
// would keep the row locked until TCP keepalive notices, which takes hours by default.
const minIdleTimeout, maxIdleTimeout = time.Second, 10 * time.Second

// txOptions say how a transaction begins.
type txOptions struct {
	key  string        // of the row
	ttl  time.Duration // of the hold
	spin time.Duration // for how long to retry for SQLite's write lock
}

func (o txOptions) idleTimeout() time.Duration {
	return min(max(o.ttl, minIdleTimeout), maxIdleTimeout)
}

// write runs a statement that commits by itself, and returns how many rows it has changed. In SQLite it first acquires
// the write lock, because the statement would wait for that as long as the pool's busy timeout says.
func (d *Driver) write(ctx context.Context, s *statement, o txOptions) (n int64, err error) {
	if d.kind != sqltx.SQLite {
		return withConn(ctx, d, func(ctx context.Context, c fault.Conn) (int64, error) { return s.exec(ctx, c) })
	}
	err = d.transact(ctx, o, func(ctx context.Context, tx *sql.Conn) error {
		n, err = s.exec(ctx, tx)
		return err
	})
	return n, err
}

// transact runs f in a transaction. An error without [fault.ErrUnknown] means that nothing was applied.
func (d *Driver) transact(ctx context.Context, o txOptions, f func(context.Context, *sql.Conn) error) error {
	return d.admit(ctx, sessions.Write, o.key, func(ctx context.Context) error { return d.runTransaction(ctx, o, f) })
}

// runTransaction is transact without a slot.
//
// It does not use sql.Tx, whose Commit has no context: MySQL's driver would wait for a silent server without limit.
func (d *Driver) runTransaction(ctx context.Context, o txOptions, f func(context.Context, *sql.Conn) error) error {
	c, err := d.conn(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, end := d.opener.Begin(ctx)
	defer end()

	exec := func(statement string) error {
		_, err := c.ExecContext(ctx, tagged(ctx, statement))
		return err
	}

	restore, err := d.syntax.begin(ctx, c, o)
	if fault.Of(err).Conflict { // SQLite's write lock is taken. No transaction has begun.
		return err
	}
	if err == nil {
		err = f(ctx, c)
	}
	if err == nil {
		commitErr := exec("COMMIT")
		err = fault.AfterWrite(cmp.Or(commitErr, fault.Confirm(ctx, d.kind)))
	}

	var endErr error
	if err != nil {
		endErr = exec("ROLLBACK")
	}
	if endErr == nil && restore != "" {
		endErr = exec(restore)
	}
	if endErr != nil {
		dbconn.Discard(c) // Closing the connection rolls back.
	}

	if err == nil && fault.Of(endErr).BadSetting { // The server was demoted, perhaps before the commit.
		return fault.Unknown(fault.ErrReadOnly)
	}
	return err
}
