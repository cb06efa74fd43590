package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/fence"
)

// buy returns the buyer's order. It creates one if the buyer has none and a phone is left.
func (s *shop) buy(ctx context.Context, buyer string) (order, error) {
	for {
		stock, err := s.stock.next(ctx)
		if err != nil {
			return order{}, err
		}
		if stock.left == 0 {
			return stock.orderOf(buyer) // no lock and no transaction
		}

		state, err := s.sell(ctx, stock.sale, buyer)
		if err == nil || !stock.sale.ended() {
			return order{Buyer: buyer, State: state}, err
		}
		// The last phone was sold meanwhile. The next snapshot shows whether this buyer has an order.
	}
}

// sell creates an order under the lock, and returns its state. The end of the sale interrupts it.
func (s *shop) sell(ctx context.Context, sale *sale, buyer string) (state string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(sale.ctx, cancel)
	defer stop()

	err = fence.Do(ctx, s.db.DB, s.stockLock(), func(ctx context.Context, tx *sql.Tx) (err error) {
		state, err = s.orderState(ctx, tx, buyer)
		if !errors.Is(err, errNoOrder) {
			return err // nil if the buyer has an order
		}

		var left int
		if err := tx.QueryRowContext(ctx, "SELECT n FROM stock WHERE item = 'phone'").Scan(&left); err != nil {
			return err
		}
		if left == 0 {
			sale.end()
			return errSoldOut
		}

		if err := s.exec(ctx, tx, "UPDATE stock SET n = ? WHERE item = 'phone'", left-1); err != nil {
			return err
		}
		state = unpaid
		payBy := time.Now().Add(payWithin).Unix()
		return s.exec(ctx, tx, "INSERT INTO orders (buyer, state, pay_by) VALUES (?, ?, ?)", buyer, state, payBy)
	})
	return state, err
}
