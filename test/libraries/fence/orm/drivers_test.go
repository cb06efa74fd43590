package orm

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/record"
)

// errors checks that the errors of the database's driver are classified correctly.
func (d database) errors(t *testing.T) {
	do := func(t *testing.T, f func(context.Context, *sql.Tx) error) error {
		return fence.Do(t.Context(), d.DB, d.locks.Mutex(t.Name()), f)
	}
	statement := func(s string) func(context.Context, *sql.Tx) error {
		return func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, s)
			return err
		}
	}
	definite := func(t *testing.T, err error) {
		t.Helper()
		if err == nil {
			t.Error("VIOLATION: success was reported for work that was rolled back")
		} else if errors.Is(err, pawl.ErrUnknown) || !sqltx.Answered(err) || sqltx.Conflict(err) {
			t.Errorf("got %v, want a definite failure", err)
		}
	}
	t.Run("Do creates its table", func(t *testing.T) { must(t, do(t, statement("UPDATE stock SET n = 0"))) })
	t.Run("duplicate key", func(t *testing.T) { definite(t, do(t, statement("INSERT INTO stock VALUES (1, 0)"))) })
	t.Run("deadlock", d.deadlock)
	t.Run("OnceInTx", d.onceInTx)
	if d.marks.Dialect != fence.PostgreSQL {
		return
	}
	d.exec(t, "CREATE TABLE seats (n integer UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	t.Run("rejected commit", func(t *testing.T) { definite(t, do(t, statement("INSERT INTO seats VALUES (1), (1)"))) })
	t.Run("ignored error", func(t *testing.T) {
		definite(t, do(t, func(ctx context.Context, tx *sql.Tx) error {
			tx.ExecContext(ctx, "SELECT 1/0")
			return nil
		}))
	})
	t.Run("connection ends in the commit", func(t *testing.T) {
		d.exec(t, "CREATE OR REPLACE FUNCTION hang_up() RETURNS trigger LANGUAGE plpgsql AS "+
			"'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(1); RETURN NULL; END'",
			"CREATE CONSTRAINT TRIGGER hang_up AFTER INSERT ON seats INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION hang_up()")
		if err := do(t, statement("INSERT INTO seats VALUES (2)")); !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
	})
}

// deadlock updates two rows in opposite orders under different locks. Do must retry the transaction that is aborted.
func (d database) deadlock(t *testing.T) {
	d.exec(t, "UPDATE stock SET n = 0")
	var runs atomic.Int64
	var wg, bothLocked sync.WaitGroup
	bothLocked.Add(2)
	for _, ids := range [][]int{{1, 2}, {2, 1}} {
		meet := sync.OnceFunc(func() { bothLocked.Done(); bothLocked.Wait() })
		wg.Go(func() {
			defer meet()
			err := fence.Do(t.Context(), d.DB, d.locks.Mutex(fmt.Sprint(ids)), func(ctx context.Context, tx *sql.Tx) error {
				runs.Add(1)
				for _, id := range ids {
					if _, err := tx.ExecContext(ctx, fmt.Sprint("UPDATE stock SET n = n + 1 WHERE id = ", id)); err != nil {
						return fmt.Errorf("update: %w", err)
					}
					meet()
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if runs.Load() < 3 {
		t.Error("there was no deadlock")
	}
	d.wantStock(t, "after a deadlock", 2)
}

func (d database) onceInTx(t *testing.T) {
	records := record.Table{Dialect: d.marks.Dialect}
	create, err := records.CreateTable()
	must(t, err)
	d.exec(t, create, "UPDATE stock SET n = 0")
	for _, result := range []string{"first", "second"} {
		got, err := record.OnceInTx(t.Context(), d.locks, d.DB, records, "key '\x00\xff", time.Hour,
			func(ctx context.Context, tx *sql.Tx) (string, error) {
				_, err := tx.ExecContext(ctx, "UPDATE stock SET n = n + 1")
				return result, err
			})
		if err != nil || got != "first" {
			t.Errorf("%sgot %q, %v, want the first result", testkit.ViolationIf(err == nil), got, err)
		}
	}
	d.wantStock(t, "after two calls", 1)
}
