package main

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

var (
	postgresLibraries = []string{byURL, pgxPool}
	mysqlLibraries    = []string{byURL, callersDB}
)

func sqlServers(s *sqltest.Server, libraries []string) *servers {
	placeholder := "?"
	if s.Driver == "pgx" {
		placeholder = "$1"
	}
	db := s.DB()
	db.SetMaxIdleConns(0) // A restart would break them.
	all := tableServers(s.URL, db, placeholder)
	all.addrs = []string{s.Addr}
	all.libraries = libraries
	all.nodes = []node{s}
	all.setClock = clockOf(s.PID)
	return all
}

// tableServers returns the operations that all SQL databases share.
func tableServers(url string, db *sql.DB, placeholder string) *servers {
	return &servers{url: url,
		deleteAll: func() { db.Exec("DELETE FROM pawl_lock") }, // It may lose a deadlock; the next injection tries again.
		entries:   func() []entry { return sqlEntries(db, placeholder) }}
}

func startSQLite(t testing.TB) *servers {
	file := filepath.Join(tempDir(t), "locks.db")
	db, err := sql.Open("sqlite", file+"?_pragma=busy_timeout(10000)")
	check(t, err)
	t.Cleanup(func() { db.Close() })
	return tableServers("sqlite://"+file, db, "?")
}

func startPostgres(t testing.TB) *servers {
	return sqlServers(sqltest.StartPostgres(t), postgresLibraries)
}

