package fence_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file tests Do on two members of Galera, or with MySQL on two primaries of Group Replication.

// startGalera starts two members. Both begin with the same data, so the second is given the position of the first, and no copy.
func startGalera(t *testing.T) (members [2]*sqltest.Server) {
	addrs, err := testkit.FreeAddrs(4)
	must(t, err)
	for i, peer := range []string{"", addrs[0]} {
		home := t.TempDir()
		if i > 0 {
			var cluster, position string
			first := members[0].DB()
			must(t, first.QueryRow("SHOW GLOBAL STATUS LIKE 'wsrep_cluster_state_uuid'").Scan(new(string), &cluster))
			must(t, first.QueryRow("SHOW GLOBAL STATUS LIKE 'wsrep_last_committed'").Scan(new(string), &position))
			state := "version: 2.1\nuuid: " + cluster + "\nseqno: " + position + "\nsafe_to_bootstrap: 0\n"
			must(t, os.WriteFile(filepath.Join(home, "grastate.dat"), []byte(state), 0o600))
		}

		members[i] = sqltest.StartMariaDB(t, "--wsrep-on=ON", "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
			"--binlog-format=ROW", "--innodb-autoinc-lock-mode=2", "--wsrep-sst-method=skip", "--wsrep-data-home-dir="+home,
			"--wsrep-cluster-address=gcomm://"+peer,
			"--wsrep-node-address="+addrs[i], "--wsrep-provider-options=gcache.size=4M;gmcast.listen_addr=tcp://"+addrs[i]+
				";ist.recv_addr="+addrs[2+i])
		db := members[i].DB()
		testkit.Eventually(t, "the member is ready", func() bool {
			var state string
			db.QueryRow("SHOW GLOBAL STATUS LIKE 'wsrep_local_state_comment'").Scan(new(string), &state)
			return state == "Synced"
		})
	}
	return members
}

func startGroup(t *testing.T) (members [2]*sqltest.Server) {
	addrs, err := testkit.FreeAddrs(2)
	must(t, err)
	for i := range members {
		host, _, _ := net.SplitHostPort(addrs[i])
		members[i] = sqltest.StartMySQL(t, "--log-bin=binlog", fmt.Sprint("--server-id=", i+1), "--gtid-mode=ON",
			"--enforce-gtid-consistency=ON", "--performance-schema=ON", "--report-host="+host, "--plugin-load-add=group_replication.so",
			"--group-replication-start-on-boot=OFF", "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
			"--group-replication-single-primary-mode=OFF", "--group-replication-recovery-get-public-key=ON",
			"--group-replication-local-address="+addrs[i], "--group-replication-group-seeds="+addrs[0],
			"--group-replication-ip-allowlist="+host)

		db := members[i].DB()
		for _, statement := range []string{"RESET BINARY LOGS AND GTIDS", fmt.Sprint("SET GLOBAL group_replication_bootstrap_group = ", i == 0),
			"START GROUP_REPLICATION USER = 'pawl', PASSWORD = 'sesame-open'"} {
			_, err := db.Exec(statement)
			must(t, err)
		}
		testkit.Eventually(t, "the member is online", func() bool {
			var online int
			db.QueryRow("SELECT COUNT(*) FROM performance_schema.replication_group_members WHERE member_state = 'ONLINE'").Scan(&online)
			return online == i+1
		})
	}
	return members
}

