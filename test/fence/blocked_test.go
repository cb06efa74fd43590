package fence_test

// This file tests the calls that wait for a row which a paused holder keeps locked.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// replica is one process of an application.
type replica struct {
	*database
	pool  sqltx.DB[*sql.Tx]
	locks *pawl.Client
}

const replicaPool = 10

func (d *database) newReplica(t *testing.T, parameters string) replica {
	db, err := sql.Open(d.server.Driver, d.server.DSN+parameters)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(replicaPool)
	r := replica{&database{DB: db, Table: d.Table}, sqltx.Std(db), newLocks(t)}
	must(t, r.onceFenced(t.Context(), uniqueName(), noWork)) // The first call examines the server and both tables.
	return r
}

var names atomic.Int64

func uniqueName() string { return fmt.Sprint("name ", names.Add(1)) }

type work = func(context.Context, *sql.Tx) error

func noWork(context.Context, *sql.Tx) error { return nil }

func (r replica) do(ctx context.Context, name string, f work) error {
	return fence.DoIn(ctx, r.pool, fence.Table{}, r.locks.Mutex(name), f)
}

// doAll claims a free name first.
func (r replica) doAll(ctx context.Context, name string, f work) error {
	return fence.DoIn(ctx, r.pool, fence.Table{}, pawl.All(r.locks.Mutex("a "+uniqueName()), r.locks.Mutex(name)), f)
}

// onceFenced has a lock that nobody has claimed, so it waits for the record.
func (r replica) onceFenced(ctx context.Context, key string, f work) error {
	_, err := record.OnceFencedIn(ctx, r.pool, record.Table{Dialect: r.Dialect}, fence.Table{}, r.locks.Mutex(uniqueName()), key,
		time.Millisecond, func(ctx context.Context, tx *sql.Tx) (bool, error) { return true, f(ctx, tx) })
	return err
}

func (r replica) claim(ctx context.Context, name string, f work) error {
	return sqltx.Run(ctx, r.pool, sql.LevelDefault, func(user *sql.Tx, tx sqltx.Tx) error {
		if err := r.ClaimIn(ctx, tx, name, hold("next", 2), false); err != nil {
			return err
		}
		return f(ctx, user)
	})
}

// once has a window of 1 ms, so that a key can be used again.
func (r replica) once(ctx context.Context, key string, f work) error {
	_, err := record.OnceIn(ctx, nil, r.pool, record.Table{Dialect: r.Dialect}, key, time.Millisecond,
		func(ctx context.Context, tx *sql.Tx) (bool, error) { return true, f(ctx, tx) })
	return err
}

// claimInOnce sells an item for a new request.
func (r replica) claimInOnce(ctx context.Context, name string, f work) error {
	return r.once(ctx, uniqueName(), func(ctx context.Context, tx *sql.Tx) error {
		if err := r.Claim(ctx, tx, name, hold("next", 2)); err != nil {
			return err
		}
		return f(ctx, tx)
	})
}

type rowCall struct {
	name       string
	call       func(r replica, ctx context.Context, name string, f work) error
	atOnce     int    // how many calls of a replica can wait for one row
	statements string // of a healthy call on MySQL, by their first words
}

var rowCalls = []rowCall{
	{"Do", replica.do, 1, "BEGIN INSERT SAVEPOINT RELEASE"},
	{"Do with All", replica.doAll, 1, "BEGIN INSERT INSERT SAVEPOINT RELEASE"},
	{"OnceFenced", replica.onceFenced, replicaPool, "read read BEGIN INSERT SAVEPOINT RELEASE INSERT"},
	{"Claim", replica.claim, replicaPool, "BEGIN INSERT SELECT UPDATE"},
	{"OnceInTx", replica.once, replicaPool, "read BEGIN SAVEPOINT RELEASE INSERT"},
	{"Claim in OnceInTx", replica.claimInOnce, replicaPool, "read BEGIN SAVEPOINT RELEASE INSERT"},
}

