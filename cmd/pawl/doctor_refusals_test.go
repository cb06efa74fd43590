//go:build linux

package main

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// These tests compare the verdict of pawl doctor with what pawl run finds. Kubernetes and S3 are in integration/conda.

// A setup starts a backend that grants locks. It returns its URL, and a function that makes the change under test.
type setup func(t *testing.T) (url string, change func())

// changed starts the backend, sees it grant a lock, and changes it.
func (start setup) changed(t *testing.T) *sandbox {
	url, change := start(t)
	s := onURL(t, url)
	wantLock(s)
	change()
	return s
}

// quorumTTL is short, because a new Redlock grants nothing for its longest TTL.
const quorumTTL = "10s"

func wantLock(s *sandbox) {
	s.t.Helper()
	s.expect(0, "", "run", "--ttl", quorumTTL, "-w", "60", "granted", "true")
}

func wantLine(t *testing.T, output, pattern string) {
	t.Helper()
	if !regexp.MustCompile("(?m)^" + pattern).MatchString(output) {
		t.Errorf("no line matches %q", pattern)
	}
}

func TestDoctorFailsWhereRunDoes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		setup      setup
		cause      string // a pattern for what doctor says
		needsWrite bool   // only the exercise can find it
	}{
		{name: "redis, full", setup: redisWith(fillMemory), cause: "out of memory"},
		{name: "redis, full, without INFO", setup: redisWith(fillMemory, deny("-info")), cause: "out of memory"},
		{name: "redis, failed snapshot", setup: redisWith(failSnapshot), cause: "cannot save"},
		{name: "redis, failed snapshot, without CONFIG", setup: redisWith(failSnapshot, deny("-config")), cause: "cannot save"},
		{name: "redis, too few replicas", setup: redisWith(configure("min-replicas-to-write", "1")), cause: "replicas"},
		{name: "redis, no privilege", setup: redisWith(deny("-@write")), cause: "privilege", needsWrite: true},
		{name: "redis cluster, full", setup: clusterWith(fillMemory), cause: "out of memory"},
		{name: "redis cluster, down", setup: clusterWith(dropSlot), cause: "cluster is down"},
		{name: "redis cluster, down but readable", cause: "cluster is down",
			setup: clusterWith(configure("cluster-allow-reads-when-down", "yes"), dropSlot)},

		{name: "redlock, two full", setup: redlockWith(fillMemory, fillMemory), cause: "out of memory"},
		{name: "redlock, two failed snapshots", setup: redlockWith(failSnapshot, failSnapshot), cause: "cannot save"},
		{name: "redlock, one down and one full", setup: redlockWith(killRedis, fillMemory), cause: "out of memory"},

		{name: "postgres, no standby", setup: postgresAwaiting("*"), cause: "synchronous"},
		{name: "postgres, another standby", setup: postgresAwaiting("east", "west"), cause: "synchronous"},
		{name: "postgres, one standby of two", setup: postgresAwaiting("ANY 2 (east, west)", "west"), cause: "synchronous"},
		{name: "postgres, read-only", setup: sqlWith(durablePostgres, readOnlyRole), cause: "read-only"},
		{name: "postgres, read-only, ShedLock", setup: shedLockWith(readOnlyRole), cause: "read-only"},
		{name: "postgres, no privilege", cause: "privilege", needsWrite: true,
			setup: sqlWith(durablePostgres, "REVOKE INSERT, UPDATE ON pawl_lock FROM app")},

		{name: "mariadb, read-only", setup: sqlWith(durableMariaDB, "SET GLOBAL read_only = 1"), cause: "read-only"},
		{name: "mariadb, no replica", setup: sqlWith(durableMariaDB, semiSync+"86400000"), cause: "semi-synchronous"},
		{name: "mariadb, no privilege", cause: "privilege", needsWrite: true,
			setup: sqlWith(durableMariaDB, "REVOKE INSERT, UPDATE ON pawl.* FROM app")},

		{name: "sqlite, damaged", setup: damagedFiles("sqlite://%s/locks.db"), cause: "not a database"},
		{name: "files, damaged", setup: damagedFiles("file://%s"), cause: "lock file"},

		{name: "etcd, full", setup: fullEtcd, cause: "NOSPACE"},
		{name: "etcd, no quorum", cause: "quorum", setup: func(t *testing.T) (string, func()) {
			c := etcdtest.Start(t, etcdtest.Options{Members: 2})
			return "etcd://" + c.Members[0].Addr, c.Members[1].Kill
		}},

		{name: "zookeeper, no privilege", setup: readOnlyZooKeeper, cause: "privilege", needsWrite: true},
		{name: "zookeeper, no quorum", cause: "quorum", setup: func(t *testing.T) (string, func()) {
			e := zktest.StartEnsemble(t, 2, zktest.Config{})
			return "zk://" + e[0].Addr, e[1].Kill
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := c.setup.changed(t)
			if s.start("run", "--ttl", quorumTTL, "-w", "2", "refused", "true").code() == 0 {
				t.Fatal("the backend still grants locks")
			}
			failure := "failure .*" + c.cause
			if !c.needsWrite {
				wantLine(t, s.expect(2, "", "doctor"), failure)
			}
			wantLine(t, s.expect(2, "", "doctor", "--exercise", "--strict"), failure)
		})
	}
}

