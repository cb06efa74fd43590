package recipes

import (
	"errors"
	"log/slog"
	"net/http"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

// ErrSoldOut is an error of the application's own, which the function of fence.Do returns.
var ErrSoldOut = errors.New("sold out")

// Respond writes the response for err, the result of a fence.Do with the context of r.
func Respond(w http.ResponseWriter, r *http.Request, err error) {
	retry := func(status int) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "try again", status)
	}
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, pawl.ErrUnknown): // It may have committed. In all cases below, it has not.
		slog.Error("the outcome is unknown", "error", err)
		http.Error(w, "check your orders before you try again", http.StatusInternalServerError)
	case errors.Is(err, fence.ErrStale), errors.Is(err, pawl.ErrLost), errors.Is(err, pawl.ErrUnavailable):
		slog.Warn("no valid lock", "error", err)
		retry(http.StatusServiceUnavailable)
	case errors.Is(err, ErrSoldOut):
		http.Error(w, "sold out", http.StatusGone)
	case errors.Is(err, pawl.ErrHeld):
		retry(http.StatusConflict)
	case r.Context().Err() != nil: // not errors.Is: a SQL driver can return an error of its own
		retry(http.StatusServiceUnavailable)
	default: // an error of the database, or a mistake such as ErrInvalid
		slog.Error("the transaction has failed", "error", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}