// pauseHolder returns an open transaction that has claimed a name, and has recorded it as a key.
func (d *database) pauseHolder(t *testing.T, name string) *sql.Tx {
	tx := d.begin(t, sql.LevelDefault)
	must(t, d.ClaimShared(t.Context(), tx, name, hold("paused", 1)))
	_, err := tx.Exec(d.q("INSERT INTO pawl_once VALUES (?, ?, ?, '', 0, 'true')"), []byte(name), time.Now().UnixMilli(), name)
	must(t, err)
	return tx
}

// waiting returns the number of sessions that wait for a row.
func (d *database) waiting(t *testing.T) (n int) {
	if d.Dialect == fence.PostgreSQL {
		must(t, d.QueryRow("SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'").Scan(&n))
	} else {
		must(t, d.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").Scan(new(string), &n))
	}
	return n
}

// resume ends the transaction of a paused holder, and waits for the statements behind it.
func (d *database) resume(t *testing.T, end func() error) {
	must(t, end())
	testkit.Eventually(t, "no statement waits", func() bool { return d.waiting(t) == 0 })
}

// leave cancels a call once its statement waits in the server.
func (d *database) leave(t *testing.T, call func(context.Context) error) {
	t.Helper()
	before := d.waiting(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- call(ctx) }()
	testkit.Eventually(t, "the call waits", func() bool { return d.waiting(t) > before })
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Fatalf("%sa call behind the paused holder: %v", testkit.ViolationIf(err == nil), err)
	}
}

// wantFewSessions sends 50 calls a second to two replicas. Each caller leaves after 500 ms, without having had a deadline.
// A replica may leave the sessions that have waited at once, and two more.
func (d *database) wantFewSessions(t *testing.T, atOnce int, call func(context.Context, replica)) {
	const calls, pools = 200, 2 * replicaPool
	replicas := []replica{d.newReplica(t, ""), d.newReplica(t, "")}
	var callers sync.WaitGroup
	peak := 0
	for i := range calls {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(500*time.Millisecond, cancel)
		callers.Go(func() { call(ctx, replicas[i%2]) })
		time.Sleep(20 * time.Millisecond)
		if i%10 == 0 {
			peak = max(peak, d.waiting(t))
		}
	}
	callers.Wait()

	t.Logf("up to %d sessions have waited", peak)
	if peak > 4*pools {
		t.Errorf("that is too many for pools of %d connections in all", pools)
	}
	d.wantLeft(t, len(replicas)*(atOnce+2))
}

// wantLeft checks how many sessions go on waiting, long before innodb_lock_wait_timeout ends them.
func (d *database) wantLeft(t *testing.T, most int) {
	left := d.waiting(t)
	for end := time.Now().Add(10 * time.Second); left > most && time.Now().Before(end); left = d.waiting(t) {
		time.Sleep(100 * time.Millisecond)
	}
	if left > most {
		t.Errorf("%d sessions are left, want at most %d", left, most)
	}
}

func TestCallersBehindAPausedHolderLeaveFewSessions(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) *database{"MariaDB": openMariaDB, "PostgreSQL": openPostgres} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			createAll(t, d.DB, d.Dialect)
			for _, c := range rowCalls {
				t.Run(c.name, func(t *testing.T) {
					name := uniqueName()
					defer d.resume(t, d.pauseHolder(t, name).Rollback)
					d.wantFewSessions(t, c.atOnce, func(ctx context.Context, r replica) {
						if c.call(r, ctx, name, noWork) == nil {
							t.Error("VIOLATION: a call has passed the paused holder")
						}
					})
				})
			}
		})
	}
}

// Any number of calls can have read the record, and be waiting for a connection, when the first callers leave.
func TestMariaDBOnceInTxThatWasQueuedInThePoolLeavesNoSession(t *testing.T) {
	t.Parallel()
	d := openMariaDB(t)
	createAll(t, d.DB, d.Dialect)
	r, key := d.newReplica(t, ""), uniqueName()
	defer d.resume(t, d.pauseHolder(t, key).Rollback)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	queued := r
	queued.pool = beforeBegin{r.pool, func() {
		for range 2 {
			d.leave(t, func(ctx context.Context) error { return r.once(ctx, key, noWork) })
		}
		time.AfterFunc(500*time.Millisecond, cancel)
	}}
	if err := queued.once(ctx, key, noWork); !errors.Is(err, context.Canceled) {
		t.Errorf("%sa call behind the paused holder: %v", testkit.ViolationIf(err == nil), err)
	}
	d.wantLeft(t, 2)
}

