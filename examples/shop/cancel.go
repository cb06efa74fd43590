package main

import (
	"context"
	"database/sql"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// cancel cancels an unpaid order and restocks its phone. Every replica sees that phone in its next snapshot.
func (s *shop) cancel(ctx context.Context, buyer string) error {
	both := pawl.All(s.orderLock(buyer), s.stockLock()) // excludes a payment of this order, and every sale
	return fence.Do(ctx, s.db.DB, both, func(ctx context.Context, tx *sql.Tx) error {
		switch state, err := s.orderState(ctx, tx, buyer); {
		case err != nil:
			return err
		case state == paid:
			return errPaid
		case state == cancelled:
			return nil // The request was sent twice, and the phone is restocked already.
		}

		if err := s.exec(ctx, tx, "UPDATE orders SET state = ? WHERE buyer = ?", cancelled, buyer); err != nil {
			return err
		}
		return s.exec(ctx, tx, "UPDATE stock SET n = n + 1 WHERE item = 'phone'")
	})
}
