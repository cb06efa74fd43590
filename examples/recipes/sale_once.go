package recipes

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/record"
)

// SaleOnceHandler serves POST /items/{item}/orders. It responds to each repetition of a form with the same order.
func SaleOnceHandler(locks *pawl.Client, db *sql.DB) http.HandlerFunc {
	locks = locks.With(pawl.Options{Wait: 2 * time.Second})
	return func(w http.ResponseWriter, r *http.Request) {
		user, form := r.FormValue("user"), r.FormValue("form") // In your shop, take the user from the login.
		item, err := strconv.ParseInt(r.PathValue("item"), 10, 32)
		if err != nil || !validID.MatchString(user) || !validID.MatchString(form) {
			http.Error(w, "invalid item, user or form", http.StatusBadRequest)
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second) // also limits the wait for a locked row
		defer cancel()
		lock, key := locks.Mutex(fmt.Sprint("stock:", item)), "sale:"+user+":"+form
		order, err := record.OnceFenced(ctx, db, lock, key, 24*time.Hour, func(ctx context.Context, tx *sql.Tx) (string, error) {
			order := rand.Text()
			return order, sellOne(ctx, tx, int(item), order)
		})

		// After these errors, a "sold out" may be wrong: a stale holder may have read outdated stock.
		doubtful := errors.Is(err, pawl.ErrUnknown) || errors.Is(err, fence.ErrStale) || errors.Is(err, pawl.ErrLost)
		switch {
		case err == nil:
			fmt.Fprintln(w, order)
		case errors.Is(err, ErrSoldOut) && !doubtful:
			http.Error(w, "sold out", http.StatusGone)
		default: // an error of pawl or of the database. A retry with the same key is safe.
			slog.Warn("cannot sell", "item", item, "error", err)
			w.Header().Set("Retry-After", "1")
			http.Error(w, "try again", http.StatusServiceUnavailable)
		}
	}
}
