package plain_test

import (
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/tables"
	"github.com/pawl-lock/pawl/sqllock/tables/internal/rowtest"
)

func onPool(t testing.TB, db rowtest.Database, pool *sql.DB, layout tables.Layout) *tables.Driver {
	t.Helper()
	d := tables.New(pool, db.Dialect, layout)
	t.Cleanup(func() { d.Close() })
	if err := d.CreateSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	return d
}

func holdOf(name string) driver.Hold {
	return driver.Hold{Kind: driver.Exclusive, Name: name, ID: "00000000-0000-4000-8000-000000000000:1", Permits: 1,
		TTL: time.Minute}
}

func testObserverLeavesDemotedPrimary(t *testing.T, db rowtest.Database) {
	roletest.Observer(t, db.Server, func(pool *sql.DB) driver.Inspector {
		return onPool(t, db, pool, tables.Plain{Table: "observed"})
	})
}

// The server is demoted between the read and the write of each call. An administrator could still write to it.
func testAdministratorWritesNothing(t *testing.T, db rowtest.Database) {
	for table, layout := range map[string]tables.Layout{
		"admin_plain":    tables.Plain{Table: "admin_plain", Tokens: "admin_tokens"},
		"admin_shedlock": tables.ShedLock{Table: "admin_shedlock", Tokens: "admin_tokens"},
	} {
		checksum := func() string { return roletest.Checksum(t, db.DB, table, "admin_tokens") }
		var before string
		pool, arm, promote := roletest.DemoteBefore(t, db.Server, func() { before = checksum() })
		d, ctx, held := onPool(t, db, pool, layout), t.Context(), holdOf("held")
		if err := rowtest.Try(ctx, d, held); err != nil {
			t.Fatal(err)
		}
		held.TTL = time.Hour
		for _, c := range []struct {
			name, word string
			call       func() error
		}{
			{"Try", "START TRANSACTION", func() error { return rowtest.Try(ctx, d, holdOf("free")) }},
			{"Renew", "AND @@autocommit", func() error { return d.Renew(ctx, []driver.Hold{held})[0] }},
			{"Release", "WHERE `", func() error { return d.Release(ctx, held, driver.End{}) }},
			{"CreateSchema", "", func() error { return d.CreateSchema(ctx) }},
		} {
			demoted := arm(c.word)
			err := c.call()
			select {
			case <-demoted:
			default:
				t.Fatalf("%s: no statement of %s has %q: %v", table, c.name, c.word, err)
			}
			if after := checksum(); err == nil || after != before {
				t.Errorf("VIOLATION: %s on a read-only server returned %v, and changed %s to %s", c.name, err, before, after)
			}
			promote()
		}
		arm("COMMIT")
		if err := rowtest.Try(ctx, d, holdOf("committed")); driver.Certain(err) || err == nil {
			t.Errorf("VIOLATION: %s: a commit on a read-only server returned %v, want an unknown outcome", table, err)
		}
		promote()
	}
}

// After a failover the pooled connections are read-only and new ones are not. No call fails because of that.
func testDemotedConnectionsAreReplaced(t *testing.T, db rowtest.Database, opts tables.Plain) {
	demote := "SET SESSION TRANSACTION READ ONLY"
	if db.Name == "PostgreSQL" {
		demote = "SET default_transaction_read_only = on"
	}
	pool := db.Server.DB()
	failOver := func() {
		for range 2 {
			c, err := pool.Conn(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.ExecContext(t.Context(), demote); err != nil {
				t.Fatal(err)
			}
		}
	}
	// An acquisition starts a cleanup in the background. That could have a demoted connection in use while the idle ones
	// are closed, so the driver that acquires is closed before the next failover.
	acquirer, d := tables.New(pool, db.Dialect, opts), tables.New(pool, db.Dialect, opts)
	defer d.Close()
	if _, err := d.Inspect(t.Context(), "demoted"); err != nil { // it has read the table before the failover
		t.Fatal(err)
	}
	h := driver.Hold{Kind: driver.Exclusive, Name: "demoted", ID: "00000000-0000-4000-8000-000000000000:7", Permits: 1,
		TTL: time.Minute}
	for i, call := range []func() error{
		func() error { return errors.Join(rowtest.Try(t.Context(), acquirer, h), acquirer.Close()) },
		func() error { return d.Renew(t.Context(), []driver.Hold{h})[0] },
		func() error { return d.Release(t.Context(), h, driver.End{}) },
	} {
		failOver()
		if err := call(); err != nil {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