// One call in 16 sweeps, and the paused holder has locked the only expired record.
func TestMariaDBSweepsBehindAPausedHolderLeaveFewSessions(t *testing.T) {
	t.Parallel()
	d := openMariaDB(t)
	createAll(t, d.DB, d.Dialect)
	d.exec(t, "INSERT INTO pawl_once VALUES ('expired', 1, 'old', '', 0, 'true')")
	paused := d.begin(t, sql.LevelDefault)
	_, err := paused.Exec("UPDATE pawl_once SET ends = 2 WHERE name = 'expired'")
	must(t, err)

	r := d.newReplica(t, "")
	for sweeps := 0; sweeps < 10; {
		ctx, cancel := context.WithCancel(t.Context())
		r.pool = afterCommit{sqltx.Std(r.DB), func() { time.AfterFunc(200*time.Millisecond, cancel) }}
		must(t, r.once(ctx, uniqueName(), noWork))
		if ctx.Err() != nil {
			sweeps++
		}
		cancel()
	}
	d.wantLeft(t, 2)

	d.resume(t, paused.Commit)
	testkit.Eventually(t, "a call sweeps", func() bool {
		must(t, r.once(t.Context(), uniqueName(), noWork))
		return errors.Is(d.QueryRow("SELECT 1 FROM pawl_once WHERE name = 'expired'").Scan(new(int)), sql.ErrNoRows)
	})
}

// A caller without a deadline follows two that have left, and waits for longer than several of its statements may.
func TestMariaDBPatientCallerOutlastsASlowHolder(t *testing.T) {
	t.Parallel()
	args := []string{"--innodb-rollback-on-timeout"}
	if !sqltest.UsesMySQL() { // A query cache must not take the snapshot before the wait.
		args = append(args, "--query-cache-type=1", "--query-cache-size=16M")
	}
	s := sqltest.StartMariaDB(t, args...)
	d := prepare(t, &database{DB: s.DB(), Table: fence.Table{Dialect: fence.MySQL}, server: s})
	createAll(t, d.DB, d.Dialect)
	d.exec(t, "CREATE TABLE earlier (n INT)")

	sell := func(item string) work {
		return func(ctx context.Context, tx *sql.Tx) error {
			n, err := d.left(ctx, tx, item)
			if err == nil {
				_, err = tx.ExecContext(ctx, "UPDATE stock SET n = ? WHERE item = ?", n-1, item)
			}
			return err
		}
	}
	// behindSlowHolder returns the result of a call that has waited until the holder has sold one of ten.
	behindSlowHolder := func(t *testing.T, r replica, c rowCall, name string, patient func() error) error {
		d.exec(t, "INSERT INTO stock VALUES (?, 10)", name)
		slow := d.pauseHolder(t, name)
		for range 2 {
			d.leave(t, func(ctx context.Context) error { return c.call(r, ctx, name, noWork) })
		}
		wait := blocked(t, patient)
		time.Sleep(1500 * time.Millisecond)
		must(t, sell(name)(t.Context(), slow))
		d.resume(t, slow.Commit)
		return wait()
	}

	for _, c := range rowCalls {
		t.Run(c.name, func(t *testing.T) {
			r, name := d.newReplica(t, ""), uniqueName()
			must(t, behindSlowHolder(t, r, c, name, func() error { return c.call(r, t.Context(), name, sell(name)) }))
			if n := d.stock(t, name); n != 8 {
				t.Errorf("VIOLATION: %d are left of 10 after two were sold", n)
			}
		})
	}

	claim := rowCall{call: replica.claim}
	t.Run("the transaction survives", func(t *testing.T) {
		r, name := d.newReplica(t, ""), uniqueName()
		tx := r.begin(t, sql.LevelDefault)
		_, err := tx.Exec("INSERT INTO earlier VALUES (1)")
		must(t, err)
		must(t, behindSlowHolder(t, r, claim, name, func() error { return r.Claim(t.Context(), tx, name, hold("next", 2)) }))
		if err := tx.QueryRow("SELECT n FROM earlier").Scan(new(int)); err != nil {
			t.Errorf("VIOLATION: the write before the claim: %v", err)
		}
	})

	t.Run("read first", func(t *testing.T) {
		r, name := d.newReplica(t, ""), uniqueName()
		tx := r.begin(t, sql.LevelDefault)
		_, err := r.left(t.Context(), tx, name)
		must(t, err)
		err = behindSlowHolder(t, r, claim, name, func() error { return r.Claim(t.Context(), tx, name, hold("next", 2)) })
		if !errors.Is(err, fence.ErrReadFirst) {
			t.Errorf("%sgot %v, want ErrReadFirst", testkit.ViolationIf(err == nil), err)
		}
	})

	t.Run("innodb_lock_wait_timeout applies", func(t *testing.T) {
		r, name := d.newReplica(t, ""), uniqueName()
		defer d.resume(t, d.pauseHolder(t, name).Rollback)
		for range 2 {
			d.leave(t, func(ctx context.Context) error { return r.claim(ctx, name, noWork) })
		}
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		defer cancel()
		if err := d.newReplica(t, "?innodb_lock_wait_timeout=1").claim(ctx, name, noWork); !sqltx.Conflict(err) {
			t.Errorf("%sgot %v, want the server's timeout", testkit.ViolationIf(err == nil), err)
		}
	})
}

