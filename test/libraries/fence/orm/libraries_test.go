package orm

import (
	"context"
	sqldriver "database/sql/driver"
	"errors"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Each case shows a behaviour of lib/pq that sqllock works around. If one fails, the library has changed: review the
// code that the message names.
func testLibPQStillNeedsItsWorkarounds(t *testing.T, d database) {
	t.Run("ErrBadConn can follow a commit", func(t *testing.T) {
		d.exec(t, "UPDATE stock SET n = 0")
		conn, err := d.Conn(t.Context()) // The pool would repeat the statement.
		must(t, err)
		defer conn.Close()
		_, err = conn.ExecContext(t.Context(), "DO 'BEGIN UPDATE stock SET n = n + 1; COMMIT; "+
			"PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); END'")
		if !errors.Is(err, sqldriver.ErrBadConn) {
			t.Errorf("see ErrBadConn in fault.Of: got %v", err)
		}
		d.wantStock(t, "after the commit", 1)
	})

	t.Run("a cancelled statement can succeed", func(t *testing.T) {
		// The server may signal its process twice for one cancel request, and the statement handles only one signal.
		testkit.Eventually(t, "a cancelled statement succeeds, or else see fault.Confirm", func() bool {
			return d.cancelWait(t) == nil
		})
	})
}

// cancelWait ends the context of a waiting statement, and returns the statement's error. The server responds to a cancel
// request with success, as it does during the wait for a synchronous standby.
func (d database) cancelWait(t *testing.T) error {
	const wait = "DO 'BEGIN PERFORM pg_sleep(600); EXCEPTION WHEN query_canceled THEN NULL; END'"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := d.ExecContext(ctx, wait)
		result <- err
	}()
	testkit.Eventually(t, "the statement waits", func() (waits bool) {
		const query = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query = $1"
		must(t, d.QueryRowContext(t.Context(), query, wait).Scan(&waits))
		return waits
	})
	cancel()
	return <-result
}
