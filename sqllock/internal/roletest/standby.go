package roletest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// RestartAsStandby kills a PostgreSQL, and starts it as a standby without a primary.
func RestartAsStandby(t testing.TB, s *sqltest.Server) {
	t.Helper()
	s.Kill()
	if err := os.WriteFile(filepath.Join(s.Dir, "data", "standby.signal"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	s.Restart()
}

// CancelOnTimeout makes pgx send a cancel request when a statement's context ends, and wait for the response, as lib/pq
// does. If that interrupts the wait for a synchronous standby, PostgreSQL reports a warning and success.
func CancelOnTimeout(config *pgx.ConnConfig) {
	config.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
		// A listening connection ignores the request, so closing a driver takes all of this delay.
		return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: 2 * time.Second}
	}
}
