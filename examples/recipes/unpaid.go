package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// CancelUnpaid returns the function of a job that cancels overdue orders and returns their stock.
func CancelUnpaid(locks *pawl.Client, db *sql.DB) func(context.Context) error {
	locks = locks.With(pawl.Options{Wait: 10 * time.Second})
	return func(ctx context.Context) error {
		overdue, err := overdueOrders(ctx, db, pawl.Tick(ctx)) // without a lock
		if err != nil {
			return err
		}

		var failures []error
		for order, item := range overdue {
			both := pawl.All(locks.Mutex("order:"+order), locks.Mutex(fmt.Sprint("stock:", item)))
			failures = append(failures, fence.Do(ctx, db, both, func(ctx context.Context, tx *sql.Tx) error {
				return cancelIfUnpaid(ctx, tx, order, item)
			}))
		}
		return errors.Join(failures...) // The next tick finds the orders that are left.
	}
}

func cancelIfUnpaid(ctx context.Context, tx *sql.Tx, order string, item int) error {
	result, err := tx.ExecContext(ctx, "UPDATE orders SET state = 'cancelled' WHERE id = ? AND state = 'unpaid'", order)
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); err != nil || n == 0 {
		return err // nil if the order was paid or cancelled meanwhile
	}

	_, err = tx.ExecContext(ctx, "UPDATE stock SET n = n + 1 WHERE item = ?", item)
	return err
}

// overdueOrders returns the item of each overdue order, by the order's ID.
func overdueOrders(ctx context.Context, db *sql.DB, now time.Time) (map[string]int, error) {
	rows, err := db.QueryContext(ctx, "SELECT id, item FROM orders WHERE state = 'unpaid' AND pay_by < ?", now.Unix())
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	overdue := map[string]int{}
	for rows.Next() {
		var order string
		var item int
		if err := rows.Scan(&order, &item); err != nil {
			return nil, err
		}
		overdue[order] = item
	}
	return overdue, rows.Err()
}
