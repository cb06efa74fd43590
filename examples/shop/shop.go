package main

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
)

const (
	lockTTL   = 5 * time.Second // how long the others wait for a replica that has died or is paused
	lockWait  = 3 * time.Second // how long a request waits for a lock before the shop responds "busy"
	payWithin = 15 * time.Minute
)

// These errors are final: the client should not repeat its request.
var (
	errBadID     = errors.New("an ID has 1 to 64 letters, digits, hyphens and underscores")
	errSoldOut   = errors.New("sold out")
	errNoOrder   = errors.New("this buyer has no order")
	errCancelled = errors.New("the order is cancelled, and each buyer gets only one")
	errPaid      = errors.New("the order is paid, and cannot be cancelled")
)

// order is the one order of a buyer. Its state changes at most once:
//
//	unpaid → paid
//	unpaid → cancelled
//
// So every request is safe to repeat, and a duplicate that arrives late changes nothing.
type order struct {
	Buyer string `json:"buyer"`
	State string `json:"state"`
}

const (
	unpaid    = "unpaid"
	paid      = "paid"
	cancelled = "cancelled"
)

// shop is one replica. It shares only the database and the locks with the others.
type shop struct {
	db    database
	locks *pawl.Client
	stock *stockReader
}

func newShop(db database, locks *pawl.Client) *shop {
	return &shop{db: db, locks: locks.With(pawl.Options{TTL: lockTTL, Wait: lockWait}), stock: newStockReader(db)}
}

// stockLock guards the stock, and the creation of orders.
func (s *shop) stockLock() *pawl.Mutex { return s.locks.Mutex("stock:phone") }

// orderLock guards the state of an order.
func (s *shop) orderLock(buyer string) *pawl.Mutex { return s.locks.Mutex("order:" + buyer) }

// createTables stands in for your migrations. Replicas that start together run it one after another.
func (s *shop) createTables(ctx context.Context) error {
	id := s.db.idType
	statements := []string{
		"CREATE TABLE IF NOT EXISTS stock (item " + id + " PRIMARY KEY, n INTEGER NOT NULL)",
		// pay_by is in Unix seconds, which no time zone affects.
		"CREATE TABLE IF NOT EXISTS orders (buyer " + id + " PRIMARY KEY, state TEXT NOT NULL, pay_by BIGINT NOT NULL)",
		"CREATE TABLE IF NOT EXISTS payments (id " + id + " PRIMARY KEY, buyer " + id + " NOT NULL, outcome TEXT NOT NULL)",
		"INSERT INTO stock (item, n) SELECT 'phone', 100 FROM (SELECT COUNT(*) AS items FROM stock) s WHERE items = 0",
	}

	return s.locks.With(pawl.Options{Wait: time.Minute}).Mutex("schema").Do(ctx, func(ctx context.Context) error {
		for _, statement := range statements {
			if _, err := s.db.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		return nil
	})
}

// orderState returns the state of a buyer's order, or errNoOrder.
func (s *shop) orderState(ctx context.Context, tx *sql.Tx, buyer string) (state string, err error) {
	err = tx.QueryRowContext(ctx, s.db.bind("SELECT state FROM orders WHERE buyer = ?"), buyer).Scan(&state)
	if errors.Is(err, sql.ErrNoRows) {
		return "", errNoOrder
	}
	return state, err
}

// exec runs a statement whose placeholders are question marks.
func (s *shop) exec(ctx context.Context, tx *sql.Tx, statement string, args ...any) error {
	_, err := tx.ExecContext(ctx, s.db.bind(statement), args...)
	return err
}
