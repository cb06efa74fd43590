package server_test

import (
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// findings is the result of Examine, by check.
type findings map[string]driver.Finding

// examineAs examines the server as a user who has the tests' password.
func (s product) examineAs(t *testing.T, user string) findings {
	t.Helper()
	db, err := sql.Open(s.Driver, strings.NewReplacer("pawl:", user+":", "user=pawl", "user="+user).Replace(s.DSN))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	d := sqllock.New(db, s.dialect, nil)
	defer d.Close()
	return examine(t, d)
}

func examine(t *testing.T, d *sqllock.Driver) findings {
	all := make(findings)
	for _, f := range d.Examine(within(t, soon), time.Minute) {
		all[f.Check] = f
	}
	return all
}

func (all findings) want(t *testing.T, check string, level driver.Level, text string) {
	t.Helper()
	if f, ok := all[check]; !ok || f.Level != level || !strings.Contains(f.Why, text) {
		t.Errorf("the finding %q is %+v, want level %v and %q", check, f, level, text)
	}
}

func TestExamineWithoutPrivileges(t *testing.T) {
	t.Parallel()
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		s := mariadb(t, "--log-bin=binlog", "--server-id=1", "--sync-binlog=1")
		s.open(t)
		s.exec(t, "CREATE USER guest IDENTIFIED BY '"+s.secrets()[0]+"'")
		s.exec(t, "CREATE TABLE other (n INT PRIMARY KEY)")
		s.exec(t, "GRANT SELECT ON pawl.other TO guest")
		all := s.examineAs(t, "guest")
		all.want(t, "replicas", driver.Warning, "cannot tell")
		all.want(t, "tables", driver.Warning, "not visible to this user")
		all.want(t, "persistence", driver.Warning, "innodb_flush_log_at_trx_commit is 2")
		all.want(t, "waiting", driver.Fine, "waiters poll")

		s.exec(t, "SET GLOBAL innodb_flush_log_at_trx_commit = 1")
		s.exec(t, "GRANT PROCESS ON *.* TO guest")
		all = s.examineAs(t, "guest")
		all.want(t, "persistence", driver.Fine, "on disk")
		if f, ok := all["replicas"]; ok {
			t.Errorf("a user who sees that there are no replicas: %+v", f)
		}

		s.exec(t, "SET GLOBAL sync_binlog = 0, GLOBAL read_only = 1")
		all = s.examineAs(t, "guest")
		all.want(t, "persistence", driver.Warning, "sync_binlog is 0")
		all.want(t, "role", driver.Failure, "read-only")
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		s := postgres(t)
		s.open(t)
		s.exec(t, "CREATE USER guest PASSWORD '"+s.secrets()[0]+"'")
		s.exec(t, "REVOKE SELECT ON pg_stat_replication FROM PUBLIC")
		all := s.examineAs(t, "guest")
		all.want(t, "role", driver.Fine, "primary")
		all.want(t, "replicas", driver.Warning, "cannot tell")
		all.want(t, "tables", driver.Failure, "lacks a privilege")

		s.exec(t, "REVOKE SELECT ON pg_settings FROM PUBLIC")
		all = s.examineAs(t, "guest")
		for _, check := range []string{"role", "persistence", "replicas"} {
			all.want(t, check, driver.Warning, "cannot tell")
		}
	})
}

// The server is configured for a group, but has not joined one.
func TestExamineGroupReplication(t *testing.T) {
	t.Parallel()
	s := mariadb(t)
	wantNoWarning := func(when string) {
		t.Helper()
		if f, ok := s.examineAs(t, "pawl")["cluster"]; ok {
			t.Errorf("%s: %+v", when, f)
		}
	}
	wantNoWarning("without the plugin")
	if !sqltest.UsesMySQL() { // MariaDB has no such plugin.
		return
	}

	s.exec(t, "INSTALL PLUGIN group_replication SONAME 'group_replication.so'")
	s.exec(t, "SET GLOBAL group_replication_consistency = EVENTUAL")
	wantNoWarning("without a group")

	s.exec(t, "SET GLOBAL group_replication_group_name = 'aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa'")
	s.examineAs(t, "pawl").want(t, "cluster", driver.Warning, "EVENTUAL")

	s.exec(t, "SET GLOBAL group_replication_consistency = BEFORE_ON_PRIMARY_FAILOVER")
	wantNoWarning("with the advised settings")

	s.exec(t, "SET GLOBAL group_replication_single_primary_mode = OFF")
	s.examineAs(t, "pawl").want(t, "cluster", driver.Warning, "several primaries")
}

// pawl's writes override synchronous_commit, but cannot override fsync.
func TestExamineRemediesMakePostgresDurable(t *testing.T) {
	t.Parallel()
	wantRemedy := func(s product, remedy string) {
		t.Helper()
		if f := s.examineAs(t, "pawl")["persistence"]; f.Level != driver.Warning || f.Remedy != remedy {
			t.Errorf("got %+v, want a warning with the remedy %q", f, remedy)
		}
	}
	wantRemedy(postgres(t, "-c", "fsync=off"), "set fsync to on in the server's configuration")

	s := postgres(t, "-c", "fsync=on", "-c", "synchronous_commit=off")
	s.examineAs(t, "pawl").want(t, "persistence", driver.Fine, "on disk")
}

func TestExamineFailsForABinaryLogOfStatements(t *testing.T) {
	t.Parallel()
	s := mariadb(t, "--log-bin=binlog", "--server-id=1")
	if f, ok := examine(t, s.open(t))["binary log"]; ok {
		t.Errorf("with the default format: %+v", f)
	}

	s.exec(t, "SET GLOBAL binlog_format = 'STATEMENT'")
	d := s.open(t)
	examine(t, d).want(t, "binary log", driver.Failure, "a failover loses all locks")
	exchange(t, d, s.open(t))
}
