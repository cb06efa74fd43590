//go:build linux

package main

import (
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

func TestDoctorNamesAFullServer(t *testing.T) {
	t.Parallel()
	postgres, mariaDB := sqltest.StartPostgres(t), sqltest.StartMariaDB(t)
	execAll(t, postgres, "CREATE USER app PASSWORD 'sesame-open' CONNECTION LIMIT 0")
	execAll(t, mariaDB, "CREATE USER app IDENTIFIED BY 'sesame-open' WITH MAX_USER_CONNECTIONS -1", "GRANT ALL ON pawl.* TO app")

	for _, url := range []string{postgres.URL, postgres.URL + "&layout=shedlock", mariaDB.URL, mariaDB.URL + "?layout=plain"} {
		output := onURL(t, strings.Replace(url, "//pawl:", "//app:", 1)).expect(2, "", "doctor")
		if !strings.Contains(output, "no connection left: shrink the pools") || strings.Contains(output, "credentials") {
			t.Errorf("the doctor has printed %q", output)
		}
	}
}

func TestCommandsOnABinaryLogOfStatements(t *testing.T) {
	t.Parallel()
	server := sqltest.StartMariaDB(t, "--log-bin=binlog", "--server-id=1", "--binlog-format=STATEMENT")
	s := onURL(t, server.URL)
	s.expect(64, "run the output of pawl schema --dialect mysql --for locks", "run", "x", "--", "true")
	// The tables of a sale need not survive a failover.
	s.expect(0, "", "seckill", "--backend", server.URL, "--strategy", "lock", "--stock", "5", "--buyers", "20")

	statements := s.expect(0, "", "schema", "--dialect", "mysql", "--for", "locks")
	execAll(t, server, strings.Split(strings.TrimSuffix(statements, ";\n"), ";\n")...)
	s.expect(0, "", "run", "x", "--", "true")
	wantLine(t, s.expect(2, "", "doctor"), "failure +binary log: binlog_format is STATEMENT")

	execAll(t, server, "CREATE TABLE distributed_lock (lock_key VARCHAR(99) PRIMARY KEY, lock_value TEXT, expire_time DATETIME)")
	wantLine(t, s.expect(2, "", "doctor", server.URL+"?layout=plain"), "failure +binary log")
}
