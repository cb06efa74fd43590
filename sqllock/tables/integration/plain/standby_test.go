package plain_test

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// A driver that cancels the wait for a synchronous standby gets success from PostgreSQL. A failover would lose that
// commit, so its outcome is unknown.
func TestPostgresCommitWithoutTheSynchronousStandbyIsUnknown(t *testing.T) {
	t.Parallel()
	s := sqltest.StartPostgres(t, "-c", "synchronous_standby_names=absent", "-c", "synchronous_commit=local")
	admin := s.DB()
	local := tables.New(admin, sqltx.PostgreSQL, tables.Plain{})
	defer local.Close()
	held := holdOf("held")
	if err := errors.Join(local.CreateSchema(t.Context()), rowtest.Try(t.Context(), local, held)); err != nil {
		t.Fatal(err)
	}
	config, err := pgx.ParseConfig(s.DSN + "&synchronous_commit=on")
	if err != nil {
		t.Fatal(err)
	}
	roletest.CancelOnTimeout(config)
	db := stdlib.OpenDB(*config)
	defer db.Close()
	d := tables.New(db, sqltx.PostgreSQL, tables.Plain{})
	defer d.Close()

	held.TTL *= 2
	for _, c := range []struct {
		name string
		call func(context.Context) error
	}{
		{"Try", func(ctx context.Context) error { return rowtest.Try(ctx, d, holdOf("free")) }},
		{"Renew", func(ctx context.Context) error { return d.Renew(ctx, []driver.Hold{held})[0] }},
		{"Release", func(ctx context.Context) error { return d.Release(ctx, held, driver.End{}) }},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.call(ctx) }()
		testkit.Eventually(t, c.name+" waits for the standby", func() (waits bool) {
			admin.QueryRow("SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')").Scan(&waits)
			return waits
		})
		cancel()
		if err := <-done; err == nil || driver.Certain(err) || errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: %s returns %v for a commit that no standby has, want an unknown outcome", c.name, err)
		}
	}
}
