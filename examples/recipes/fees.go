package recipes

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/record"
)

// ChargeFees returns the function of a nightly job. It charges each day's fee once, however often it runs.
func ChargeFees(locks *pawl.Client, db *sql.DB, zone *time.Location) func(context.Context) error {
	return func(ctx context.Context) error {
		day := pawl.Tick(ctx).In(zone).Format(time.DateOnly)
		key, window := "fees:"+day, 365*24*time.Hour
		_, err := record.OnceInTx(ctx, locks, db, record.Table{}, key, window, func(ctx context.Context, tx *sql.Tx) (bool, error) {
			_, err := tx.ExecContext(ctx, "UPDATE accounts SET balance = balance - daily_fee")
			return true, err // OnceInTx stores a result. This job needs none, so any value will do.
		})
		return err
	}
}
