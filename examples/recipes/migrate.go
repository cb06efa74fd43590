package recipes

import (
	"context"
	"database/sql"

	"github.com/pawl-lock/pawl"
)

// Migrate applies the statements that are still missing. Every replica calls it at start-up.
func Migrate(ctx context.Context, locks *pawl.Client, db *sql.DB, statements []string) error {
	return locks.Mutex("migrations").Do(ctx, func(ctx context.Context) error {
		if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS migrations (n INTEGER PRIMARY KEY)"); err != nil {
			return err
		}
		var done int // read under the lock: another replica may have migrated while this one waited
		if err := db.QueryRowContext(ctx, "SELECT COUNT(*) FROM migrations").Scan(&done); err != nil {
			return err
		}
		for n := done; n < len(statements); n++ {
			if err := apply(ctx, db, n, statements[n]); err != nil {
				return err
			}
		}
		return nil
	})
}

// apply runs statement number n and records it, in one transaction.
func apply(ctx context.Context, db *sql.DB, n int, statement string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, "INSERT INTO migrations VALUES ($1)", n); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, statement); err != nil {
		return err
	}
	return tx.Commit()
}
