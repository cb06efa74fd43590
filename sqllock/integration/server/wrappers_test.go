package server_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/sqllock"
)

// wrapper wraps connections but reports the driver below, as the connectors of tracing libraries do.
type wrapper struct {
	sqldriver.Connector
	wrap func(*stdlib.Conn) sqldriver.Conn
}

func (w wrapper) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := w.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return w.wrap(conn.(*stdlib.Conn)), nil
}

// queryConn is what a wrapper passes on at the least.
type queryConn interface {
	sqldriver.Conn
	sqldriver.QueryerContext
	sqldriver.ExecerContext
}

type (
	embeddingConn struct{ *stdlib.Conn }
	opaqueConn    struct{ queryConn }
	otelConn      struct{ queryConn }
	datadogConn   struct{ queryConn }
)

func (c otelConn) Raw() sqldriver.Conn            { return c.queryConn }
func (c datadogConn) WrappedConn() sqldriver.Conn { return c.queryConn }

// Locks work through every wrapper, and waiters are notified if the wrapper gives access to pgx's connection.
func testLocksWorkThroughWrappers(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	config, err := pgx.ParseConfig(s.DSN)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		wrap    func(*stdlib.Conn) sqldriver.Conn
		waiting string
	}{
		"embedding": {func(c *stdlib.Conn) sqldriver.Conn { return embeddingConn{c} }, "not pgx"},
		"otelsql":   {func(c *stdlib.Conn) sqldriver.Conn { return otelConn{c} }, "notifications"},
		"datadog":   {func(c *stdlib.Conn) sqldriver.Conn { return datadogConn{c} }, "notifications"},
		"opaque":    {func(c *stdlib.Conn) sqldriver.Conn { return opaqueConn{c} }, "not pgx"},
	} {
		t.Run(name, func(t *testing.T) {
			db := sql.OpenDB(wrapper{stdlib.GetConnector(*config), c.wrap})
			t.Cleanup(func() { db.Close() })
			opts := &sqllock.Options{Prefix: name}
			waitsBy(t, s.on(t, db, opts), s.on(t, s.DB(), opts), c.waiting)
		})
	}
}

// With a handler of the caller's, pgx passes notifications to that handler only.
func testWaitersPollBesideANotificationHandler(t *testing.T, s product) {
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	config, err := pgxpool.ParseConfig(s.DSN)
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) {}
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	d := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
	t.Cleanup(func() { d.Close() })
	waitsBy(t, d, s.open(t), "OnNotification")
}

// waitsBy checks that d gets a lock that other releases, and that d.Waiting contains how.
func waitsBy(t *testing.T, d, other *sqllock.Driver, how string) {
	t.Helper()
	mustRelease(t, d, mustAcquire(t, d, "waited for", time.Minute))
	holder := mustAcquire(t, other, "waited for", time.Minute)
	c := mustWait(t, d, "waited for", time.Minute)
	eventually(t, "Waiting says "+how, func() bool { return strings.Contains(d.Waiting(), how) })
	mustRelease(t, other, holder)
	if err := c.get(within(t, soon)); err != nil {
		t.Fatal(err)
	}
	mustRelease(t, d, c)
}
