package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// endsAndFails checks that a function's error does not hide that it has committed work, and that Do does not repeat it.
func (d *database) endsAndFails(t *testing.T) {
	declined := errors.New("declined")
	after := func(statement string) func(context.Context, *sql.Tx) error {
		return func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, statement)
			return errors.Join(err, declined)
		}
	}
	endings := map[string]func(context.Context, *sql.Tx) error{
		"Commit": func(_ context.Context, tx *sql.Tx) error { return errors.Join(tx.Commit(), declined) },
	}
	if d.Dialect != fence.PostgreSQL {
		endings["COMMIT"] = after("COMMIT")
	}
	if d.Dialect == fence.MySQL {
		d.exec(t, "CREATE TABLE scratch (n INT)")
		d.exec(t, "CREATE TABLE busy (n INT)")
		reader := d.begin(t, sql.LevelDefault)
		if _, err := reader.Exec("SELECT * FROM busy"); err != nil {
			t.Fatal(err)
		}
		endings["TRUNCATE"] = after("TRUNCATE scratch")
		endings["TRUNCATE fails"] = after("TRUNCATE missing")
		endings["TRUNCATE times out"] = func(ctx context.Context, tx *sql.Tx) error {
			tx.ExecContext(ctx, "SET lock_wait_timeout = 1")
			defer tx.ExecContext(ctx, "SET lock_wait_timeout = DEFAULT")
			return after("TRUNCATE busy")(ctx, tx)
		}
	}
	lock := newLocks(t).Mutex(t.Name())
	for name, end := range endings {
		item := fmt.Sprintf("%x", name)
		d.exec(t, "INSERT INTO stock VALUES (?, 20)", item)
		err := fence.Do(t.Context(), d.DB, lock, func(ctx context.Context, tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, d.q("UPDATE stock SET n = n - 1 WHERE item = ?"), item); err != nil {
				return err
			}
			return end(ctx, tx)
		})
		if n := d.stock(t, item); n != 19 || !errors.Is(err, pawl.ErrUnknown) || !errors.Is(err, declined) {
			t.Errorf("VIOLATION: %s: %d of 20 are left, and Do returned %v; want 19 and ErrUnknown", name, n, err)
		}
	}
	if d.Dialect == fence.SQLite {
		err := fence.Do(t.Context(), d.DB, lock, after("INSERT OR ROLLBACK INTO stock VALUES ('null', NULL)"))
		if !errors.Is(err, declined) || errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("after a rollback by the database: got %v, want the function's error", err)
		}
	}
}

// SQLite rolls the transaction back when it interrupts a write, and the driver returns only the context's error.
func TestStatementTimeoutInSQLiteIsNotAnUnknownOutcome(t *testing.T) {
	d := openSQLite(t, immediate())
	const slow = "WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM i WHERE n < 1e8) " +
		"INSERT INTO stock SELECT n, n FROM i WHERE n < 0"
	var timeout error
	err := fence.Do(t.Context(), d.DB, newLocks(t).Mutex(t.Name()), func(ctx context.Context, tx *sql.Tx) error {
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		_, timeout = tx.ExecContext(ctx, slow)
		return timeout
	})
	if timeout == nil || err != timeout {
		t.Errorf("got %v, want the function's error unchanged: %v", err, timeout)
	}
}
