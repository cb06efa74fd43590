package recipes

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/record"
)

// Routes serves POST /orders once per user and Idempotency-Key. user returns the authenticated account.
func Routes(locks *pawl.Client, user func(*http.Request) string, create http.Handler) (http.Handler, error) {
	idempotent, err := idempotency.Middleware(locks, user, &idempotency.Options{Timeout: 30 * time.Second})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("POST /orders", idempotent(create))
	return mux, nil
}

// CreateOrder commits at most one order per user and key, even if the middleware runs it again.
func CreateOrder(locks *pawl.Client, db *sql.DB, records record.Table, user func(*http.Request) string,
	insert func(context.Context, *sql.Tx) (int64, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		sent := strings.Trim(r.Header.Get("Idempotency-Key"), `"`)
		key := fmt.Sprintf("order:%q:%s", user(r), cmp.Or(sent, rand.Text())) // with OptionalKey, sent can be empty
		id, err := record.OnceInTx(r.Context(), locks, db, records, key, 24*time.Hour, insert)
		if err != nil {
			w.Header().Set("Retry-After", "1") // OnceInTx makes it safe to run this handler again
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintln(w, "order", id)
	}
}