func TestMariaDBHealthyCallsSendNoFurtherStatement(t *testing.T) {
	t.Parallel()
	d := openMariaDB(t)
	createAll(t, d.DB, d.Dialect)
	for _, c := range rowCalls {
		t.Run(c.name, func(t *testing.T) {
			r := d.newReplica(t, "")
			wantUsual := func(when, name string) {
				t.Helper()
				d.exec(t, "DELETE FROM pawl_once")
				pool, recorded := &wholeRecording{recordingPool{DB: r.pool}}, r
				recorded.pool = pool
				must(t, c.call(recorded, t.Context(), name, noWork))
				if got := strings.Join(pool.words, " "); got != c.statements {
					t.Errorf("%s: got %q, want %q", when, got, c.statements)
				}
			}
			pauseWhileCallersLeave := func(name string, callers int) *sql.Tx {
				paused := d.pauseHolder(t, name)
				for range callers {
					d.leave(t, func(ctx context.Context) error { return c.call(r, ctx, name, noWork) })
				}
				return paused
			}

			wantUsual("at first", uniqueName())

			name := uniqueName()
			d.resume(t, pauseWhileCallersLeave(name, 1).Commit)
			wantUsual("after one cancelled call", name)

			name = uniqueName()
			d.resume(t, pauseWhileCallersLeave(name, 2).Commit)
			wantUsual("for another name", uniqueName())
			must(t, c.call(r, t.Context(), name, noWork))
			wantUsual("after the first call that has got the row", name)
		})
	}
}

// wholeRecording also records the beginning of a transaction, and a query outside one.
type wholeRecording struct{ recordingPool }

func (p *wholeRecording) Row(ctx context.Context, query string, args []any, into ...any) error {
	p.record("read")
	return p.DB.Row(ctx, query, args, into...)
}

func (p *wholeRecording) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	p.record("BEGIN")
	return p.recordingPool.Begin(ctx, level)
}

// beforeBegin is a pool that calls a function before each transaction.
type beforeBegin struct {
	sqltx.DB[*sql.Tx]
	f func()
}

func (p beforeBegin) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	p.f()
	return p.DB.Begin(ctx, level)
}

// afterCommit is a pool that calls a function after each commit.
type afterCommit struct {
	sqltx.DB[*sql.Tx]
	f func()
}

func (p afterCommit) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, notifyingTx{tx, p.f}, err
}

type notifyingTx struct {
	sqltx.Tx
	committed func()
}

func (tx notifyingTx) Commit() error {
	defer tx.committed()
	return tx.Tx.Commit()
}
