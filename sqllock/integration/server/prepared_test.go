package server_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file tests busy clients behind PgBouncer, where they try prepared statements. It counts in the server's log.

// poolerTracks makes PgBouncer track prepared statements. One that is too old for that does not start.
var poolerTracks = os.Getenv("PAWL_PGBOUNCER_TRACKS") == "1"

// busyCycles is more than a connection needs before it prepares statements.
const busyCycles = 60

func TestPooler(t *testing.T) {
	t.Parallel()
	postgres(t, "-c", "log_statement=all").runAll(t, []serverTest{
		{"prepares", testBusyClientPrepares},
		{"slow", testBusyClientPreparesAtAnyLatency},
		{"falls_back", testFallbackFailsNoCall},
		{"examined", testFallbackCausesNoFinding},
		{"modes", testOnlyTheDefaultModePrepares},
		{"unparsed", testRefusedStatementIsNotPreparedAgain},
		{"serialization", testSerializationFailureKeepsPreparing},
	})
}

// TestPoolerFaults is TestFaults behind a pooler, for clients that have begun to prepare statements.
func TestPoolerFaults(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T) product {
		t.Parallel()
		s := postgres(t, "-c", "log_statement=all")
		setting := withoutTracking(t)
		if poolerTracks {
			setting = keepingStatements()
		}
		pooler := s.behindPooler(t, setting)
		s.URL, s.DSN = pooler.URL, pooler.DSN // The faults still hit the server.
		return s
	}
	t.Run("Open", func(t *testing.T) {
		start(t).runFaults(t, func(s product, t testing.TB) *sqllock.Driver { return s.warmUp(t, s.open(t)) })
	})
	t.Run("SharedPool", func(t *testing.T) {
		start(t).runFaults(t, func(s product, t testing.TB) *sqllock.Driver {
			db := s.pool(t, "")
			db.SetMaxIdleConns(10)
			runApplication(t, db)
			return s.warmUp(t, s.on(t, db, nil))
		})
	})
	t.Run("PoolOfOne", func(t *testing.T) { testPausedServerIsNotBlamedOnThePool(t, start(t)) })
}

func testBusyClientPrepares(t *testing.T, s product) {
	d := s.behindPooler(t, keepingStatements()).onOneConnection(t)
	if got := s.logOf(func() { runCycles(t, d, "x", 5) }); got.prepared > 0 {
		t.Errorf("a new connection prepares: %+v", got)
	}
	s.warmUp(t, d)
	s.wantOnlyPrepared(t, d)
}

// To the client, a busy server looks like a distant one.
func testBusyClientPreparesAtAnyLatency(t *testing.T, s product) {
	d := s.behindPooler(t, keepingStatements()).far(t, 10*time.Millisecond).onOneConnection(t)
	runCycles(t, d, "x", busyCycles)
	s.wantOnlyPrepared(t, d)
}

func testFallbackFailsNoCall(t *testing.T, s product) {
	const connections = 4
	pooler := s.behindPooler(t, withoutTracking(t))
	opened := pooler.open(t)
	db := pooler.pool(t, "")
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	pool, err := pgxpool.New(t.Context(), fmt.Sprint(pooler.DSN, "&pool_max_conns=", connections))
	check(t, err)
	defer pool.Close()
	onPgx := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
	defer onPgx.Close()
	for name, d := range map[string]*sqllock.Driver{"Open": opened, "New": pooler.on(t, db, nil), "NewPgx": onPgx} {
		load := func() {
			var callers sync.WaitGroup
			for i := range connections - 1 { // The cleanup may use one more.
				callers.Go(func() {
					for range busyCycles {
						runCycles(t, d, fmt.Sprint(name, i), 1)
						if err := applicationQuery(t, db, i, pgx.QueryExecModeExec); err != nil {
							t.Errorf("%s: the application's query: %v", name, err)
						}
					}
				})
			}
			callers.Wait()
		}
		refused := 0
		repeatUntilTried(t, func() bool {
			refused = s.logOf(load).refused
			return refused > 0
		})
		if refused > connections {
			t.Errorf("%s: %d statements have failed on %d connections", name, refused, connections)
		}
		if got := s.logOf(load); got.prepared+got.refused > 0 {
			t.Errorf("%s: the client still prepares: %+v", name, got)
		}
	}
}

