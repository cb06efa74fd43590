package server_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// lacksReplicaStatements reports whether the server is a MySQL before 8.0.22, whose statements say SLAVE and MASTER.
func (s product) lacksReplicaStatements(t *testing.T) bool {
	return s.count(t, `SELECT VERSION() REGEXP '^8[.]0[.](1?[0-9]|2[01])(-|$)'`) == 1
}

// inItsTerms returns a statement about replication as the server spells it.
func (s product) inItsTerms(t *testing.T, statement string) string {
	if s.lacksReplicaStatements(t) {
		return strings.NewReplacer("REPLICATION SOURCE", "MASTER", "SOURCE", "MASTER", "REPLICA", "SLAVE").Replace(statement)
	}
	return statement
}

func (s product) execInItsTerms(t *testing.T, statement string) {
	t.Helper()
	s.exec(t, s.inItsTerms(t, statement))
}

// addSource makes the server replicate from the one at addr. The default channel is "".
func (s product) addSource(t *testing.T, channel, addr string) {
	t.Helper()
	host, port, _ := net.SplitHostPort(addr)
	change := "CHANGE MASTER '%[4]s' TO MASTER_HOST = '%[1]s', MASTER_PORT = %[2]s, MASTER_USER = 'pawl', MASTER_PASSWORD = '%[3]s'"
	if sqltest.UsesMySQL() {
		change = "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %s, SOURCE_USER = 'pawl', " +
			"SOURCE_PASSWORD = '%s', GET_SOURCE_PUBLIC_KEY = 1 FOR CHANNEL '%s'"
	}
	s.execInItsTerms(t, fmt.Sprintf(change, host, port, s.secrets()[0], channel))
	s.execInItsTerms(t, "START REPLICA FOR CHANNEL '"+channel+"'")
}

// removeSource applies the remedy for a replica that was promoted.
func (s product) removeSource(t *testing.T, channel string) {
	t.Helper()
	s.execInItsTerms(t, "STOP REPLICA FOR CHANNEL '"+channel+"'")
	s.execInItsTerms(t, "RESET REPLICA ALL FOR CHANNEL '"+channel+"'")
}

func (s product) wantNoSource(t *testing.T) {
	t.Helper()
	all := s.examineAs(t, "pawl")
	all.want(t, "role", driver.Fine, "not read-only")
	if f, ok := all["replication"]; ok {
		t.Errorf("a server without a source: %+v", f)
	}
}

// unusedAddr returns a loopback address on which nothing listens.
func unusedAddr(t *testing.T) string {
	addr, err := testkit.FreeAddr()
	check(t, err)
	return addr
}

func TestExamineSourcesOfAWritableReplica(t *testing.T) {
	t.Parallel()
	primary, replica := mariadb(t, "--server-id=1", "--log-bin=binlog"), mariadb(t, "--server-id=2")
	want := func(level driver.Level, text string) {
		t.Helper()
		replica.examineAs(t, "pawl").want(t, "replication", level, text)
	}
	replica.addSource(t, "", primary.Addr)
	(&semiSyncPair{primary: primary, replica: replica}).awaitReplica(t, "first")
	want(driver.Warning, "replicates from "+primary.Addr+":")
	primary.wantNoSource(t)

	remedy := replica.examineAs(t, "pawl")["replication"].Remedy
	for _, part := range []string{"set read_only", replica.inItsTerms(t, "STOP REPLICA and RESET REPLICA ALL"),
		"accept this warning if all processes lock on this server"} {
		if !strings.Contains(remedy, part) {
			t.Errorf("the remedy %q lacks %q", remedy, part)
		}
	}

	replica.exec(t, "SET GLOBAL read_only = 1")
	all := replica.examineAs(t, "pawl")
	all.want(t, "role", driver.Failure, "read-only")
	if f, ok := all["replication"]; ok {
		t.Errorf("a read-only replica: %+v", f)
	}
	replica.exec(t, "SET GLOBAL read_only = 0")

	for _, thread := range []string{"SQL_THREAD", "IO_THREAD"} { // An error stops only one of them.
		replica.execInItsTerms(t, "STOP REPLICA "+thread)
		want(driver.Warning, primary.Addr)
		replica.execInItsTerms(t, "START REPLICA")
	}

	replica.execInItsTerms(t, "STOP REPLICA")
	want(driver.Fine, "replication from "+primary.Addr+" is stopped")

	unreachable := unusedAddr(t)
	replica.addSource(t, "second", unreachable)
	want(driver.Warning, "replicates from "+unreachable+":")

	replica.removeSource(t, "second")
	replica.removeSource(t, "")
	replica.wantNoSource(t)
}

func TestExamineSourcesWithoutThePrivilege(t *testing.T) {
	t.Parallel()
	s := mariadb(t, "--server-id=2")
	s.addSource(t, "", unusedAddr(t))
	s.exec(t, "CREATE USER guest IDENTIFIED BY '"+s.secrets()[0]+"'")
	s.exec(t, "GRANT SELECT ON pawl.* TO guest")
	privilege := "SLAVE MONITOR"
	if sqltest.UsesMySQL() {
		privilege = "REPLICATION CLIENT"
	}

	all := s.examineAs(t, "guest")
	all.want(t, "replication", driver.Fine, "not checked")
	all.want(t, "replication", driver.Fine, privilege)

	s.exec(t, "GRANT "+privilege+" ON *.* TO guest")
	s.examineAs(t, "guest").want(t, "replication", driver.Warning, "replicates from")
}

// startGroupMember starts the only member of a group: of Group Replication on MySQL, and of Galera on MariaDB.
func startGroupMember(t *testing.T) product {
	if !sqltest.UsesMySQL() {
		s := mariadb(t, "--server-id=2", "--binlog-format=ROW", "--wsrep-on", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
			"--wsrep-cluster-address=gcomm://", "--wsrep-node-address=127.0.0.1",
			"--wsrep-provider-options=gcache.size=4M;gmcast.listen_addr=tcp://"+unusedAddr(t))
		s.examineAs(t, "pawl").want(t, "cluster", driver.Warning, "Galera")
		return s
	}

	s := mariadb(t, "--server-id=2", "--log-bin=binlog", "--gtid-mode=ON", "--enforce-gtid-consistency", "--report-host=127.0.0.1",
		"--plugin-load-add=group_replication.so", "--group-replication-start-on-boot=OFF",
		"--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "--group-replication-bootstrap-group",
		"--group-replication-communication-stack=MYSQL", "--group-replication-recovery-get-public-key")
	s.exec(t, "SET GLOBAL group_replication_local_address = '"+s.Addr+"'")
	s.exec(t, "CHANGE REPLICATION SOURCE TO SOURCE_USER = 'pawl', SOURCE_PASSWORD = '"+s.secrets()[0]+
		"' FOR CHANNEL 'group_replication_recovery'")
	s.exec(t, "START GROUP_REPLICATION")
	eventually(t, "the member is the primary", func() bool { return s.count(t, "SELECT @@read_only") == 0 })
	return s
}

func TestExamineSourcesOfAGroupMember(t *testing.T) {
	t.Parallel()
	s := startGroupMember(t)
	s.wantNoSource(t)

	outside := unusedAddr(t)
	s.addSource(t, "outside", outside)
	s.examineAs(t, "pawl").want(t, "replication", driver.Warning, "replicates from "+outside+":")

	s.removeSource(t, "outside")
	s.wantNoSource(t)
}
