package sqllock

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// pgx cancels an interrupted statement through a new connection. A pooler passes that on only while the first one is open.
func TestPoolerCancelsAnInterruptedStatementOfAPgxPool(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server := sqltest.StartPostgres(t)
	creator, err := Open(t.Context(), server.URL, nil)
	check(err)
	check(creator.Close())

	var dialing sync.Mutex // While the test has it, the request to cancel waits.
	config, err := pgxpool.ParseConfig(sqltest.StartPgBouncer(t, server).DSN)
	check(err)
	config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialing.Lock()
		defer dialing.Unlock()
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	check(err)
	defer pool.Close()
	d := NewPgx(pool, nil)
	defer d.Close()
	c, err := d.connect(t.Context())
	check(err)
	defer c.close()

	admin := server.DB()
	sleeping := func() (n int) {
		check(admin.QueryRow("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'").Scan(&n))
		return n
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var statement sync.WaitGroup
	statement.Go(func() { c.execText(ctx, "SELECT pg_sleep(3600)") })
	testkit.Eventually(t, "the statement runs", func() bool { return sleeping() == 1 })

	dialing.Lock()
	interrupt()
	statement.Wait()
	c.makeRoomInPgxPool()
	dialing.Unlock()
	testkit.Eventually(t, "the statement has ended", func() bool { return sleeping() == 0 })
}