// Examine does not retry. It reports a statement that has failed as a finding.
func testFallbackCausesNoFinding(t *testing.T, s product) {
	d := s.behindPooler(t, withoutTracking(t)).onOneConnection(t)
	examine := func() {
		for _, finding := range d.Examine(within(t, soon), time.Minute) {
			if text := fmt.Sprintf("%+v", finding); strings.Contains(text, "SQLSTATE") {
				t.Error(text)
			}
		}
	}
	repeatUntilTried(t, func() bool { return s.logOf(examine).refused > 0 })
}

func testOnlyTheDefaultModePrepares(t *testing.T, s product) {
	pooler := s.behindPooler(t, withoutTracking(t))
	for _, setting := range []string{
		"default_query_exec_mode=exec", "default_query_exec_mode=describe_exec", "statement_cache_capacity=0",
	} {
		pooler.URL = pooler.DSN + "&" + setting
		d := pooler.open(t)
		if got := s.logOf(func() { runCycles(t, d, setting, 2*busyCycles) }); got.prepared+got.refused > 0 {
			t.Errorf("%s: the client prepares: %+v", setting, got)
		}
	}
}

// A PgBouncer that tracks statements would disconnect the client.
func testRefusedStatementIsNotPreparedAgain(t *testing.T, s product) {
	d := s.warmUp(t, s.behindPooler(t, keepingStatements()).onOneConnection(t))
	s.exec(t, "ALTER TABLE "+s.table+" RENAME TO away")
	for range 4 {
		if _, err := d.Inspect(within(t, soon), "x"); !errors.Is(err, sqllock.ErrNoTables) {
			t.Errorf("without the table: %v", err)
		}
	}
	s.exec(t, "ALTER TABLE away RENAME TO "+s.table)
	if got := s.logOf(func() { runCycles(t, d, "x", busyCycles) }); got.prepared > 0 {
		t.Errorf("the connection still prepares: %+v", got)
	}
}

func testSerializationFailureKeepsPreparing(t *testing.T, s product) {
	d := s.warmUp(t, s.behindPooler(t, keepingStatements()).onOneConnection(t))
	s.exec(t, `CREATE SEQUENCE updates;
		CREATE FUNCTION fail_at_first() RETURNS trigger LANGUAGE plpgsql AS
			$$ BEGIN IF nextval('updates') <= 3 THEN RAISE serialization_failure; END IF; RETURN NEW; END $$;
		CREATE TRIGGER fail_at_first BEFORE UPDATE ON `+s.table+` FOR EACH ROW EXECUTE PROCEDURE fail_at_first()`)
	s.wantOnlyPrepared(t, d)
}

func (s product) wantOnlyPrepared(t *testing.T, d *sqllock.Driver) {
	t.Helper()
	if got := s.logOf(func() { runCycles(t, d, "x", 10) }); got.prepared < 20 || got.unprepared+got.refused > 0 {
		t.Errorf("want only prepared statements, got %+v", got)
	}
}

// keepingStatements returns a setting of PgBouncer with which prepared statements work.
func keepingStatements() string {
	if poolerTracks {
		return "max_prepared_statements = 200"
	}
	return "pool_mode = session"
}

// withoutTracking returns a setting of PgBouncer with which they fail. That is the default before version 1.24.
func withoutTracking(t *testing.T) string {
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		program = "/usr/sbin/pgbouncer"
	}
	version, err := exec.Command(program, "--version").Output()
	check(t, err)
	var major, minor int
	_, err = fmt.Sscanf(string(version), "PgBouncer %d.%d", &major, &minor)
	check(t, err)
	if major == 1 && minor < 24 {
		return ""
	}
	return "max_prepared_statements = 0"
}

