package recipes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/pawl-lock/pawl"
)

// response is the stored format of Idempotent.
type response struct {
	Status int
	Header http.Header
	Body   []byte
}

var errRetryable = errors.New("the response is not recorded")

// Idempotent replays the response to a request whose Idempotency-Key the same user has sent in the last 24 hours.
// It records neither a status of 500 or more, nor a handler that was cancelled before it responded.
//
// Deprecated: Use package idempotency, as [Routes] does. The two do not read each other's records, so a retry that spans
// the switch runs again.
func Idempotent(locks *pawl.Client, user func(*http.Request) string, next http.Handler) http.HandlerFunc {
	locks = locks.With(pawl.Options{Wait: time.Second})
	return func(w http.ResponseWriter, r *http.Request) {
		key := r.Header.Get("Idempotency-Key")
		if key == "" || len(key) > 255 {
			http.Error(w, "Idempotency-Key must have 1 to 255 bytes", http.StatusBadRequest)
			return
		}
		name := fmt.Sprintf("request:%q:%q:%q", user(r), r.Method+" "+r.URL.Path, key)
		res, err := pawl.Once(r.Context(), locks, name, 24*time.Hour, func(ctx context.Context) (response, error) {
			rec := httptest.NewRecorder()
			rec.Code = 0 // until next responds
			next.ServeHTTP(rec, r.WithContext(ctx))
			if rec.Code == 0 && ctx.Err() != nil {
				return response{}, errRetryable
			}
			rec.WriteHeader(http.StatusOK) // unless next has set a status
			res := response{rec.Code, rec.Header(), rec.Body.Bytes()}
			if res.Status >= 500 {
				return res, errRetryable
			}
			return res, nil
		})
		switch {
		case res.Status != 0: // next has run, now or earlier
			maps.Copy(w.Header(), res.Header)
			w.WriteHeader(res.Status)
			w.Write(res.Body)
		case errors.Is(err, pawl.ErrHeld):
			http.Error(w, "a request with this key is in progress", http.StatusConflict)
		case errors.Is(err, pawl.ErrUnavailable), errors.Is(err, errRetryable):
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		default:
			http.Error(w, "internal error", http.StatusInternalServerError)
		}
	}
}
