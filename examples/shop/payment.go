package main

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl/record"
)

// callbackWindow must be longer than the time for which the provider repeats a callback.
const callbackWindow = 30 * 24 * time.Hour

// payment is money that the provider has collected from a buyer.
type payment struct {
	ID      string `json:"id"`
	Buyer   string `json:"buyer"`
	Outcome string `json:"outcome"`
}

const (
	accepted  = "accepted"
	refundDue = "refund due" // The order was cancelled first, or another payment has paid it.
)

// pay books the payment with the provider's ID. A repeated callback gets the first result, from any replica.
func (s *shop) pay(ctx context.Context, id, buyer string) (payment, error) {
	book := func(ctx context.Context, tx *sql.Tx) (payment, error) {
		state, err := s.orderState(ctx, tx, buyer)
		if err != nil {
			return payment{}, err
		}

		p := payment{ID: id, Buyer: buyer, Outcome: refundDue}
		if state == unpaid {
			p.Outcome = accepted
			if err := s.exec(ctx, tx, "UPDATE orders SET state = ? WHERE buyer = ?", paid, buyer); err != nil {
				return payment{}, err
			}
		}
		return p, s.exec(ctx, tx, "INSERT INTO payments (id, buyer, outcome) VALUES (?, ?, ?)", id, buyer, p.Outcome)
	}
	return record.OnceFenced(ctx, s.db.DB, s.orderLock(buyer), "payment:"+id, callbackWindow, book)
}
