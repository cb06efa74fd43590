package once_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// PostgreSQL shows a commit whose wait for the synchronous standby was interrupted, although a failover would lose it.
func TestNoSuccessWithoutTheSynchronousStandby(t *testing.T) {
	t.Parallel()
	s := sqltest.StartPostgres(t, "-c", "synchronous_standby_names=absent", "-c", "synchronous_commit=local")
	d := prepare(t, &database{DB: s.DB(), Table: record.Table{Dialect: fence.PostgreSQL}, server: s}) // waits for no standby

	// config returns the settings of sessions that wait for the standby.
	config := func(t *testing.T) *pgxpool.Config {
		c, err := pgxpool.ParseConfig(s.DSN)
		if err != nil {
			t.Fatal(err)
		}
		c.ConnConfig.RuntimeParams["synchronous_commit"] = "on"
		c.ConnConfig.RuntimeParams["application_name"] = t.Name()[len(t.Name())-20:]
		return c
	}
	const waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = ?"
	// interrupted runs call, and calls interrupt once that waits for the standby.
	interrupted := func(t *testing.T, c *pgxpool.Config, call func(context.Context) error, interrupt func(cancel func())) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- call(ctx) }()
		testkit.Eventually(t, "the call waits for the standby, or returns", func() bool {
			return len(done) > 0 || d.number(t, "SELECT COUNT(*) "+waiting, c.ConnConfig.RuntimeParams["application_name"]) > 0
		})
		interrupt(cancel)
		if err := <-done; !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("VIOLATION: got %v for a commit that no standby has, want ErrUnknown", err)
		}
	}
	byContext := func(cancel func()) { cancel() }

	t.Run("the connection ends", func(t *testing.T) {
		t.Parallel()
		c := config(t)
		db := stdlib.OpenDB(*c.ConnConfig)
		defer db.Close()
		interrupted(t, c, func(ctx context.Context) error {
			_, err := record.OnceInTx(ctx, nil, db, d.Table, t.Name(), day, d.making(t.Name(), "first"))
			return err
		}, func(func()) {
			d.exec(t, "SELECT pg_terminate_backend(pid) "+waiting, c.ConnConfig.RuntimeParams["application_name"])
		})
		o, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day, d.making(t.Name(), "second"))
		if err != nil || o.Who != "first" {
			t.Errorf("a session that need not wait got %+v, %v", o, err)
		}
	})

	// A driver that sends a cancel request, as lib/pq does, gets a warning and success for the statement.
	cancelling := func(t *testing.T) (*pgxpool.Config, *pgxpool.Pool) {
		c := config(t)
		c.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: testkit.Timeout}
		}
		pool, err := pgxpool.NewWithConfig(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		return c, pool
	}
	t.Run("a later call finds the record", func(t *testing.T) {
		t.Parallel()
		if _, err := record.OnceInTx(t.Context(), nil, d.DB, d.Table, t.Name(), day, d.making(t.Name(), "first")); err != nil {
			t.Fatal(err)
		}
		c, pool := cancelling(t)
		interrupted(t, c, func(ctx context.Context) error {
			_, err := pgxfence.OnceInTx(ctx, nil, pool, d.Table, t.Name(), day,
				func(context.Context, pgx.Tx) (order, error) { return order{}, errSoldOut })
			return err
		}, byContext)
	})
	t.Run("the driver cancels the commit of fence.Do", func(t *testing.T) {
		t.Parallel()
		_, locks := clients(t, 1, pawl.Options{})
		lock := locks[0].Mutex(t.Name())
		if err := fence.Do(t.Context(), d.DB, lock, func(context.Context, *sql.Tx) error { return nil }); err != nil {
			t.Fatal(err)
		}
		c, pool := cancelling(t)
		interrupted(t, c, func(ctx context.Context) error {
			return pgxfence.Do(ctx, pool, lock, func(context.Context, pgx.Tx) error { return nil })
		}, byContext)
	})
}
