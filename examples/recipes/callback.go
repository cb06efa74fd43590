package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/record"
)

// validID matches an ID that fits the tables. It has no colon, so two IDs cannot run together in a key.
var validID = regexp.MustCompile(`^[\w.@-]{1,64}$`)

// CallbackHandler serves POST /payments, which the provider calls with the IDs of a payment and of its order.
func CallbackHandler(locks *pawl.Client, db *sql.DB) http.HandlerFunc {
	locks = locks.With(pawl.Options{Wait: 2 * time.Second}) // wait at most 2 s for the lock
	return func(w http.ResponseWriter, r *http.Request) {
		payment, order := r.FormValue("payment"), r.FormValue("order") // Check the provider's signature first.
		if !validID.MatchString(payment) || !validID.MatchString(order) {
			http.Error(w, "invalid payment or order", http.StatusBadRequest)
			return
		}

		lock, key, window := locks.Mutex("order:"+order), "payment:"+payment, 30*24*time.Hour
		outcome, err := record.OnceFenced(r.Context(), db, lock, key, window, func(ctx context.Context, tx *sql.Tx) (string, error) {
			return bookPayment(ctx, tx, payment, order)
		})
		if err != nil {
			slog.Error("cannot book the payment", "payment", payment, "error", err)
			http.Error(w, "try again", http.StatusServiceUnavailable) // The provider repeats the callback.
			return
		}
		fmt.Fprintln(w, outcome)
	}
}

func bookPayment(ctx context.Context, tx *sql.Tx, payment, order string) (string, error) {
	var state string
	err := tx.QueryRowContext(ctx, "SELECT state FROM orders WHERE id = ?", order).Scan(&state)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", err
	}

	outcome := "refund due" // The order is unknown, cancelled or already paid.
	if state == "unpaid" {
		outcome = "accepted"
		if _, err := tx.ExecContext(ctx, "UPDATE orders SET state = 'paid' WHERE id = ?", order); err != nil {
			return "", err
		}
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO payments (id, order_id, outcome) VALUES (?, ?, ?)", payment, order, outcome)
	return outcome, err
}
