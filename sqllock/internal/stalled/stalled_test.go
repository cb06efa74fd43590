package stalled

import (
	"database/sql"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// A slow statement of pawl ends while terminate reads pg_stat_activity, and the application gets its connection.
func TestSessionThatHasFinishedItsStatementStays(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, s := t.Context(), sqltest.StartPostgres(t)
	db, err := sql.Open(s.Driver, s.DSN)
	check(err)
	defer db.Close()
	exec := func(c *sql.Conn, statement string) error {
		_, err := c.ExecContext(ctx, statement)
		return err
	}
	await := func(c *sql.Conn, condition string) {
		t.Helper()
		for found := false; !found; time.Sleep(20 * time.Millisecond) {
			check(c.QueryRowContext(ctx, "SELECT COUNT(*) > 0 FROM pg_stat_activity WHERE "+condition).Scan(&found))
		}
	}
	shared, err := db.Conn(ctx)
	check(err)
	defer shared.Close()
	other, err := db.Conn(ctx)
	check(err)
	defer other.Close()

	check(exec(other, "SELECT pg_advisory_lock(1)"))
	finished := make(chan error, 1)
	go func() { finished <- exec(shared, Mark+"SELECT txid_current(), pg_advisory_lock(1)") }()
	await(other, "wait_event = 'advisory' AND query_start < now() - interval '1 second'")

	// The snapshot lasts until the end of a transaction, which makes the moment as long as the test needs.
	check(exec(other, "BEGIN; SELECT FROM pg_stat_activity; SELECT pg_advisory_unlock(1)"))
	check(<-finished)
	check(exec(shared, "BEGIN; CREATE TABLE orders ()"))
	await(other, "wait_event = 'ClientRead' AND state = 'active'")
	check(exec(other, terminate))
	if err := exec(shared, "SELECT pg_sleep(0.1); COMMIT"); err != nil {
		t.Errorf("the application's transaction has failed: %v", err)
	}
}
