package idempotency

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// problem is an error response of the middleware itself. It never repeats the key or an error of the backend.
type problem struct {
	status int
	detail string
}

var (
	keyMissing = &problem{http.StatusBadRequest,
		"This request needs an Idempotency-Key header. Send a new UUID, and the same one with each retry."}
	keyMalformed = &problem{http.StatusBadRequest, fmt.Sprintf(
		"Send one Idempotency-Key of 1 to %d printable ASCII characters, in double quotes if it has spaces.", maxKey)}
	bodyUnreadable = &problem{http.StatusBadRequest, "The request body is incomplete or malformed."}
	noUser         = &problem{http.StatusForbidden, "A request with an Idempotency-Key needs an authenticated user."}
	inProgress     = &problem{http.StatusConflict,
		"A request with this Idempotency-Key is in progress. Retry later with the same key."}
	keyReused = &problem{http.StatusUnprocessableEntity,
		"This Idempotency-Key was used with another method, URL or body. Use a new key for a new request."}
	misconfigured = &problem{http.StatusInternalServerError,
		"The server cannot check the Idempotency-Key. Its log says why."}
	unavailable = &problem{http.StatusServiceUnavailable,
		"The Idempotency-Key cannot be checked now. Retry later with the same key."}
	interrupted = &problem{http.StatusServiceUnavailable,
		"The request was interrupted, and its outcome is unknown. Retry later with the same Idempotency-Key."}
)

func bodyTooLarge(limit int64) *problem {
	return &problem{http.StatusRequestEntityTooLarge, fmt.Sprintf("The request body has more than %d bytes.", limit)}
}

// notStored is the response to the retry of a request that was recorded without its response. status is 0 if it is
// unknown.
func notStored(status int) *problem {
	outcome := "was processed"
	if status != 0 {
		outcome = fmt.Sprintf("was processed with status %d", status)
	}
	return &problem{http.StatusGone, "A request with this Idempotency-Key " + outcome +
		", but its response was too large to store. Do not repeat it with a new key."}
}

// send writes p as problem details (RFC 9457).
func (p *problem) send(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/problem+json")
	if p.status == http.StatusConflict || p.status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(p.status)
	json.NewEncoder(w).Encode(map[string]any{
		"title":  http.StatusText(p.status),
		"status": p.status,
		"detail": p.detail,
	})
}
