package once_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
)

func TestOnceFenced(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) *database{
		"PostgreSQL": openPostgres,
		"MariaDB":    openMariaDB,
		"SQLite":     func(t testing.TB) *database { return openSQLite(t, "immediate") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			d.exec(t, "DROP TABLE pawl_once") // The first calls create both tables.

			t.Run("each request counts once", d.fencedRequestsCountOnce)
			t.Run("a recorded result needs no lock", d.fencedReplayNeedsNoLock)
			t.Run("stale", d.fencedStale)
			t.Run("lost", d.fencedLost)
			t.Run("ends its transaction", d.fencedEndsItself)
			t.Run("unconfirmed commit", d.fencedUnconfirmedCommit)
			t.Run("the record cannot be written", d.fencedWriteFails)
			t.Run("conflicts", d.fencedConflicts)
			t.Run("fails after a rejected commit", d.fencedFailsAfterARejectedCommit)
			if d.server != nil {
				t.Run("beside OnceInTx", d.fencedBesideOnceInTx)
				t.Run("the function takes the snapshot", d.fencedFunctionTakesTheSnapshot)
				t.Run("other keys do not conflict", d.fencedKeysDoNotConflict)
			}
			if d.Dialect == fence.PostgreSQL {
				t.Run("isolation", d.fencedIsolation)
			}
		})
	}
}

// onceFenced runs fn with the test's name as its key, under the locks "a" and "b" of that name.
func onceFenced(t *testing.T, locks *pawl.Client, db sqltx.DB[*sql.Tx], fn func(context.Context, *sql.Tx) (order, error)) (order, error) {
	both := pawl.All(locks.Mutex(t.Name()+" a"), locks.Mutex(t.Name()+" b"))
	return record.OnceFencedIn(t.Context(), db, record.Table{}, fence.Table{}, both, t.Name(), day, fn)
}

// wantNothingDone checks that a call has failed with want, and has left neither an order nor a record.
func (d *database) wantNothingDone(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("%sgot %v, want %v and a known outcome", testkit.ViolationIf(err == nil), err, want)
	}
	if orders, records := d.orders(t, t.Name()), d.records(t, t.Name()); orders+records > 0 {
		t.Errorf("VIOLATION: %d orders and %d records are committed", orders, records)
	}
}

func (d *database) records(t *testing.T, key string) int {
	return d.number(t, "SELECT COUNT(*) FROM pawl_once WHERE name = ?", []byte(key))
}

