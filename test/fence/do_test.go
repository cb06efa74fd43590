package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/sqllock/pgxfence"
)

// selling is one piece of an item sold under a lock, by whatever client library.
type selling func(ctx context.Context, lock *pawl.Mutex, item string, meanwhile func(ctx context.Context) error) error

func (d *database) selling(t fence.Table) selling {
	return func(ctx context.Context, lock *pawl.Mutex, item string, meanwhile func(context.Context) error) error {
		return t.Do(ctx, d.DB, lock, func(ctx context.Context, tx *sql.Tx) error {
			n, err := d.left(ctx, tx, item)
			if err != nil {
				return err
			}
			if err := meanwhile(ctx); err != nil {
				return err
			}
			_, err = tx.ExecContext(ctx, d.q("UPDATE stock SET n = ? WHERE item = ?"), n-1, item)
			return err
		})
	}
}

func pgxSelling(pool *pgxpool.Pool) selling {
	return func(ctx context.Context, lock *pawl.Mutex, item string, meanwhile func(context.Context) error) error {
		return pgxfence.Do(ctx, pool, lock, func(ctx context.Context, tx pgx.Tx) error {
			var n int
			if err := tx.QueryRow(ctx, "SELECT n FROM stock WHERE item = $1", item).Scan(&n); err != nil {
				return err
			}
			if err := meanwhile(ctx); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "UPDATE stock SET n = $1 WHERE item = $2", n-1, item)
			return err
		})
	}
}

func atOnce(context.Context) error { return nil }

// Do works without any preparation: it finds the dialect and creates its table.
func TestDo(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(testing.TB) *database{
		"SQLite":     func(t testing.TB) *database { return openSQLite(t, immediate()) },
		"MariaDB":    openMariaDB,
		"PostgreSQL": openPostgres,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			d.exec(t, "DROP TABLE pawl_fence")
			t.Run("database/sql", func(t *testing.T) { d.do(t, d.selling(fence.Table{})) })
			t.Run("misuse", d.misuse)
			t.Run("values", d.releaseHasValues)
			t.Run("claims", d.doClaims)
			t.Run("outcomes", d.doOutcomes)
			t.Run("ends and fails", d.endsAndFails)
			if d.server != nil {
				t.Run("read-only", d.readOnly)
			}
			if d.Dialect == fence.MySQL {
				t.Run("session settings", d.doWithSettings)
				t.Run("snapshot at BEGIN", d.snapshotAtBegin)
				t.Run("statements", d.statements)
			}
			if d.Dialect != fence.PostgreSQL {
				return
			}
			t.Run("idle timeout", d.idleTimeout)
			pool, err := pgxpool.New(t.Context(), d.server.DSN)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(pool.Close)
			d.exec(t, "DROP TABLE pawl_fence")
			t.Run("pgx", func(t *testing.T) { d.do(t, pgxSelling(pool)) })
		})
	}
}

