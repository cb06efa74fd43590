package recipes

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// SaleHandler serves POST /items/{item}/orders. It sells one piece of the item.
func SaleHandler(locks *pawl.Client, db *sql.DB) http.HandlerFunc {
	locks = locks.With(pawl.Options{Wait: 2 * time.Second}) // wait at most 2 s for the lock
	return func(w http.ResponseWriter, r *http.Request) {
		item, err := strconv.Atoi(r.PathValue("item"))
		if err != nil {
			http.NotFound(w, r)
			return
		}

		order := rand.Text() // the ID of the new order
		lock := locks.Mutex(fmt.Sprint("stock:", item))
		err = fence.Do(r.Context(), db, lock, func(ctx context.Context, tx *sql.Tx) error {
			return sellOne(ctx, tx, item, order)
		})
		if err == nil {
			w.Header().Set("Location", "/orders/"+order)
		}
		Respond(w, r, err)
	}
}

func sellOne(ctx context.Context, tx *sql.Tx, item int, order string) error {
	var left int
	err := tx.QueryRowContext(ctx, "SELECT n FROM stock WHERE item = ? AND n > 0", item).Scan(&left)
	if errors.Is(err, sql.ErrNoRows) {
		return ErrSoldOut
	} else if err != nil {
		return err
	}

	if _, err := tx.ExecContext(ctx, "UPDATE stock SET n = ? WHERE item = ?", left-1, item); err != nil {
		return err
	}
	payBy := time.Now().Add(15 * time.Minute).Unix()
	_, err = tx.ExecContext(ctx, "INSERT INTO orders (id, item, state, pay_by) VALUES (?, ?, 'unpaid', ?)", order, item, payBy)
	return err
}