// Deployments depend on these exit codes, so advice for a backend that grants locks is in a finding that passes.
func TestDoctorPassesWhereRunDoes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		setup  setup
		strict int    // the exit code with --strict
		advice string // a pattern for a finding that passes
		absent string // a text that must not be printed
	}{
		{name: "redis, harmless failed snapshot, without CONFIG",
			setup: redisWith(configure("stop-writes-on-bgsave-error", "no"), failSnapshot, deny("-config"))},
		{name: "redis, failed manual snapshot, without CONFIG",
			setup: redisWith(failSnapshot, configure("save", ""), deny("-config"))},
		{name: "redis, Sentinels", advice: "down-after-milliseconds to 5000",
			setup: func(t *testing.T) (string, func()) { return redistest.NewSentinel(t, onDisk...).URL, func() {} }},
		{name: "redis cluster, defaults", setup: clusterWith(),
			advice: "cluster-node-timeout is 15000: set it to 5000.*cluster-require-full-coverage is yes"},
		{name: "redis cluster, one node with the advised settings", advice: "failover: a primary has no replica[^;]*; [^;]*three[^;]*$",
			setup: clusterWith(configure("cluster-node-timeout", "5000"), configure("cluster-require-full-coverage", "no"))},
		{name: "redis cluster, open slot", setup: clusterWithOpenSlot, advice: "cluster: .*slots are open: 7 .*--cluster fix"},
		{name: "redis cluster, without CLUSTER NODES", setup: clusterWith(deny("-cluster|nodes")), advice: "cluster: not checked"},
		{name: "redis cluster, without CONFIG", setup: clusterWith(deny("-config")), advice: "cluster-node-timeout cannot be read"},

		{name: "redlock, one full", setup: redlockWith(fillMemory), strict: 1, advice: "member 1: .*out of memory"},
		{name: "redlock, one failed snapshot", setup: redlockWith(failSnapshot), advice: "member 1: .*cannot save"},
		{name: "redlock, one down", setup: redlockWith(killRedis), strict: 1},

		{name: "postgres, its standby", setup: postgresAwaiting(`FIRST 1 (east, "West")`, "west"),
			advice: "failover: commits need every standby"},
		{name: "postgres, a standby to spare", setup: postgresAwaiting("ANY 1 (east, west)", "east", "west"), absent: "failover:"},
		{name: "postgres, standby names without WAL senders", setup: sqlWith(postgresWithoutWALSenders), absent: "standby"},
		{name: "postgres, ShedLock, asynchronous commits", setup: shedLockWith("ALTER ROLE app SET synchronous_commit = off")},
		{name: "postgres, no standby, local commits", setup: sqlWith(durablePostgres, "ALTER ROLE app SET synchronous_commit = local",
			"ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")},
		{name: "mariadb, its replica", setup: sqlWith(replicatedMariaDB, semiSync+"86400000"),
			advice: "failover: commits need every semi-synchronous replica"},
		{name: "mariadb, its replica, short wait", setup: sqlWith(replicatedMariaDB, semiSync+"1000"), absent: "failover:"},
		{name: "mariadb, no replica, short wait", setup: sqlWith(durableMariaDB, semiSync+"1000")},
		{name: "mariadb, no replica, no wait",
			setup: sqlWith(durableMariaDB, "SET GLOBAL rpl_semi_sync_master_wait_no_slave = 0", semiSync+"86400000")},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := c.setup.changed(t)
			output := s.expect(0, "", "doctor")
			wantLine(t, output, "ok .*"+c.advice)
			if c.absent != "" && strings.Contains(output, c.absent) {
				t.Errorf("the output contains %q", c.absent)
			}
			s.expect(c.strict, "", "doctor", "--strict")
			wantLock(s)
		})
	}
}

