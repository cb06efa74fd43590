package records

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
)

func onceFenced(outer context.Context, db *sql.DB, m *pawl.Mutex) (n int, err error) {
	return record.OnceFenced(outer, db, m, "key", time.Hour, func(ctx context.Context, tx *sql.Tx) (int, error) {
		db.QueryRowContext(ctx, "SELECT 1")                      // want `outer-pool`
		return n, tx.QueryRowContext(outer, "SELECT 1").Scan(&n) // want `outer-context`
	})
}

func onceFencedIn(outer context.Context, db sqltx.DB[*sql.Tx], m *pawl.Mutex) (n int, err error) {
	return record.OnceFencedIn(outer, db, record.Table{}, fence.Table{}, m, "key", time.Hour,
		func(_ context.Context, tx *sql.Tx) (int, error) {
			return n, tx.QueryRowContext(outer, "SELECT 1").Scan(&n) // want `outer-context`
		})
}
