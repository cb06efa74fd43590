package roletest

import (
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"github.com/pawl-lock/pawl/internal/testkit"
)

// CancelOnTimeout makes pgx send a cancel request when a statement's context ends, and wait for the response, as lib/pq
// does. If that interrupts the wait for a synchronous standby, PostgreSQL reports a warning and success.
func CancelOnTimeout(config *pgx.ConnConfig) {
	config.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: testkit.Timeout}
	}
}