func TestDoctorFailsOnAQuorumOfOneServer(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "--bind", "127.0.0.1", "127.0.0.2", "127.0.0.3")
	s := onURL(t, fmt.Sprintf("redlock://127.0.0.1:%d,127.0.0.2:%[1]d,127.0.0.3:%[1]d", server.Port()))
	s.expect(64, "same server", "run", "refused", "true")
	wantLine(t, s.expect(2, "", "doctor"), "failure .*same server")
}

type redisChange func(*testing.T, *redistest.Server)

func configure(name, value string) redisChange {
	return func(_ *testing.T, s *redistest.Server) { s.Do("CONFIG", "SET", name, value) }
}

func deny(rule string) redisChange {
	return func(_ *testing.T, s *redistest.Server) { s.Do("ACL", "SETUSER", "default", rule) }
}

var fillMemory = configure("maxmemory", "500kb")

func killRedis(_ *testing.T, s *redistest.Server) { s.Kill() }

// failSnapshot puts a directory in the place of the snapshot, which has the effect of a full disk.
func failSnapshot(t *testing.T, s *redistest.Server) {
	if err := os.Mkdir(filepath.Join(s.Dir, "dump.rdb"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Do("CONFIG", "SET", "save", "3600 1")
	s.Do("BGSAVE", "SCHEDULE")
	testkit.Eventually(t, "the snapshot fails", func() bool {
		return strings.Contains(s.Do("INFO", "persistence"), "rdb_last_bgsave_status:err")
	})
}

func dropSlot(t *testing.T, s *redistest.Server) {
	s.Do("CLUSTER", "DELSLOTS", "0")
	testkit.Eventually(t, "the cluster is down", func() bool {
		return strings.Contains(s.Do("CLUSTER", "INFO"), "cluster_state:fail")
	})
}

func redisWith(changes ...redisChange) setup {
	return func(t *testing.T) (string, func()) {
		s := redistest.Start(t, onDisk...)
		return s.URL, func() {
			for _, change := range changes {
				change(t, s)
			}
		}
	}
}

// clusterWith is a cluster of one node, with the default timeout.
func clusterWith(changes ...redisChange) setup {
	return func(t *testing.T) (string, func()) {
		c := redistest.NewCluster(t, 1, false, 15_000)
		c.Primaries[0].Do("CONFIG", "SET", "appendonly", "yes")
		return c.URL, func() {
			for _, change := range changes {
				change(t, c.Primaries[0])
			}
		}
	}
}

// clusterWithOpenSlot has a resharding that was interrupted after its first step.
func clusterWithOpenSlot(t *testing.T) (string, func()) {
	c := redistest.NewCluster(t, 2, false, 60_000)
	for _, s := range c.Primaries {
		s.Do("CONFIG", "SET", "appendonly", "yes")
	}
	return c.URL, func() { c.Primaries[1].Do("CLUSTER", "SETSLOT", "7", "IMPORTING", c.Primaries[0].ID()) }
}

// redlockWith applies each change to another of three members. Their addresses differ, so that doctor has no warning.
func redlockWith(changes ...redisChange) setup {
	return func(t *testing.T) (string, func()) {
		var members []*redistest.Server
		var addrs []string
		for _, host := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"} {
			s := redistest.Start(t, append([]string{"--bind", "127.0.0.1", host}, onDisk...)...)
			members = append(members, s)
			addrs = append(addrs, fmt.Sprintf("%s:%d", host, s.Port()))
		}
		return "redlock://" + strings.Join(addrs, ",") + "?max_ttl=" + quorumTTL, func() {
			for i, change := range changes {
				change(t, members[i])
			}
		}
	}
}

const (
	readOnlyRole = "ALTER ROLE app SET default_transaction_read_only = on"
	semiSync     = "SET GLOBAL rpl_semi_sync_master_enabled = 1, GLOBAL rpl_semi_sync_master_timeout = "
)

func execAll(t *testing.T, s *sqltest.Server, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := s.DB().Exec(statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

func durablePostgres(t *testing.T) *sqltest.Server {
	s := sqltest.StartPostgres(t, "-c", "fsync=on")
	execAll(t, s, "CREATE USER app PASSWORD 'hidden'", "GRANT ALL ON SCHEMA public TO app")
	return s
}

// postgresWithoutWALSenders ignores its synchronous_standby_names.
func postgresWithoutWALSenders(t *testing.T) *sqltest.Server {
	s := durablePostgres(t)
	execAll(t, s, "ALTER SYSTEM SET max_wal_senders = 0", "ALTER SYSTEM SET synchronous_standby_names = 'former'")
	s.Restart()
	return s
}

func durableMariaDB(t *testing.T) *sqltest.Server {
	s := sqltest.StartMariaDB(t, "--innodb-flush-log-at-trx-commit=1", "--log-bin=log", "--server-id=1", "--sync-binlog=1")
	execAll(t, s, "CREATE USER app IDENTIFIED BY 'hidden'", "GRANT ALL ON pawl.* TO app", "GRANT PROCESS ON *.* TO app")
	return s
}

// replicatedMariaDB has one semi-synchronous replica.
func replicatedMariaDB(t *testing.T) *sqltest.Server {
	s := durableMariaDB(t)
	execAll(t, s, "GRANT REPLICATION SLAVE ON *.* TO app", "RESET MASTER", semiSync+"1000")
	replica := sqltest.StartMariaDB(t, "--server-id=2", "--rpl-semi-sync-slave-enabled")
	source := fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %s, MASTER_USER = 'app', "+
		"MASTER_PASSWORD = 'hidden'", asApp(s).Port())
	execAll(t, replica, source, "START SLAVE")
	db := s.DB()
	testkit.Eventually(t, "the replica is connected", func() bool {
		var name, clients string
		err := db.QueryRow("SHOW STATUS LIKE 'Rpl_semi_sync_master_clients'").Scan(&name, &clients)
		return err == nil && clients == "1"
	})
	return s
}

// asApp returns the server's URL for the ordinary user app.
func asApp(s *sqltest.Server) *url.URL {
	u, _ := url.Parse(s.URL)
	u.User = url.UserPassword("app", "hidden")
	return u
}

func sqlWith(start func(*testing.T) *sqltest.Server, statements ...string) setup {
	return func(t *testing.T) (string, func()) {
		s := start(t)
		return asApp(s).String(), func() { execAll(t, s, statements...) }
	}
}

// shedLockWith is PostgreSQL with the table of ShedLock.
func shedLockWith(statement string) setup {
	return func(t *testing.T) (string, func()) {
		s := durablePostgres(t)
		execAll(t, s, `CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL,
			locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL)`, "GRANT ALL ON shedlock TO app")
		u := asApp(s)
		u.RawQuery += "&layout=shedlock"
		return u.String(), func() { execAll(t, s, statement) }
	}
}

// postgresAwaiting sets synchronous_standby_names while the standbys with the given names are connected.
func postgresAwaiting(setting string, standbys ...string) setup {
	return func(t *testing.T) (string, func()) {
		s := durablePostgres(t)
		found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/pg_receivewal")
		for _, name := range standbys {
			u, _ := url.Parse(s.URL)
			u.RawQuery = "application_name=" + name
			startReplica(t, s, "pg_stat_replication WHERE application_name = '"+name+"'", append(found, "pg_receivewal")[0],
				"--synchronous", "-D", t.TempDir(), "-d", u.String())
		}
		return asApp(s).String(), func() {
			// The checkpointer applies the setting, and has done so when it has finished a checkpoint.
			execAll(t, s, "ALTER SYSTEM SET synchronous_standby_names = '"+setting+"'", "SELECT pg_reload_conf()")
			testkit.Eventually(t, "the server has read the setting", func() bool {
				var now string
				err := s.DB().QueryRow("SHOW synchronous_standby_names").Scan(&now)
				return err == nil && now == setting
			})
			execAll(t, s, "CHECKPOINT")
		}
	}
}

// damagedFiles overwrites all files of a local backend. format makes its URL from a directory.
func damagedFiles(format string) setup {
	return func(t *testing.T) (string, func()) {
		dir := t.TempDir()
		return fmt.Sprintf(format, dir), func() {
			files, _ := os.ReadDir(dir)
			for _, f := range files {
				if f.Type().IsRegular() {
					os.WriteFile(filepath.Join(dir, f.Name()), []byte(strings.Repeat("damaged\n", 1000)), 0o600)
				}
			}
		}
	}
}

func fullEtcd(t *testing.T) (string, func()) {
	c := etcdtest.Start(t, etcdtest.Options{Args: []string{"--quota-backend-bytes=1000000"}})
	return c.URL, func() {
		client := c.Client()
		testkit.Eventually(t, "the cluster is full", func() bool {
			_, err := client.Put(t.Context(), "x", strings.Repeat("x", 100_000))
			return err != nil
		})
	}
}

func readOnlyZooKeeper(t *testing.T) (string, func()) {
	addr := zktest.Start(t, zktest.Config{}).Addr
	conn, _, err := zk.Connect([]string{addr}, time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	if _, err := conn.Create("/locks", nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	return "zk://" + addr + "/locks", func() {
		if _, err := conn.SetACL("/locks", zk.WorldACL(zk.PermRead), -1); err != nil {
			t.Fatal(err)
		}
	}
}

// This server is a model of Neon, whose storage confirms commits as a standby that pg_stat_replication does not list.
func TestDoctorPassesTheUnlistedStandbyOfNeon(t *testing.T) {
	t.Parallel()
	postgresAwaiting("walproposer").changed(t).expect(0, "", "doctor")
}

func TestDoctorWarnsOfAWritableReplicaInEveryLayout(t *testing.T) {
	t.Parallel()
	source, err := testkit.FreeAddr() // A replica whose source is down is still a replica.
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := strings.Cut(source, ":")
	replica := durableMariaDB(t)
	execAll(t, replica, `CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp(3) NOT NULL,
		locked_at timestamp(3) NOT NULL, locked_by varchar(255) NOT NULL)`)

	for _, layout := range []string{"", "?layout=shedlock"} {
		s := onURL(t, replica.URL+layout)
		execAll(t, replica, "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_USER = 'app', MASTER_PORT = "+port, "START REPLICA")
		wantLock(s)
		wantLine(t, s.expect(1, "", "doctor", "--strict"), "warning +replication: .*"+source)

		execAll(t, replica, "STOP REPLICA", "RESET REPLICA ALL")
		s.expect(0, "", "doctor", "--strict")
	}
}
