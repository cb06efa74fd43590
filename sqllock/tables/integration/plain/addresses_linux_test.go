package plain_test

import (
	"context"
	"database/sql"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

// Both drivers reach a server whose address follows dead ones, with a pool of their own and with the caller's.
func TestDeadAddressesArePassedOver(t *testing.T) {
	testkit.ResolveWith(t, func() []string { return []string{"127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"} })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	layout := tables.Plain{Table: "locks"}
	var wg sync.WaitGroup
	defer wg.Wait()
	mustLock := func(name string, open func() (driver.Driver, error)) {
		wg.Go(func() {
			d, err := open()
			if err == nil {
				locks := pawl.New(d)
				defer locks.Close()
				err = locks.Mutex(name).Do(ctx, func(context.Context) error { return nil })
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	start := func(product string) rowtest.Database {
		db := rowtest.Start(t, product)
		db.Create(t, layout)
		d := sqllock.New(db.DB, db.Dialect, nil)
		defer d.Close()
		if err := d.CreateSchema(ctx); err != nil {
			t.Fatal(err)
		}
		return db
	}
	withURL := func(name, url string) {
		mustLock("sqllock, URL, "+name, func() (driver.Driver, error) { return sqllock.OpenExisting(url, nil) })
		mustLock("tables, URL, "+name, func() (driver.Driver, error) { return tables.Open(ctx, url, layout) })
	}
	withPool := func(name string, db rowtest.Database, dsn string) {
		pool := func() *sql.DB {
			pool, _ := sql.Open(db.Server.Driver, dsn) // New refuses nil.
			t.Cleanup(func() { pool.Close() })
			return pool
		}
		mustLock("sqllock, pool, "+name, func() (driver.Driver, error) { return sqllock.New(pool(), db.Dialect, nil), nil })
		mustLock("tables, pool, "+name, func() (driver.Driver, error) { return tables.New(pool(), db.Dialect, layout), nil })
	}
	pg, maria := start("PostgreSQL"), start("MariaDB")

	after := func(dead string) string { return strings.Replace(pg.URL, pg.Server.Addr, dead+","+pg.Server.Addr, 1) }
	silent := after(testkit.SilentAddr(t, "127.0.0.1:0"))
	withURL("silent", silent+"&connect_timeout=600")
	withURL("paused", after(testkit.PausedAddr(t, "127.0.0.1:0")))
	withPool("silent", pg, silent+"&connect_timeout=11")
	mustLock("pgxpool", func() (driver.Driver, error) {
		pool, err := pgxpool.New(ctx, silent+"&connect_timeout=6")
		if err == nil {
			t.Cleanup(pool.Close)
		}
		return sqllock.NewPgx(pool, nil), err
	})

	_, port, _ := net.SplitHostPort(maria.Server.Addr)
	for _, ip := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} {
		testkit.SilentAddr(t, ip+":"+port)
	}
	live, err := testkit.NewProxyAt("127.0.0.5:"+port, maria.Server.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(live.Close)
	byName := strings.NewReplacer("127.0.0.1", "db.test")
	withURL("name", byName.Replace(maria.URL)+"?tls=false")
	withPool("name", maria, byName.Replace(maria.Server.DSN)+"?timeout=10s")
}