// startPostgresPair starts a primary and a streaming replica behind one address. PostgreSQL cannot demote a running
// primary, so the switchover makes it read-only, which keeps its connections open.
func startPostgresPair(t testing.TB) *servers {
	old, next := sqltest.StartPostgres(t), sqltest.StartPostgres(t)
	cloneAsStandby(t, old, next)
	oldDB, nextDB := old.DB(), next.DB()
	address := testkit.StartProxy(t, old.Addr)
	return &servers{url: strings.Replace(old.URL, old.Addr, address.Addr, 1), libraries: postgresLibraries,
		switchOver: func() {
			execAll(t, oldDB, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
			awaitTrue(t, oldDB, "SELECT current_setting('default_transaction_read_only')::bool")
			since := queryString(t, oldDB, "SELECT clock_timestamp()::text")
			awaitTrue(t, oldDB, `SELECT NOT EXISTS (SELECT FROM pg_stat_activity
				WHERE backend_type = 'client backend' AND xact_start < $1::text::timestamptz)`, since)
			execAll(t, oldDB, "CHECKPOINT") // It flushes asynchronous commits.
			end := queryString(t, oldDB, "SELECT pg_current_wal_flush_lsn()::text")
			awaitTrue(t, nextDB, "SELECT pg_last_wal_replay_lsn() >= $1::text::pg_lsn", end)
			execAll(t, nextDB, "SELECT pg_promote()")
			address.Retarget(next.Addr)
		}}
}

// cloneAsStandby replaces the data of standby with a cold copy of primary's, and makes it follow primary.
func cloneAsStandby(t testing.TB, primary, standby *sqltest.Server) {
	primary.Kill()
	standby.Kill()
	data := filepath.Join(standby.Dir, "data")
	check(t, os.RemoveAll(data))
	if out, err := exec.Command("cp", "-a", filepath.Join(primary.Dir, "data"), data).CombinedOutput(); err != nil {
		t.Fatalf("copying the primary's data: %v: %s", err, out)
	}
	check(t, os.Remove(filepath.Join(data, "postmaster.pid")))
	check(t, os.WriteFile(filepath.Join(data, "standby.signal"), nil, 0o644))
	check(t, os.WriteFile(filepath.Join(data, "postgresql.auto.conf"),
		fmt.Appendf(nil, "primary_conninfo = '%s'\n", primary.URL), 0o644))
	primary.Restart()
	standby.Restart()
}

// A mysqlProduct has what differs between MariaDB and MySQL.
type mysqlProduct struct {
	start        func(t testing.TB, args ...string) *sqltest.Server
	binlogStatus string
	follow       string // format; takes the port, user, password, file and position of the primary
	awaitReplay  string // takes a file and a position
}

var (
	mariaDB = mysqlProduct{startMariaDB, "SHOW MASTER STATUS",
		"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %s, MASTER_USER = '%s', MASTER_PASSWORD = '%s', " +
			"MASTER_LOG_FILE = '%s', MASTER_LOG_POS = %d",
		"SELECT coalesce(MASTER_POS_WAIT(?, ?, 1), -1) >= 0"}
	mySQL = mysqlProduct{sqltest.StartMySQL, "SHOW BINARY LOG STATUS",
		"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %s, SOURCE_USER = '%s', " +
			"SOURCE_PASSWORD = '%s', SOURCE_LOG_FILE = '%s', SOURCE_LOG_POS = %d, GET_SOURCE_PUBLIC_KEY = 1",
		"SELECT coalesce(SOURCE_POS_WAIT(?, ?, 1), -1) >= 0"}
)

// startMariaDB turns off InnoDB's watchdog. When the clock is set back, it can take a short wait for the doublewrite
// buffer for one of ten minutes, and abort the server.
func startMariaDB(t testing.TB, args ...string) *sqltest.Server {
	return sqltest.StartMariaDB(t, append(args, "--innodb-fatal-semaphore-wait-threshold=4294967295")...)
}

func (p mysqlProduct) startOne(t testing.TB) *servers { return sqlServers(p.start(t), mysqlLibraries) }

// startPair starts a primary and a replica behind one address. The clients are an ordinary user, because read_only
// does not apply to an administrator.
func (p mysqlProduct) startPair(t testing.TB) *servers {
	old := p.start(t, "--server-id=1", "--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=0")
	next := p.start(t, "--server-id=2", "--relay-log=relay")
	oldDB, nextDB := old.DB(), next.DB()
	admin, err := url.Parse(old.URL)
	check(t, err)
	password, _ := admin.User.Password()
	_, port, _ := net.SplitHostPort(old.Addr)
	file, position := p.binlogEnd(t, oldDB)
	execAll(t, nextDB, "SET GLOBAL read_only = ON",
		fmt.Sprintf(p.follow, port, admin.User.Username(), password, file, position), "START REPLICA")
	execAll(t, oldDB, "CREATE USER app IDENTIFIED BY 'app'", "GRANT ALL ON pawl.* TO app")
	address := testkit.StartProxy(t, old.Addr)
	return &servers{url: "mysql://app:app@" + address.Addr + "/pawl", libraries: mysqlLibraries,
		switchOver: func() {
			execAll(t, oldDB, "SET GLOBAL read_only = ON")
			file, position := p.binlogEnd(t, oldDB)
			awaitTrue(t, nextDB, p.awaitReplay, file, position)
			execAll(t, nextDB, "STOP REPLICA", "SET GLOBAL read_only = OFF")
			address.Retarget(next.Addr)
		}}
}

func (p mysqlProduct) binlogEnd(t testing.TB, db *sql.DB) (file string, position int64) {
	rows, err := db.Query(p.binlogStatus)
	check(t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	check(t, err)
	into := []any{&file, &position}
	for len(into) < len(columns) {
		into = append(into, new(any))
	}
	rows.Next()
	check(t, rows.Scan(into...))
	return file, position
}

func execAll(t testing.TB, db *sql.DB, statements ...string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, s := range statements {
		if _, err := db.ExecContext(ctx, s); err != nil {
			t.Fatalf("%.30s: %v", s, err)
		}
	}
}

func queryString(t testing.TB, db *sql.DB, query string) (s string) {
	check(t, db.QueryRow(query).Scan(&s))
	return s
}

func awaitTrue(t testing.TB, db *sql.DB, query string, args ...any) {
	testkit.Eventually(t, query, func() (ok bool) {
		check(t, db.QueryRow(query, args...).Scan(&ok))
		return ok
	})
}

func check(t testing.TB, err error) {
	if err != nil {
		t.Fatal(err)
	}
}
