package server_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/roletest"
)

// replicaPair is a PostgreSQL primary with a streaming replica.
type replicaPair struct {
	primary, replica product
	link             *testkit.Proxy // carries the replication
}

// The second test ends the primary.
func TestPostgresReplication(t *testing.T) {
	t.Parallel()
	pair := startReplicaPair(t)
	t.Run("CommitWithoutTheSynchronousStandbyIsUnknown", func(t *testing.T) {
		testCommitWithoutTheSynchronousStandbyIsUnknown(t, pair)
	})
	t.Run("FencedMoneyAfterAnAsynchronousFailover", func(t *testing.T) {
		testFencedMoneyAfterAnAsynchronousFailover(t, pair)
	})
}

// startReplicaPair starts the replica on a cold copy of the primary's data. Only sessions that set synchronous_commit to
// on wait for it.
func startReplicaPair(t *testing.T) replicaPair {
	primary := postgres(t, "-c", "synchronous_standby_names=*", "-c", "synchronous_commit=local")
	replica := postgres(t)
	link := testkit.StartProxy(t, primary.Addr)
	primary.open(t).Close()
	primary.Kill()
	replica.Kill()
	data := filepath.Join(replica.Dir, "data")
	check(t, os.RemoveAll(data))
	if out, err := exec.Command("cp", "-a", filepath.Join(primary.Dir, "data"), data).CombinedOutput(); err != nil {
		t.Fatalf("copying the primary's data: %v: %s", err, out)
	}
	follow := fmt.Sprintf("primary_conninfo = '%s'\n", strings.Replace(primary.URL, primary.Addr, link.Addr, 1))
	check(t, os.Remove(filepath.Join(data, "postmaster.pid")))
	check(t, os.WriteFile(filepath.Join(data, "standby.signal"), nil, 0o644))
	check(t, os.WriteFile(filepath.Join(data, "postgresql.auto.conf"), []byte(follow), 0o644))
	primary.Restart()
	replica.Restart()
	eventually(t, "the replica follows", func() bool {
		return primary.count(t, "SELECT COUNT(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1
	})
	return replicaPair{primary, replica, link}
}

// The synchronous standby stops responding, so each write is committed on the primary and then waits. However that wait
// ends, the request is reported neither as applied, which a failover would undo, nor as not applied.
func testCommitWithoutTheSynchronousStandbyIsUnknown(t *testing.T, pair replicaPair) {
	local, admin := pair.primary.open(t), pair.primary.DB()
	var cases, preparing sync.WaitGroup
	stopped := make(chan struct{})
	for _, request := range []string{"acquire", "renew", "release"} {
		for _, end := range []string{"caller leaves", "statement times out", "driver cancels", "server ends the session"} {
			name := request + "/" + end
			preparing.Add(1)
			prepared := sync.OnceFunc(preparing.Done)
			cases.Go(func() {
				defer prepared()
				t.Run(name, func(t *testing.T) {
					route := testkit.StartProxy(t, pair.primary.Addr)
					config, err := pgx.ParseConfig(strings.Replace(pair.primary.DSN, pair.primary.Addr, route.Addr, 1))
					check(t, err)
					config.RuntimeParams["synchronous_commit"] = "on"
					config.RuntimeParams["application_name"] = name
					if end == "driver cancels" {
						roletest.CancelOnTimeout(config)
					}
					db := stdlib.OpenDB(*config)
					defer db.Close()
					d := sqllock.New(db, sqllock.PostgreSQL, nil)
					defer d.Close()

					ctx, leave := context.WithCancel(t.Context())
					defer leave()
					call, committed := prepareRequest(t, request, name, d, local)
					prepared()
					<-stopped
					done := make(chan error, 1)
					go func() { done <- call(ctx) }()
					const waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = $1"
					terminate := func() {
						_, err := admin.Exec("SELECT pg_terminate_backend(pid) "+waiting, name)
						check(t, err)
					}
					eventually(t, "the write waits for the standby", func() bool {
						var n int
						check(t, admin.QueryRow("SELECT COUNT(*) "+waiting, name).Scan(&n))
						return n > 0 || len(done) > 0
					})
					switch end {
					case "caller leaves":
						leave()
					case "server ends the session":
						route.Refuse(true) // So a retry is certainly not applied.
						terminate()
					}
					err = <-done
					eventually(t, fmt.Sprint("the request was committed on the primary; it returned ", err), func() bool {
						terminate() // That makes the commit visible.
						return committed()
					})
					if err == nil || driver.Certain(err) || errors.Is(err, driver.ErrNotHeld) {
						t.Errorf("VIOLATION: got %v for a commit that no standby has, want an unknown outcome", err)
					}
				})
			})
		}
	}
	defer pair.replica.Cont()
	defer cases.Wait()
	defer close(stopped)
	preparing.Wait()
	pair.replica.Stop()
}

// prepareRequest returns a function that sends a request through d, and one that reports whether local sees its effect.
func prepareRequest(t *testing.T, request, name string, d, local *sqllock.Driver) (call func(context.Context) error,
	committed func() bool) {
	holds := func() []driver.HeldBy {
		r, err := local.Inspect(within(t, soon), name)
		check(t, err)
		return r.Holds
	}
	const ttl = time.Hour // The release of a short hold does not wait for the standby.
	if request == "acquire" {
		c, err := enter(t.Context(), d, name, ttl, false)
		check(t, err)
		return func(ctx context.Context) error {
			_, err := c.place.Try(ctx, 1)
			return err
		}, func() bool { return len(holds()) == 1 }
	}
	// The hold is d's own, so that its release notifies nobody. PostgreSQL commits notifications one at a time, and the
	// cases would wait for each other.
	h := mustAcquire(t, d, name, ttl).Hold
	if request == "renew" {
		h.TTL = 3 * ttl
		return func(ctx context.Context) error { return d.Renew(ctx, []driver.Hold{h})[0] },
			func() bool { return holds()[0].Remaining > 2*ttl }
	}
	return func(ctx context.Context) error { return d.Release(ctx, h, driver.End{}) },
		func() bool { return len(holds()) == 0 }
}

// account is a balance that is guarded by fencing tokens. Its lock has its name.
type account struct {
	db   *sql.DB
	name string
}

var marks = fence.Table{Dialect: fence.PostgreSQL}

func openAccounts(t *testing.T, s product, names ...string) {
	schema, err := marks.CreateTable()
	check(t, err)
	s.exec(t, schema)
	s.exec(t, "CREATE TABLE accounts (name TEXT PRIMARY KEY, balance INT NOT NULL)")
	for _, name := range names {
		s.exec(t, "INSERT INTO accounts VALUES ($1, 100)", name)
	}
}

// withdraw reads the balance and writes the new one, in a fenced transaction.
func (a account) withdraw(ctx context.Context, l *pawl.Lease, amount int) error {
	tx, err := a.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := marks.Claim(ctx, tx, a.name, l); err != nil {
		return err
	}
	var balance int
	if err := tx.QueryRow("SELECT balance FROM accounts WHERE name = $1", a.name).Scan(&balance); err != nil {
		return err
	}
	if _, err := tx.Exec("UPDATE accounts SET balance = $1 WHERE name = $2", balance-amount, a.name); err != nil {
		return err
	}
	return tx.Commit()
}

func (a account) balance(t *testing.T) (n int) {
	check(t, a.db.QueryRow("SELECT balance FROM accounts WHERE name = $1", a.name).Scan(&n))
	return n
}

// The replica is promoted without the last commits. It has not seen the holds, so each lock gets a second holder. Three
// accounts of 100 show what that does to fenced money.
func testFencedMoneyAfterAnAsynchronousFailover(t *testing.T, pair replicaPair) {
	ctx := t.Context()
	bank := postgres(t)
	openAccounts(t, bank, "elsewhere", "ahead")
	openAccounts(t, pair.primary, "together")
	var end string
	check(t, pair.primary.DB().QueryRow("SELECT pg_current_wal_flush_lsn()::text").Scan(&end))
	eventually(t, "the replica has the account", func() bool {
		return pair.replica.count(t, "SELECT (pg_last_wal_replay_lsn() >= '"+end+"')::int") == 1
	})
	pair.link.Refuse(true)
	pair.link.Cut()

	old := pair.primary.open(t)
	mustRelease(t, old, mustAcquire(t, old, "ahead", time.Minute))
	// As if the primary's clock were an hour ahead of the replica's.
	pair.primary.exec(t, "UPDATE pawl_lock SET last = last + 3600000000 WHERE name = 'ahead'")
	lockAll := func(d *sqllock.Driver) map[string]*pawl.Lease {
		locks := pawl.New(d).With(pawl.Options{TTL: time.Hour})
		leases := make(map[string]*pawl.Lease)
		t.Cleanup(func() {
			d.Close() // First, or each Unlock would wait for a server that has ended.
			for _, l := range leases {
				l.Unlock()
			}
			locks.Close()
		})
		for _, name := range []string{"together", "elsewhere", "ahead"} {
			l, err := locks.Mutex(name).Lock(within(t, soon))
			check(t, err)
			leases[name] = l
		}
		return leases
	}
	first := lockAll(old)
	together, elsewhere, ahead := account{pair.primary.DB(), "together"}, account{bank.DB(), "elsewhere"}, account{bank.DB(), "ahead"}
	for _, a := range []account{together, elsewhere, ahead} {
		check(t, a.withdraw(ctx, first[a.name], 30))
	}

	pair.primary.Kill()
	pair.replica.exec(t, "SELECT pg_promote()")
	together.db = pair.replica.DB()
	second := lockAll(pair.replica.open(t))
	for name, l := range first {
		if l.Err() != nil {
			t.Fatalf("the first holder of %q has noticed the failover, so the test shows nothing: %v", name, l.Err())
		}
	}
	rejected := func(t *testing.T, a account, l *pawl.Lease) {
		t.Helper()
		if err := a.withdraw(ctx, l, 1); !errors.Is(err, fence.ErrStale) {
			t.Errorf("%sthe holder with the lower token got %v, want ErrStale", testkit.ViolationIf(err == nil), err)
		}
	}

	t.Run("money in the same database loses its last commits", func(t *testing.T) {
		check(t, together.withdraw(ctx, second["together"], 50))
		rejected(t, together, first["together"])
		if n := together.balance(t); n != 50 {
			t.Errorf("the balance is %d, want 50: the withdrawal of 30 was acknowledged, but never replicated", n)
		}
	})
	t.Run("money in another database is safe", func(t *testing.T) {
		check(t, elsewhere.withdraw(ctx, second["elsewhere"], 50))
		rejected(t, elsewhere, first["elsewhere"])
		if n := elsewhere.balance(t); n != 20 {
			t.Errorf("VIOLATION: the balance is %d after withdrawals of 30 and 50", n)
		}
	})
	t.Run("it rejects the new holder if the lost tokens were ahead of the clock", func(t *testing.T) {
		rejected(t, ahead, second["ahead"])
		if n := ahead.balance(t); n != 70 {
			t.Errorf("VIOLATION: the balance is %d after a withdrawal of 30", n)
		}
	})
}