// behindPooler starts a PgBouncer that takes turns among three sessions.
func (s product) behindPooler(t *testing.T, setting string) product {
	s.Server = sqltest.StartPgBouncer(t, s.Server, "default_pool_size = 3", "min_pool_size = 3", "server_login_retry = 0",
		setting)
	return s
}

func (s product) onOneConnection(t *testing.T) *sqllock.Driver {
	db := s.pool(t, "")
	db.SetMaxOpenConns(1)
	return s.on(t, db, nil)
}

// warmUp keeps a driver busy until it has tried a prepared statement, and returns it.
func (s product) warmUp(t testing.TB, d *sqllock.Driver) *sqllock.Driver {
	t.Helper()
	repeatUntilTried(t, func() bool {
		got := s.logOf(func() { runCycles(t, d, "warm", busyCycles) })
		return got.prepared+got.refused > 0
	})
	return d
}

// repeatUntilTried calls round until it reports that the client has tried a prepared statement. That takes a number of
// statements, however slow the machine is.
func repeatUntilTried(t testing.TB, round func() (tried bool)) {
	t.Helper()
	const maxRounds = 100
	for n := 1; !round(); n++ {
		if n == maxRounds || t.Failed() {
			t.Fatalf("the client has tried no prepared statement in %d rounds", n)
		}
	}
}

// runCycles acquires and releases a name n times.
func runCycles(t testing.TB, d *sqllock.Driver, name string, n int) {
	t.Helper()
	for range n {
		c, err := acquire(within(t, soon), d, name, time.Minute)
		if err == nil {
			err = d.Release(within(t, soon), c.Hold, driver.End{})
		}
		if err != nil {
			t.Errorf("a cycle of %q: %v", name, err)
			return
		}
	}
}

// runApplication sends queries until the test ends. They may fail with the server, but not because of a prepared
// statement, and must work at the end.
func runApplication(t testing.TB, db *sql.DB) {
	mode := pgx.QueryExecModeExec
	if poolerTracks {
		mode = pgx.QueryExecModeCacheStatement
	}
	var application sync.WaitGroup
	application.Go(func() {
		for i := 0; t.Context().Err() == nil; i++ {
			err := applicationQuery(t, db, i, mode)
			if err != nil && strings.Contains(err.Error(), "prepared statement") {
				t.Errorf("the application's query: %v", err)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	t.Cleanup(func() {
		application.Wait()
		eventually(t, "the application's query works", func() bool { return applicationQuery(t, db, 1, mode) == nil })
	})
}

// applicationQuery returns the error of a query, and fails the test if its result is wrong.
func applicationQuery(t testing.TB, db *sql.DB, n int, mode pgx.QueryExecMode) error {
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	var got int
	err := db.QueryRowContext(ctx, "SELECT $1::int", mode, n).Scan(&got)
	if err == nil && got != n {
		t.Errorf("VIOLATION: the application has selected %d, and got %d", n, got)
	}
	return err
}

// loggedStatements counts the statements of pawl that the server has run, and its errors about prepared statements.
type loggedStatements struct{ prepared, unprepared, refused int }

// logOf returns what the server has logged during f.
func (s product) logOf(f func()) (counts loggedStatements) {
	before := len(s.Output())
	f()
	for line := range strings.Lines(s.Output()[before:]) {
		switch {
		case strings.Contains(line, "ERROR:") && strings.Contains(line, "prepared statement"):
			counts.refused++
		case strings.Contains(line, "execute <unnamed>: /* pawl"):
			counts.unprepared++
		case strings.Contains(line, "execute ") && strings.Contains(line, ": /* pawl"):
			counts.prepared++
		}
	}
	return counts
}
