package sqlite_test

import (
	"database/sql"
	"errors"
	"testing"

	"modernc.org/sqlite"
)

// Each case shows a behaviour of modernc.org/sqlite that pawl works around. If one fails, the library has changed: review
// the code that the message names, which the other drivers may still need.
func TestDriverStillNeedsItsWorkarounds(t *testing.T) {
	t.Parallel()
	t.Run("a transaction begins without the write lock", func(t *testing.T) {
		lockDatabase(t)
		tx, err := pool(t, "").BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelSerializable})
		if err != nil {
			t.Fatalf("see transact in sqllock, which could use sql.Tx now: %v", err)
		}
		tx.Rollback()
	})

	t.Run("a missing table has only the generic code", func(t *testing.T) {
		const sqliteError = 1
		_, err := pool(t, "").Exec("DELETE FROM missing")
		if e, ok := errors.AsType[*sqlite.Error](err); !ok || e.Code() != sqliteError {
			t.Errorf("see ofCode in package fault, and sqliteCode in package sqlerr: got %#v", err)
		}
		mustSay(t, err, "no such table")
	})
}
