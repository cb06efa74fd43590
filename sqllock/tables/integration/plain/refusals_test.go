package plain_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// However a standby refuses a statement, both drivers report an outage, and leave it when the address leads to a primary.
func TestEveryRefusalOfAStandbyIsAnOutage(t *testing.T) {
	t.Parallel()
	primary, standby := rowtest.Start(t, "PostgreSQL"), rowtest.Start(t, "PostgreSQL")
	for _, db := range []rowtest.Database{primary, standby} {
		for _, table := range []string{"logged", "unlogged"} {
			db.Create(t, tables.Plain{Table: table + "_plain"})
			d, err := sqllock.Open(t.Context(), db.URL, &sqllock.Options{Table: table})
			if err != nil {
				t.Fatal(err)
			}
			d.Close()
		}
		if _, err := db.DB.Exec("ALTER TABLE unlogged SET UNLOGGED; ALTER TABLE unlogged_plain SET UNLOGGED"); err != nil {
			t.Fatal(err)
		}
	}
	roletest.RestartAsStandby(t, standby.Server)

	for _, c := range []struct{ table, level string }{
		{"logged", "read%20committed"}, {"logged", "repeatable%20read"}, {"logged", "serializable"}, {"unlogged", "read%20committed"},
	} {
		for _, name := range []string{"sqllock", "tables"} {
			t.Run(name+" "+c.table+" "+c.level, func(t *testing.T) {
				proxy := testkit.StartProxy(t, standby.Server.Addr)
				url := strings.Replace(primary.URL, primary.Server.Addr, proxy.Addr, 1)
				pool, err := sqllock.OpenDB(url + "&default_transaction_isolation=" + c.level)
				if err != nil {
					t.Fatal(err)
				}
				defer pool.Close()
				var backend driver.Driver
				if name == "sqllock" {
					backend = sqllock.New(pool, sqllock.PostgreSQL, &sqllock.Options{Table: c.table})
				} else {
					backend = tables.New(pool, sqllock.PostgreSQL, tables.Plain{Table: c.table + "_plain"})
				}
				locks := pawl.New(backend)
				defer locks.Close()
				nothing := func(context.Context) error { return nil }
				ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
				defer cancel()

				err = locks.Mutex(c.level).TryDo(ctx, nothing)
				if !errors.Is(err, pawl.ErrUnavailable) || !strings.Contains(err.Error(), "connect to the primary") {
					t.Errorf("on the standby: %v", err)
				}
				proxy.Retarget(primary.Server.Addr)
				if err := locks.Mutex(c.level).Do(ctx, nothing); err != nil {
					t.Errorf("after the failover: %v", err)
				}
			})
		}
	}
}