func TestMariaDBMemberChecksTheClaimOfAFailedFunction(t *testing.T) {
	t.Parallel()
	start, statements := startGalera, claimFirst
	if sqltest.UsesMySQL() {
		start, statements = startGroup, savepointFirst
	}
	members := start(t)
	first := prepare(t, &database{DB: members[0].DB(), Table: fence.Table{Dialect: fence.MySQL}})
	second := &database{DB: members[1].DB(), Table: first.Table}
	first.exec(t, "INSERT INTO stock VALUES ('new', 0), ('known', 0), ('empty', 0)")
	testkit.Eventually(t, "the second member has the rows", func() bool {
		n, err := second.left(t.Context(), second.DB, "empty")
		return err == nil && n == 0
	})
	insufficient := errors.New("insufficient funds")
	locks := newLocks(t)

	// For the second member, a deposit that it applies after the function's read is the same as one that it lags behind.
	claimAndDeposit := func(account string, token int64, amount int) {
		must(t, first.claimed(t.Context(), sql.LevelDefault, account, hold("earlier", token), false, func(tx *sql.Tx) error {
			_, err := tx.Exec("UPDATE stock SET n = n + ? WHERE item = ?", amount, account)
			return err
		}))
	}
	claimAndDeposit("known", 1, 0)
	for _, account := range []string{"new", "known"} {
		runs := 0
		err := fence.Do(t.Context(), second.DB, locks.Mutex(account), func(ctx context.Context, tx *sql.Tx) error {
			balance, err := second.left(ctx, tx, account)
			if err != nil || balance >= 100 {
				return err
			}
			runs++
			if runs == 1 {
				claimAndDeposit(account, 2, 100)
			}
			return insufficient
		})
		if err != nil {
			t.Errorf("%sthe withdrawal from the %s account: %v", testkit.ViolationIf(errors.Is(err, insufficient)), account, err)
		}
	}

	// A failure that is right is returned as it is, without its work, and at the pool's own isolation level.
	db, err := sql.Open("mysql", members[1].DSN)
	must(t, err)
	defer db.Close()
	db.SetMaxOpenConns(1)
	_, err = db.Exec("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
	must(t, err)
	err = fence.Do(t.Context(), db, locks.Mutex("empty"), func(ctx context.Context, tx *sql.Tx) error {
		var level string
		_, err := tx.ExecContext(ctx, "UPDATE stock SET n = -100 WHERE item = 'empty'")
		must(t, errors.Join(err, tx.QueryRow("SELECT trx_isolation_level FROM information_schema.innodb_trx "+
			"WHERE trx_mysql_thread_id = CONNECTION_ID()").Scan(&level)))
		if !strings.Contains(level, "READ COMMITTED") {
			t.Errorf("the isolation level is %s", level)
		}
		return insufficient
	})
	if n := second.stock(t, "empty"); err != insufficient || n != 0 {
		t.Errorf("%sgot %v and a balance of %d", testkit.ViolationIf(n != 0), err, n)
	}
	wantStatements(t, sqltx.Std(second.DB), statements)

	// The same holds for the last of several names, and the failure is not recorded.
	first.exec(t, "INSERT INTO stock VALUES ('payer', 0)")
	testkit.Eventually(t, "the second member has the payer", func() bool { return second.stock(t, "payer") == 0 })
	deposit := sync.OnceFunc(func() { claimAndDeposit("payer", 1, 50) })
	transfer := func(amount int) (int, error) {
		both := pawl.All(locks.Mutex("payee"), locks.Mutex("payer"))
		return record.OnceFenced(t.Context(), second.DB, both, "transfer", time.Hour, func(ctx context.Context, tx *sql.Tx) (int, error) {
			balance, err := second.left(ctx, tx, "payer")
			if err != nil || balance >= amount {
				return balance, err
			}
			deposit()
			return 0, fmt.Errorf("%w: %d", insufficient, balance)
		})
	}
	if _, err := transfer(100); fmt.Sprint(err) != "insufficient funds: 50" {
		t.Errorf("%sthe transfer of 100: %v", testkit.ViolationIf(err == nil || errors.Is(err, insufficient)), err)
	}
	if balance, err := transfer(50); err != nil || balance != 50 {
		t.Errorf("%sthe transfer of 50: got %d and %v", testkit.ViolationIf(err == nil), balance, err)
	}
}

// Do examines a pool once, on any of its sessions. That one may have turned replication off for itself.
func TestMariaDBMemberIsRecognizedInASessionWithoutReplication(t *testing.T) {
	t.Parallel()
	if sqltest.UsesMySQL() { // MySQL has no Galera.
		return
	}
	member := startGalera(t)[0]
	prepare(t, &database{DB: member.DB(), Table: fence.Table{Dialect: fence.MySQL}})
	db, lock := member.DB(), newLocks(t).Mutex("account")
	db.SetMaxOpenConns(1)
	_, err := db.Exec("SET SESSION wsrep_on = OFF")
	must(t, err)

	insufficient := errors.New("insufficient funds")
	if err := fence.Do(t.Context(), db, lock, func(context.Context, *sql.Tx) error { return insufficient }); err != insufficient {
		t.Fatalf("got %v, want the function's error", err)
	}
	var claims int
	must(t, db.QueryRow("SELECT COUNT(*) FROM pawl_fence").Scan(&claims))
	if claims != 1 {
		t.Errorf("%d claims are committed, want that of the failed function", claims)
	}
}

func TestMariaDBMemberLosesTheConnectionAfterAFailedFunction(t *testing.T) {
	t.Parallel()
	start := startGalera
	if sqltest.UsesMySQL() {
		start = startGroup
	}
	member := start(t)[0]
	d := prepare(t, &database{DB: member.DB(), Table: fence.Table{Dialect: fence.MySQL}})
	insufficient := errors.New("insufficient funds")
	locks := newLocks(t)

	for _, fault := range []struct {
		name, statement string
		at              testkit.CutPoint
	}{
		{"before the work is undone", "ROLLBACK TO SAVEPOINT pawl_work", testkit.BeforeRequest},
		{"before the commit", "COMMIT", testkit.BeforeRequest},
		{"after the commit", "COMMIT", testkit.BeforeResponse},
	} {
		t.Run(fault.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
			defer cancel()
			account := fault.name
			d.exec(t, "INSERT INTO stock VALUES (?, 0)", account)

			proxy := testkit.StartProxy(t, member.Addr)
			proxy.Watch(nil, func(_ *testkit.Link, direction testkit.Direction, data []byte) testkit.Action {
				if direction == testkit.Up && bytes.HasSuffix(data, []byte(fault.statement)) {
					proxy.CutAt(fault.at)
				}
				return testkit.Pass
			})
			db, err := sql.Open("mysql", strings.Replace(member.DSN, member.Addr, proxy.Addr, 1))
			must(t, err)
			defer db.Close()

			runs := 0
			err = fence.Do(ctx, db, locks.Mutex(account), func(ctx context.Context, tx *sql.Tx) error {
				runs++
				_, err := tx.ExecContext(ctx, "UPDATE stock SET n = -100 WHERE item = ?", account)
				must(t, err)
				return insufficient
			})
			if !errors.Is(err, insufficient) || errors.Is(err, pawl.ErrUnknown) || runs != 1 {
				t.Errorf("got %v after %d runs, want the function's error and a known outcome after one", err, runs)
			}
			if !strings.Contains(fmt.Sprint(err), "its claim was not confirmed") {
				t.Errorf("the error %q does not say that the claim was not confirmed", err)
			}

			// The next claim waits until the server has ended the transaction of the lost connection.
			must(t, fence.Do(ctx, d.DB, locks.Mutex(account), func(ctx context.Context, tx *sql.Tx) error {
				balance, err := d.left(ctx, tx, account)
				if err == nil && balance != 0 {
					t.Errorf("VIOLATION: the failed function has left a balance of %d", balance)
				}
				return err
			}))
		})
	}
}