// Ten requests arrive five times each, and each reads the counter and then writes it.
func (d *database) fencedRequestsCountOnce(t *testing.T) {
	_, locks := clients(t, 3, pawl.Options{})
	var runs atomic.Int64
	increment := func(ctx context.Context, tx *sql.Tx) (n int, err error) {
		runs.Add(1)
		if err := tx.QueryRowContext(ctx, "SELECT n FROM counter").Scan(&n); err != nil {
			return 0, err
		}
		_, err = tx.ExecContext(ctx, d.q("UPDATE counter SET n = ?"), n+1)
		return n + 1, err
	}

	results := make([]int, 50)
	var requests sync.WaitGroup
	for i := range results {
		requests.Go(func() {
			var err error
			results[i], err = record.OnceFenced(t.Context(), d.DB, locks[i%3].Mutex("counter"), fmt.Sprint("request ", i/5), day, increment)
			if err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()

	for i, n := range results {
		if first := results[i-i%5]; n != first {
			t.Errorf("%srequest %d has the results %d and %d", testkit.ViolationIf(!t.Failed()), i/5, first, n)
		}
	}
	if n := d.number(t, "SELECT n FROM counter"); n != 10 || runs.Load() != 10 {
		t.Errorf("%sthe counter is at %d after %d runs, want 10 of both", testkit.ViolationIf(!t.Failed()), n, runs.Load())
	}
}

func (d *database) fencedReplayNeedsNoLock(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	if _, err := onceFenced(t, locks[0], sqltx.Std(d.DB), d.making(t.Name(), "first")); err != nil {
		t.Fatal(err)
	}

	locks[0].Close()
	o, err := onceFenced(t, locks[0], sqltx.Std(d.DB), d.making(t.Name(), "second"))
	if err != nil || o.Who != "first" {
		t.Errorf("%sgot %+v and %v, want the first order", testkit.ViolationIf(err == nil), o, err)
	}
}

func (d *database) fencedStale(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	err := fence.Do(t.Context(), d.DB, locks[0].Mutex(t.Name()+" b"), func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, d.q("UPDATE pawl_fence SET token = 2 * token WHERE resource = ?"), t.Name()+" b") // a later holder
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	_, err = onceFenced(t, locks[0], sqltx.Std(d.DB), d.making(t.Name(), "stale"))
	d.wantNothingDone(t, err, fence.ErrStale)
}

func (d *database) fencedLost(t *testing.T) {
	backend, locks := clients(t, 1, pawl.Options{})
	lose := func(ctx context.Context) {
		backend.Expire(t.Name() + " b")
		<-ctx.Done()
	}

	_, err := onceFenced(t, locks[0], sqltx.Std(d.DB), func(ctx context.Context, tx *sql.Tx) (order, error) {
		defer lose(ctx)
		return d.insert(ctx, tx, t.Name(), "lost in the function")
	})
	d.wantNothingDone(t, err, pawl.ErrLost)

	pool := beforeRecord{sqltx.Std(d.DB), func(ctx context.Context) error { lose(ctx); return nil }}
	_, err = onceFenced(t, locks[0], pool, d.making(t.Name(), "lost at the record"))
	d.wantNothingDone(t, err, pawl.ErrLost)
}

// The record of work that was rolled back would be committed on its own, and the work would never be done.
func (d *database) fencedEndsItself(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	_, err := onceFenced(t, locks[0], sqltx.Std(d.DB), func(ctx context.Context, tx *sql.Tx) (order, error) {
		if d.Dialect == fence.PostgreSQL {
			return order{}, tx.Rollback()
		}
		_, err := tx.ExecContext(ctx, "ROLLBACK") // as the database does after a deadlock
		return order{}, err
	})
	if !errors.Is(err, pawl.ErrUnknown) || !errors.Is(err, sqltx.ErrEnded) {
		t.Errorf("%sgot %v, want ErrUnknown and ErrEnded", testkit.ViolationIf(err == nil), err)
	}
	if d.records(t, t.Name()) > 0 {
		t.Error("VIOLATION: it is recorded")
	}
}

func (d *database) fencedUnconfirmedCommit(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	for name, wantRuns := range map[string]int{"applied": 1, "not applied": 2} {
		t.Run(name, func(t *testing.T) {
			var running *sql.Tx
			pool := &lossyPool{DB: sqltx.Std(d.DB), onCommit: func(commit func() error) {
				if name == "applied" {
					commit()
				}
				running.Rollback()
			}}

			runs := 0
			_, err := onceFenced(t, locks[0], pool, func(ctx context.Context, tx *sql.Tx) (order, error) {
				running = tx
				runs++
				return d.insert(ctx, tx, t.Name(), "first")
			})
			if n := d.orders(t, t.Name()); err != nil || n != 1 || runs != wantRuns {
				t.Errorf("%sgot %v and %d orders after %d runs, want one after %d", testkit.ViolationIf(n > 1), err, n, runs, wantRuns)
			}
		})
	}
}

func (d *database) fencedWriteFails(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	pool := beforeRecord{sqltx.Std(d.DB), func(context.Context) error { return io.ErrUnexpectedEOF }}
	_, err := onceFenced(t, locks[0], pool, d.making(t.Name(), "first"))
	d.wantNothingDone(t, err, io.ErrUnexpectedEOF)
}

func (d *database) fencedConflicts(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	runs := 0
	_, err := onceFenced(t, locks[0], sqltx.Std(d.DB), func(context.Context, *sql.Tx) (order, error) {
		runs++
		return order{}, fence.ErrReadFirst
	})
	d.wantNothingDone(t, err, fence.ErrReadFirst)
	if runs != 10 {
		t.Errorf("the function has run %d times, want 10", runs)
	}
}

// The second run returns the error of some other commit. That must not be taken for the commit of the first run's record.
func (d *database) fencedFailsAfterARejectedCommit(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	runs := 0
	_, err := onceFenced(t, locks[0], conflictingPool{sqltx.Std(d.DB)}, func(ctx context.Context, tx *sql.Tx) (order, error) {
		runs++
		if runs > 1 {
			return order{}, &sqltx.CommitError{Err: io.EOF}
		}
		return d.insert(ctx, tx, t.Name(), "first")
	})
	d.wantNothingDone(t, err, io.EOF)
	if runs != 2 {
		t.Errorf("the function has run %d times, want 2", runs)
	}
}

// conflictingPool is a pool whose commits are rejected as a serialization failure.
type conflictingPool struct{ sqltx.DB[*sql.Tx] }

func (p conflictingPool) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, conflictingTx{tx}, err
}

type conflictingTx struct{ sqltx.Tx }

func (conflictingTx) Commit() error { return &pgconn.PgError{Code: "40001"} }

// A caller that does not take the lock records the key first, so only the primary key keeps the request from running twice.
func (d *database) fencedBesideOnceInTx(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	pool := beforeRecord{sqltx.Std(d.DB), func(context.Context) error {
		_, err := record.OnceInTx(t.Context(), nil, d.DB, record.Table{}, t.Name(), day, d.making(t.Name(), "other"))
		return err
	}}

	o, err := onceFenced(t, locks[0], pool, d.making(t.Name(), "fenced"))
	if n := d.orders(t, t.Name()); err != nil || o.Who != "other" || n != 1 {
		t.Errorf("%sgot %+v, %v and %d orders, want only the other one", testkit.ViolationIf(err == nil), o, err, n)
	}
}

// A function that locks a row and then reads must see what the row's last writer has committed, as in fence.Do.
func (d *database) fencedFunctionTakesTheSnapshot(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	seen, err := record.OnceFenced(t.Context(), d.DB, locks[0].Mutex(t.Name()), t.Name(), day,
		func(ctx context.Context, tx *sql.Tx) (n int, err error) {
			d.exec(t, "INSERT INTO orders (item, who) VALUES (?, 'under another lock')", t.Name())
			if _, err := tx.ExecContext(ctx, "SELECT n FROM counter FOR UPDATE"); err != nil {
				return 0, err
			}
			err = tx.QueryRowContext(ctx, d.q("SELECT COUNT(*) FROM orders WHERE item = ?"), t.Name()).Scan(&n)
			return n, err
		})
	if err != nil || seen != 1 {
		t.Errorf("%sgot %d and %v, want the one order", testkit.ViolationIf(err == nil), seen, err)
	}
}

// Two serializable transactions are open at the same time, with other keys and locks.
func (d *database) fencedKeysDoNotConflict(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	records := record.Table{Name: "serializable_once", Isolation: sql.LevelSerializable}
	var runs atomic.Int64
	var calls, open sync.WaitGroup
	open.Add(2)
	for _, key := range []string{"first", "second"} {
		calls.Go(func() {
			arrive := sync.OnceFunc(open.Done)
			defer arrive()
			_, err := record.OnceFencedIn(t.Context(), sqltx.Std(d.DB), records, fence.Table{}, locks[0].Mutex(key), key, day,
				func(context.Context, *sql.Tx) (int64, error) {
					arrive()
					open.Wait()
					return runs.Add(1), nil
				})
			if err != nil {
				t.Error(err)
			}
		})
	}
	calls.Wait()
	if n := runs.Load(); n != 2 {
		t.Errorf("two calls have run %d times", n)
	}
}

func (d *database) fencedIsolation(t *testing.T) {
	_, locks := clients(t, 1, pawl.Options{})
	records := record.Table{Isolation: sql.LevelSerializable}
	level, err := record.OnceFencedIn(t.Context(), sqltx.Std(d.DB), records, fence.Table{}, locks[0].Mutex(t.Name()), t.Name(), day,
		func(ctx context.Context, tx *sql.Tx) (level string, err error) {
			err = tx.QueryRowContext(ctx, "SHOW transaction_isolation").Scan(&level)
			return level, err
		})
	if err != nil || level != "serializable" {
		t.Errorf("got %q and %v, want serializable", level, err)
	}
}

// beforeRecord is a pool that calls a function before it writes a record. An error of the function is that of the write.
type beforeRecord struct {
	sqltx.DB[*sql.Tx]
	f func(context.Context) error
}

func (p beforeRecord) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, sqltx.Tx, error) {
	user, tx, err := p.DB.Begin(ctx, level)
	return user, beforeRecordTx{tx, p.f}, err
}

type beforeRecordTx struct {
	sqltx.Tx
	f func(context.Context) error
}

func (tx beforeRecordTx) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	if strings.Contains(query, "pawl_once") {
		if err := tx.f(ctx); err != nil {
			return 0, err
		}
	}
	return tx.Tx.Exec(ctx, query, args...)
}
