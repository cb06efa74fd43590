package server_test

import (
	"database/sql"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// The pools have five connections, as that of Open has on a default PostgreSQL. Those of the caller have the parameters of
// "Give your pool a timeout" in docs/operations/sql.md.
func TestLocksResumeAfterAFailoverFromAHungPrimary(t *testing.T) {
	on(t, func(t *testing.T, s product) {
		s.open(t).Close()
		size, advice := "&pool_max_conns=5", "connect_timeout=10"
		if s.dialect == sqllock.MySQL {
			size, advice = "?pool_max_conns=5", "timeout=10s&readTimeout=30s"
		}

		pools := map[string]func(*testing.T, product) driver.Driver{
			"Open": func(t *testing.T, s product) driver.Driver { return s.opener(t)(s.URL + size) },
			"OpenDB": func(t *testing.T, s product) driver.Driver {
				db, err := sqllock.OpenDB(s.URL + size)
				check(t, err)
				t.Cleanup(func() { db.Close() })
				return s.on(t, db, nil)
			},
			"New": func(t *testing.T, s product) driver.Driver {
				db := s.pool(t, advice)
				db.SetMaxOpenConns(5)
				return s.on(t, db, nil)
			},
		}
		if s.dialect == sqllock.PostgreSQL {
			pools["NewPgx"] = func(t *testing.T, s product) driver.Driver {
				pool, err := pgxpool.New(t.Context(), s.URL+size+"&"+advice)
				check(t, err)
				t.Cleanup(pool.Close)
				return sqllock.NewPgx(pool, nil)
			}
		}

		var all sync.WaitGroup // They mostly wait, so the limit on parallel tests need not apply.
		defer all.Wait()
		for name, open := range pools {
			all.Go(func() {
				t.Run(name, func(t *testing.T) {
					vanishtest.HungPrimary(t, s.Server, func(proxied *sqltest.Server) driver.Driver {
						return open(t, product{proxied, s.dialect, s.table})
					})
				})
			})
		}
	})
}

// After a failover the pooled connections are read-only and new ones are not. No call fails because of that.
func testDemotedConnectionsAreReplaced(t *testing.T, s product) {
	const pooled = 5
	demote := "SET SESSION TRANSACTION READ ONLY"
	if s.dialect == sqllock.PostgreSQL {
		demote = "SET default_transaction_read_only = on"
	}
	check := func(d *sqllock.Driver, failOver func()) {
		failOver()
		c := mustAcquire(t, d, "x", time.Minute)
		failOver()
		if err := renew(t, d, c); err != nil {
			t.Errorf("Renew: %v", err)
		}
		failOver()
		mustRelease(t, d, c)
	}
	db := s.pool(t, "")
	db.SetMaxIdleConns(pooled)
	check(s.on(t, db, nil), func() { fill(t, db, pooled, func() {}, demote) })
	if s.dialect != sqllock.PostgreSQL {
		return
	}
	pool, err := pgxpool.New(t.Context(), s.DSN+"&pool_max_conns=8")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	d := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
	t.Cleanup(func() { d.Close() })
	check(d, func() {
		for range pooled {
			c, err := pool.Acquire(within(t, soon))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Release()
			if _, err := c.Exec(within(t, soon), demote); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func testObserverLeavesDemotedPrimary(t *testing.T, s product) {
	roletest.Observer(t, s.Server, func(db *sql.DB) driver.Inspector { return s.on(t, db, nil) })
}

// MySQL and MariaDB let an administrator write to a read-only server, which then differs from the new primary.
func testAdministratorWritesNothing(t *testing.T, s product) {
	if s.dialect != sqllock.MySQL {
		return // PostgreSQL refuses the writes of all users.
	}
	other, admin := s.open(t), s.DB()
	checksum := func() string { return roletest.Checksum(t, admin, s.table, s.table+"_process", s.table+"_state") }
	for _, how := range roletest.Spellings(s.Server) {
		server := roletest.Start(t, s.Server, how)
		d := s.on(t, server.DB, nil)
		server.Demote()
		if try(t, d, "free") == nil {
			t.Fatalf("VIOLATION: %v: a read-only server has granted a lock", how)
		}
	}
	mustAcquire(t, other, "held", time.Hour)
	other.Close()

	var before string
	db, arm, promote := roletest.DemoteBefore(t, s.Server, func() { before = checksum() })
	d := s.on(t, db, nil)
	demoted := arm("INSERT INTO `" + s.table + "_process`")
	waiter, err := enter(t.Context(), d, "held", time.Minute, true)
	if err != nil {
		t.Fatal(err)
	}
	_, err = waiter.place.Try(within(t, soon), 1)
	mustSay(t, "a waiter", err, "read-only")
	select {
	case <-demoted:
	default:
		t.Fatal("no heartbeat was sent")
	}
	if after := checksum(); after != before {
		t.Errorf("a heartbeat has changed %s to %s", before, after)
	}
	missing := sqllock.New(db, s.dialect, &sqllock.Options{Table: "on_a_replica"})
	defer missing.Close()
	mustSay(t, "CreateSchema", missing.CreateSchema(within(t, soon)), "read-only")
	promote()
}

// A server that becomes read-only refuses requests and says why. The hold is not reported as lost, and can be renewed
// when the server accepts writes again.
func testReadOnlyServerRefusesWrites(t *testing.T, s product) {
	d := s.open(t)
	a := mustAcquire(t, d, "x", time.Minute)
	var as *sqllock.Driver
	on, off := []string{"SET GLOBAL read_only = 1"}, []string{"SET GLOBAL read_only = 0"}
	if s.dialect == sqllock.PostgreSQL {
		on = []string{"ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()"}
		off = []string{"SET default_transaction_read_only = off", "ALTER SYSTEM RESET default_transaction_read_only",
			"SELECT pg_reload_conf()"}
		as = d
	} else { // who may do anything may write to a read-only server as well
		s.exec(t, "CREATE USER app@'%' IDENTIFIED BY 'pw'")
		s.exec(t, "GRANT ALL ON pawl.* TO app@'%'")
		db, err := sql.Open("mysql", "app:pw@tcp("+s.Addr+")/pawl")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		as = s.on(t, db, nil)
	}
	admin := s.DB()
	admin.SetMaxOpenConns(1) // a session that has begun
	run := func(statements []string) {
		t.Helper()
		for _, st := range statements {
			if _, err := admin.Exec(st); err != nil {
				t.Fatalf("%s: %v", st, err)
			}
		}
	}
	run(on)
	eventually(t, "refused", func() bool { return renew(t, as, a) != nil })
	err := renew(t, as, a)
	mustSay(t, "Renew on a read-only server", err, "read-only", "primary")
	if errors.Is(err, driver.ErrNotHeld) {
		t.Errorf("Renew on a read-only server: %v", err)
	}
	mustSay(t, "Try on a read-only server", try(t, as, "y"), "read-only", "primary")
	if _, err := as.Inspect(within(t, soon), "x"); err != nil {
		t.Errorf("Inspect on a read-only server: %v", err)
	}
	doctor := sqllock.New(s.pool(t, ""), s.dialect, &sqllock.Options{Table: s.table})
	defer doctor.Close()
	all := examine(t, doctor)
	all.want(t, "role", driver.Failure, "read-only")
	all.want(t, "tables", driver.Fine, "the tables exist")
	run(off)
	eventually(t, "renewed when the server writes again", func() bool { return renew(t, as, a) == nil })
	mustRelease(t, as, a)
}

func testCallersShareConnectionsToAReadOnlyServer(t *testing.T, s product) {
	roletest.Refusals(t, s.Server, s.opener(t))
}

// A connection to the replica is in use while the driver moves to the primary, and then returns to the pool.
func testNoReplicaAnswersAfterAWrite(t *testing.T, s product) {
	server := roletest.Start(t, s.Server, roletest.Spellings(s.Server)[0])
	d := s.on(t, server.DB, nil)
	inspect := func() {
		_, err := d.Inspect(within(t, soon), "x")
		check(t, err)
	}
	server.Demote()
	inspect()
	fill(t, server.DB, 1, func() {
		server.FailOver()
		check(t, try(t, d, "x"))
		eventually(t, "the write's connection is idle", func() bool { return server.DB.Stats().InUse == 1 })
	})
	before := server.Links.Load()
	inspect()
	if server.Links.Load() == before {
		t.Error("the replica has answered")
	}
}