// do: concurrent sales add up, a lost lease leaves nothing behind, and a late holder is refused.
func (d *database) do(t *testing.T, sell selling) {
	backend := memlock.New()
	var locks []*pawl.Client
	for range 3 {
		c := pawl.New(backend.Share())
		defer c.Close()
		locks = append(locks, c)
	}
	d.exec(t, "DELETE FROM stock")
	d.exec(t, "INSERT INTO stock VALUES ('crowd', 40)")
	var wg sync.WaitGroup
	for i := range 40 {
		wg.Go(func() {
			if err := sell(t.Context(), locks[i%3].Mutex("crowd"), "crowd", atOnce); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := d.stock(t, "crowd"); n != 0 {
		t.Errorf("VIOLATION: %d are left of 40 after 40 were sold", n)
	}

	d.exec(t, "INSERT INTO stock VALUES ('lost', 5)")
	err := sell(t.Context(), locks[0].Mutex("lost"), "lost", func(ctx context.Context) error {
		backend.Expire("lost")
		<-ctx.Done()
		return nil // and tries to continue
	})
	if !errors.Is(err, pawl.ErrLost) {
		t.Errorf("%sthe lease was lost: got %v", testkit.ViolationIf(err == nil), err)
	}
	if n := d.stock(t, "lost"); n != 5 {
		t.Errorf("VIOLATION: a holder that had lost its lease has changed 5 to %d", n)
	}

	failed := errors.New("no money")
	if err := sell(t.Context(), locks[0].Mutex("lost"), "lost",
		func(context.Context) error { return failed }); err != failed {
		t.Errorf("the function's own error: got %v", err)
	}
	if err := sell(t.Context(), locks[1].Mutex("lost"), "lost", atOnce); err != nil {
		t.Errorf("after an error: %v", err)
	}
	if n := d.stock(t, "lost"); n != 4 {
		t.Errorf("VIOLATION: %d are left of 5 after one was sold", n)
	}

	old := pawl.New(memlock.New()) // a backend that lost its data: its tokens are not newer
	defer old.Close()
	d.exec(t, d.q("UPDATE pawl_fence SET token = token + 1000000000000 WHERE resource = 'lost'"))
	if err := sell(t.Context(), old.Mutex("lost"), "lost", atOnce); !errors.Is(err, fence.ErrStale) {
		t.Errorf("VIOLATION: a stale token: got %v", err)
	}
}

// releaseHasValues: a tracing hook sees the release as a part of the request.
func (d *database) releaseHasValues(t *testing.T) {
	backend, ctx, traced := testkit.TraceReleases(t.Context(), memlock.New())
	locks := pawl.New(backend)
	defer locks.Close()
	err := fence.Do(ctx, d.DB, locks.Mutex("traced"), func(context.Context, *sql.Tx) error { return nil })
	if err != nil || traced.Load() != 1 {
		t.Errorf("%d releases have the caller's values, want one: %v", traced.Load(), err)
	}
}

// misuse returns an error and does not deadlock.
func (d *database) misuse(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	nothing := func(context.Context, *sql.Tx) error { return nil }
	for what, err := range map[string]error{
		"no database": fence.Do(ctx, nil, locks.Mutex("a"), nothing),
		"no lock":     fence.Do(ctx, d.DB, new(pawl.Mutex), nothing),
		"nil lock":    fence.Do(ctx, d.DB, nil, nothing),
		"long name":   fence.Do(ctx, d.DB, locks.Mutex(strings.Repeat("a", 1025)), nothing),
		"binary name": fence.Do(ctx, d.DB, locks.Mutex("a\xff"), nothing),
		"no function": fence.Do(ctx, d.DB, locks.Mutex("a"), nil),
		"inside of itself": fence.Do(ctx, d.DB, locks.Mutex("a"), func(ctx context.Context, _ *sql.Tx) error {
			return fence.Do(ctx, d.DB, locks.Mutex("a"), nothing)
		}),
	} {
		if !errors.Is(err, pawl.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", what, err)
		}
	}
	if err := fence.Do(ctx, d.DB, locks.Mutex("a"), func(_ context.Context,
		tx *sql.Tx) error {
		return tx.Rollback()
	}); err == nil {
		t.Error("a function that ended the transaction itself: got nil")
	}
	if d.Dialect == fence.SQLite {
		return
	}
	who := "'reader'@'%'"
	if d.Dialect == fence.PostgreSQL {
		who = "reader"
		d.exec(t, "CREATE ROLE reader LOGIN PASSWORD 'x'")
		d.exec(t, "REVOKE CREATE ON SCHEMA public FROM PUBLIC") // Before PostgreSQL 15, everybody has that privilege.
	} else {
		d.exec(t, "CREATE USER "+who+" IDENTIFIED BY 'x'")
		d.exec(t, "GRANT SELECT, INSERT, UPDATE ON pawl.stock TO "+who)
	}
	dsn := map[fence.Dialect]string{
		fence.PostgreSQL: "postgres://reader:x@" + d.server.Addr + "/postgres?sslmode=disable",
		fence.MySQL:      "reader:x@tcp(" + d.server.Addr + ")/pawl",
	}
	db, err := sql.Open(d.server.Driver, dsn[d.Dialect])
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = fence.Table{Name: "forbidden"}.Do(ctx, db, locks.Mutex("a"), nothing)
	if err == nil || !strings.Contains(err.Error(), "CREATE TABLE IF NOT EXISTS") {
		t.Errorf("a user who may not create the table should get the statement, got: %v", err)
	}
}

// A transaction that is retried after a conflict does its work once.
func TestDoAfterConflict(t *testing.T) {
	t.Parallel()
	d := openPostgres(t)
	locks := pawl.New(memlock.New())
	defer locks.Close()
	d.exec(t, "INSERT INTO stock VALUES ('a', 100), ('b', 100)")
	var runs atomic.Int64
	var wg sync.WaitGroup
	meet := make(chan struct{}, 2)
	for _, items := range [][2]string{{"a", "b"}, {"b", "a"}} { // under different locks, in different orders
		wg.Go(func() {
			err := fence.Do(t.Context(), d.DB, locks.Mutex(items[0]), func(ctx context.Context, tx *sql.Tx) error {
				first := runs.Add(1) <= 2
				for _, item := range items {
					if _, err := tx.ExecContext(ctx, "UPDATE stock SET n = n - 1 WHERE item = $1", item); err != nil {
						return err
					}
					if first && item == items[0] { // both have their first row
						meet <- struct{}{}
						for len(meet) < 2 {
							time.Sleep(time.Millisecond)
						}
					}
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if a, b := d.stock(t, "a"), d.stock(t, "b"); a != 98 || b != 98 || runs.Load() < 3 {
		t.Errorf("VIOLATION: after a deadlock and %d runs: %d and %d are left, want 98 of both", runs.Load(), a, b)
	}
}
