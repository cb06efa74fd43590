//go:build linux

package main

import (
	"regexp"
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

// The server has the roles and the earlier default privileges of Supabase.
func TestPublicRolesGetNoTableOfAMigration(t *testing.T) {
	t.Parallel()
	server := sqltest.StartPostgres(t)
	s, db := onURL(t, server.URL), server.DB()
	execAll(t, server, "CREATE ROLE anon", "CREATE ROLE authenticated", "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated",
		"CREATE TABLE products (n INT)")
	wantExposed := func(when, want string) {
		t.Helper()
		var got string
		err := db.QueryRow(`SELECT string_agg(DISTINCT table_name::text, ',') FROM information_schema.table_privileges
			WHERE grantee IN ('anon', 'authenticated')`).Scan(&got)
		if err != nil || got != want {
			t.Errorf("VIOLATION: %s, the public roles may use %q, want %q: %v", when, got, want, err)
		}
	}

	migration := s.expect(0, "", "schema", "--dialect", "postgres", "--for", "locks,fence,record") +
		s.expect(0, "", "schema", "--dialect", "postgres", "--for", "record", "--table", "public.Requests")
	execAll(t, server, strings.Split(strings.TrimSuffix(migration, ";\n"), ";")...) // as many migration tools do
	wantExposed("after the migration", "products")
	healthy := func() {
		t.Helper()
		if output := s.expect(0, "", "doctor"); strings.Contains(output, "exposure") {
			t.Errorf("the doctor has printed %q", output)
		}
	}
	healthy()

	// These tables are from an earlier migration. That of fence is protected in another way.
	execAll(t, server, "GRANT SELECT ON pawl_once, pawl_lock, pawl_fence TO anon", "ALTER TABLE pawl_fence ENABLE ROW LEVEL SECURITY",
		"CREATE TABLE distributed_lock (lock_key VARCHAR(99) PRIMARY KEY, lock_value TEXT, expire_time TIMESTAMP)")
	wantLine(t, s.expect(2, "", "doctor", server.URL+"&layout=plain"), "failure +exposure: .*public.pawl_once")
	output := s.expect(2, "", "doctor")
	wantLine(t, output, "failure +exposure: .* the roles anon, which have privileges on public.pawl_lock, public.pawl_once")
	execAll(t, server, regexp.MustCompile(`REVOKE ALL ON .* FROM \w+`).FindString(output))
	wantExposed("after the remedy", "distributed_lock,pawl_fence,products")
	healthy()

	// The other way on.
	execAll(t, server, "GRANT ALL ON pawl_once TO authenticated")
	s.expect(2, "", "doctor")
	execAll(t, server, "CREATE SCHEMA private", "ALTER TABLE pawl_once SET SCHEMA private")
	healthy()
}
