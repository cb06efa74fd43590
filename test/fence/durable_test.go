package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// This file tests all of pawl's tables on a PostgreSQL with synchronous_commit off.

// lockDrivers has a constructor for pawl's own tables, and one for a shared table.
var lockDrivers = map[string]func(*sql.DB, sqltx.Dialect) lockTables{
	"own":    func(db *sql.DB, d sqltx.Dialect) lockTables { return sqllock.New(db, d, nil) },
	"shared": func(db *sql.DB, d sqltx.Dialect) lockTables { return tables.New(db, d, tables.ShedLock{}) },
}

// createAll creates the tables of lockDrivers and of package record.
func createAll(t *testing.T, db *sql.DB, dialect sqltx.Dialect) {
	for _, newDriver := range lockDrivers {
		d := newDriver(db, dialect)
		must(t, errors.Join(d.CreateSchema(t.Context()), d.Close()))
	}
	create, err := record.Table{Dialect: dialect}.CreateTable()
	must(t, err)
	_, err = db.Exec(create)
	must(t, err)
}

// acquireDirectly acquires a name without a client, which would renew and release it.
func acquireDirectly(ctx context.Context, d driver.Driver, name, serial string) (driver.Hold, error) {
	h := driver.Hold{Kind: driver.Exclusive, Name: name, ID: "00000000-0000-4000-8000-000000000000:" + serial, Permits: 1, TTL: time.Hour}
	p, err := d.Enter(ctx, driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err != nil {
		return h, err
	}
	g, err := p.Try(ctx, 1)
	h.Token = g.Token
	return h, err
}

// The server also names a standby that is absent, for which no commit may begin to wait.
func TestPostgresCrashWithAsynchronousCommits(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t, "-c", "synchronous_commit=off", "-c", "wal_writer_delay=10s", "-c", "synchronous_standby_names=absent")
	createAll(t, server.DB(), sqltx.PostgreSQL)
	_, err := server.DB().Exec("CHECKPOINT")
	must(t, err)

	for name, newDriver := range lockDrivers {
		t.Run(name, func(t *testing.T) {
			restart := func() lockTables {
				server.Restart()
				d := newDriver(server.DB(), sqltx.PostgreSQL)
				t.Cleanup(func() { d.Close() })
				return d
			}
			wantHeldFor := func(d driver.Driver, least time.Duration, after string) {
				t.Helper()
				_, err := acquireDirectly(t.Context(), d, "x", "2")
				if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Remaining < least {
					t.Fatalf("VIOLATION: a crash has undone %s: %v", after, err)
				}
			}

			h, err := acquireDirectly(t.Context(), restart(), "x", "1")
			must(t, err)
			d := restart()
			wantHeldFor(d, time.Minute, "a grant")

			h.TTL = 3 * time.Hour
			must(t, d.Renew(t.Context(), []driver.Hold{h})[0])
			d = restart()
			wantHeldFor(d, 2*time.Hour, "a renewal")

			must(t, d.Release(t.Context(), h, driver.End{Keep: 5 * time.Hour}))
			wantHeldFor(restart(), 4*time.Hour, "a minimum hold")
		})
	}

	for name, once := range map[string]func(db *sql.DB, f func()) error{
		"Once": func(db *sql.DB, f func()) error {
			locks := pawl.New(sqllock.New(db, sqllock.PostgreSQL, nil))
			defer locks.Close()
			_, err := pawl.Once(t.Context(), locks, "once", time.Hour, func(context.Context) (int, error) { f(); return 1, nil })
			return err
		},
		"OnceInTx": func(db *sql.DB, f func()) error {
			_, err := record.OnceInTx(t.Context(), nil, db, record.Table{Dialect: fence.PostgreSQL}, "once", time.Hour,
				func(context.Context, *sql.Tx) (int, error) { f(); return 1, nil })
			return err
		},
	} {
		runs := 0
		for range 2 {
			must(t, once(server.DB(), func() { runs++ }))
			server.Restart()
		}
		if runs != 1 {
			t.Errorf("%s%s has run its function %d times", testkit.ViolationIf(runs > 1), name, runs)
		}
	}
}

// A trigger shows the setting with which each write commits.
func TestPgBouncerSessionsKeepTheirCommitSetting(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	admin := server.DB()
	createAll(t, admin, sqltx.PostgreSQL)
	_, err := admin.Exec(`CREATE TABLE seen (setting TEXT);
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
	$$ BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
CREATE TRIGGER note AFTER INSERT OR UPDATE ON pawl_lock FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER note AFTER INSERT OR UPDATE ON shedlock FOR EACH ROW EXECUTE FUNCTION note()`)
	must(t, err)

	for setting, want := range map[string]string{"off": "local", "on": "on", "remote_apply": "remote_apply"} {
		_, err := admin.Exec("DELETE FROM seen; ALTER DATABASE postgres SET synchronous_commit = " + setting)
		must(t, err)
		pooler := sqltest.StartPgBouncer(t, server, "default_pool_size = 1")
		db, err := sql.Open("pgx", pooler.DSN+"&default_query_exec_mode=exec")
		must(t, err)
		defer db.Close()

		for _, newDriver := range lockDrivers {
			d := newDriver(db, sqltx.PostgreSQL)
			defer d.Close()
			a, errA := acquireDirectly(t.Context(), d, setting+" a", "1")
			b, errB := acquireDirectly(t.Context(), d, setting+" b", "2")
			must(t, errors.Join(errA, errB, errors.Join(d.Renew(t.Context(), []driver.Hold{a, b})...)))
			must(t, d.Release(t.Context(), a, driver.End{Keep: time.Hour}))
		}

		var ofWrites, ofSession string
		must(t, db.QueryRow("SELECT string_agg(DISTINCT setting, ','), current_setting('synchronous_commit') FROM seen").Scan(&ofWrites, &ofSession))
		if ofWrites != want || ofSession != setting {
			t.Errorf("with %s, pawl's writes have had %s, and the session now has %s", setting, ofWrites, ofSession)
		}
	}
}
