package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/record"
)

var errSoldOut = errors.New("sold out")

const schema = `
CREATE TABLE IF NOT EXISTS stock   (item TEXT PRIMARY KEY, n INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS orders  (buyer TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS account (id INTEGER PRIMARY KEY, cents BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS reports (day TEXT PRIMARY KEY, orders INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS page    (id INTEGER PRIMARY KEY, text TEXT NOT NULL, term BIGINT NOT NULL);
INSERT INTO stock   VALUES ('phone', 100) ON CONFLICT DO NOTHING;
INSERT INTO account VALUES (1, 0)         ON CONFLICT DO NOTHING;
INSERT INTO page    VALUES (1, '', 0)     ON CONFLICT DO NOTHING;`

// shop is one replica. What it shares with the others is in db and behind locks.
type shop struct {
	addr   string
	db     *sql.DB
	locks  *pawl.Client
	paid   record.Table
	charge func(ctx context.Context, buyer string) error // the partner that takes the money
	report func(ctx context.Context) error               // the nightly job

	idempotent func(http.Handler) http.Handler // middleware for the header Idempotency-Key
}

func newShop(ctx context.Context, db *sql.DB, locks *pawl.Client, dialect fence.Dialect) (*shop, error) {
	locks = locks.With(pawl.Options{TTL: 5 * time.Second}) // how long the others wait for a replica that died
	s := &shop{db: db, locks: locks, paid: record.Table{Dialect: dialect}}
	s.charge = func(context.Context, string) error { time.Sleep(20 * time.Millisecond); return nil } // a stand-in
	s.report = s.writeReport
	idempotent, err := idempotency.Middleware(locks, buyerOf, nil)
	if err != nil {
		return nil, err
	}
	s.idempotent = idempotent
	create, err := s.paid.CreateTable()
	if err != nil {
		return nil, err
	}
	return s, locks.Mutex("schema").Do(ctx, func(ctx context.Context) error { // replicas that start together take turns
		_, err := db.ExecContext(ctx, schema+create)
		return err
	})
}

// buy sells one phone to a buyer. One each: who presses the button twice has one order.
func (s *shop) buy(ctx context.Context, buyer string) error {
	return fence.Do(ctx, s.db, s.locks.Mutex("stock:phone"), func(ctx context.Context, tx *sql.Tx) error {
		var left, has int
		const look = "SELECT n, (SELECT COUNT(*) FROM orders WHERE buyer = $1) FROM stock WHERE item = 'phone'"
		err := tx.QueryRowContext(ctx, look, buyer).Scan(&left, &has)
		if err != nil || has > 0 {
			return err
		} else if left == 0 {
			return errSoldOut
		}
		if _, err := tx.ExecContext(ctx, "UPDATE stock SET n = $1 WHERE item = 'phone'", left-1); err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", buyer)
		return err
	})
}

// pay books the money exactly once, also when the request comes twice or a replica dies in the middle.
func (s *shop) pay(ctx context.Context, buyer string) (receipt string, err error) {
	err = s.db.QueryRowContext(ctx, "SELECT buyer FROM orders WHERE buyer = $1", buyer).Scan(&buyer)
	if err != nil {
		return "", fmt.Errorf("the order of %q: %w", buyer, err)
	}
	// The partner allows five calls at a time, from all replicas together. It knows a repeated charge by the buyer.
	err = s.locks.Semaphore("partner", 5).Do(ctx, func(ctx context.Context) error { return s.charge(ctx, buyer) })
	if err != nil {
		return "", err
	}
	return record.OnceInTx(ctx, s.locks, s.db, s.paid, "pay:"+buyer, 24*time.Hour,
		func(ctx context.Context, tx *sql.Tx) (string, error) {
			if s.paid.Dialect == fence.PostgreSQL { // A paused replica would keep the account's row locked.
				_, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '10s'")
				if err != nil {
					return "", err
				}
			}
			_, err := tx.ExecContext(ctx, "UPDATE account SET cents = cents + 49900 WHERE id = 1")
			return "paid by " + buyer, err
		})
}

// nightly writes the report of each day, at midnight UTC, on one replica. A replica that is told to stop gives a
// running report 20 s to finish, which fits into the 30 s that Kubernetes allows by default.
func (s *shop) nightly(ctx context.Context) error {
	return s.locks.Schedule("report", 24*time.Hour).With(pawl.ScheduleOptions{Grace: 20 * time.Second}).Run(ctx, s.report)
}

// writeReport may be repeated: if its replica dies, another one attempts the same tick.
func (s *shop) writeReport(ctx context.Context) error {
	const insert = "INSERT INTO reports VALUES ($1, (SELECT COUNT(*) FROM orders)) ON CONFLICT DO NOTHING"
	_, err := s.db.ExecContext(ctx, insert, pawl.Tick(ctx).UTC().Format(time.DateOnly))
	return err
}

// refresh writes the page, unless a newer leader has written it: this one may have been paused.
const refresh = "UPDATE page SET text = (SELECT n FROM stock) || ' phones left', term = $1 WHERE term <= $1"

// lead keeps the front page fresh, on one replica. When that one dies, another goes on.
func (s *shop) lead(ctx context.Context) {
	s.locks.Election("front page").Run(ctx, s.addr, func(ctx context.Context) error {
		term := pawl.FromContext(ctx, "front page").Token()
		for {
			if _, err := s.db.ExecContext(ctx, refresh, term); err != nil && ctx.Err() == nil {
				log.Print(err)
			}
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return nil
			}
		}
	})
}

func (s *shop) frontPage(ctx context.Context) (text string, err error) {
	err = s.db.QueryRowContext(ctx, "SELECT text FROM page").Scan(&text)
	return text, err
}
