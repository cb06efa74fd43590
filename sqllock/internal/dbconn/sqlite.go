package dbconn

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/sqlerr"
)

// RenewalSpin is for how long one attempt at a renewal tries to get SQLite's write lock.
//
// SQLite has no queue for that lock. Between two transactions of a busy writer it is free for some microseconds, which
// only a caller that retries without a pause can find. That occupies a processor, so only renewals do it.
const RenewalSpin = 20 * time.Millisecond

// BriefAttempts is how many attempts at the write lock, about a millisecond apart, outlast the transactions of other lock
// clients. Until then a caller does nothing that would compete with those for the processor.
const BriefAttempts = 10

const sqliteBusy = 5

// BeginImmediate begins a transaction that has SQLite's write lock. While the lock is taken it retries without a pause,
// until spin has passed or ctx has ended. The connection must have no busy timeout: see [WithoutBusyTimeout].
func BeginImmediate(ctx context.Context, conn *sql.Conn, spin time.Duration) error {
	uncancelled := context.WithoutCancel(ctx) // The outcome of an interrupted BEGIN would be unknown.
	begun := time.Now()
	// The loop does not yield: a writer in this process would then run instead of it, and not beside it.
	for {
		_, err := conn.ExecContext(uncancelled, "BEGIN IMMEDIATE")
		if sqlerr.Of(err).SQLite&0xff != sqliteBusy || time.Since(begun) >= spin || ctx.Err() != nil {
			return err
		}
	}
}

// WithoutBusyTimeout calls f while a connection to SQLite does not wait for locks, and then restores its setting.
// SQLite's own wait polls only every 100 ms, and most drivers cannot interrupt it.
func WithoutBusyTimeout(ctx context.Context, conn *sql.Conn, f func() error) error {
	ctx = context.WithoutCancel(ctx)
	var millis int64
	if err := conn.QueryRowContext(ctx, "PRAGMA busy_timeout").Scan(&millis); err != nil {
		return err
	}
	if millis == 0 {
		return f()
	}
	if _, err := conn.ExecContext(ctx, "PRAGMA busy_timeout = 0"); err != nil {
		return err
	}
	err := f()
	if _, restoreErr := conn.ExecContext(ctx, fmt.Sprint("PRAGMA busy_timeout = ", millis)); restoreErr != nil {
		Discard(conn)
		return restoreErr
	}
	return err
}
