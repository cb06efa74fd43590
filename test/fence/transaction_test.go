package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/memlock"
)

var sqliteGuard = fence.Table{Dialect: fence.SQLite}

func stockDatabase(t *testing.T) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "x.db")+
		"?_txlock=immediate&_pragma=busy_timeout(5000)")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	marks, err := sqliteGuard.CreateTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, q := range []string{marks, "CREATE TABLE stock (id TEXT PRIMARY KEY, n INT)",
		"INSERT INTO stock VALUES ('1001', 5)"} {
		if _, err := db.Exec(q); err != nil {
			t.Fatal(err)
		}
	}
	return db
}

func stockLeft(t *testing.T, db *sql.DB) (n int) {
	t.Helper()
	if err := db.QueryRow("SELECT n FROM stock").Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

// A missing lease is refused like a stale one.
func TestClaimRefusesAnExpiredLease(t *testing.T) {
	db, backend, ctx := stockDatabase(t), memlock.New(), t.Context()
	locks := pawl.New(backend)
	defer locks.Close()
	sell := func(ctx context.Context, lease *pawl.Lease) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := sqliteGuard.Claim(ctx, tx, "stock:1001", lease); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE stock SET n = n - 1 WHERE id = '1001'"); err != nil {
			return err
		}
		return tx.Commit()
	}
	slow, err := locks.Mutex("stock:1001").Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	asleep := pausedLease{slow.Name(), slow.Token()} // past its TTL, and about to write without having looked at its lease
	backend.Expire("stock:1001")
	err = locks.Mutex("stock:1001").Do(ctx, func(ctx context.Context) error {
		return sell(ctx, pawl.FromContext(ctx, "stock:1001"))
	})
	want(t, "new holder", err, error(nil))

	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	wantIs(t, sqliteGuard.Claim(ctx, tx, "stock:1001", asleep), fence.ErrStale) // the table refuses it
	tx.Rollback()
	wantIs(t, sell(ctx, slow), fence.ErrStale, pawl.ErrLost)                  // so does the lease itself, once asked
	wantIs(t, sell(ctx, pawl.FromContext(ctx, "stock:1001")), fence.ErrStale) // no lease in ctx
	slow.Unlock()
	want(t, "VIOLATION: stock", stockLeft(t, db), 4)
}

// pausedLease is the lease of a process that has not noticed yet that it was stopped for too long.
type pausedLease struct {
	name  string
	token int64
}

func (p pausedLease) Name() string { return p.name }
func (p pausedLease) Token() int64 { return p.token }
func (p pausedLease) Err() error   { return nil }

// BeginTx with the context of Do rolls back by itself.
func TestTransactionInsideDoEndsWithTheLease(t *testing.T) {
	db, backend := stockDatabase(t), memlock.New()
	locks := pawl.New(backend)
	defer locks.Close()
	sell := func(lose bool) error {
		return locks.Mutex("stock:1001").Do(t.Context(), func(ctx context.Context) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			if _, err := tx.ExecContext(ctx, "UPDATE stock SET n = n - 1"); err != nil {
				return err
			}
			if lose {
				backend.Expire("stock:1001")
				<-ctx.Done()
			}
			return tx.Commit()
		})
	}
	wantIs(t, sell(true), pawl.ErrLost)
	want(t, "VIOLATION: stock after the lost lease", stockLeft(t, db), 5)
	want(t, "sale", sell(false), error(nil))
	want(t, "stock after the sale", stockLeft(t, db), 4)
}

func want(t *testing.T, what string, got, expected any) {
	t.Helper()
	if got != expected {
		t.Errorf("%s: got %v, want %v", what, got, expected)
	}
}

func wantIs(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("%sgot %v, want it to match %v", safety.ViolationIfAccepted(err, target), err, target)
		}
	}
}
