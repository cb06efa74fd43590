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
	unknownOutcome = &problem{http.StatusInternalServerError, "The request was interrupted, and its outcome is unknown. " +
		"It is not run again with this Idempotency-Key. Find out whether it has had an effect before you use a new key."}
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

// failedLate is the response to the retry of a request of which only the status was recorded: see late.go.
func failedLate(status int) *problem {
	return &problem{status, "A request with this Idempotency-Key has failed with this status. It is not run again."}
}

const problemType = "application/problem+json"

// record returns what to store for req if p is its response.
func (p *problem) record(req *request) record {
	return record{Fingerprint: req.fingerprint, Multipart: req.multipart, Status: p.status,
		Header: changes{"Content-Type": {[]byte(problemType)}}, Body: p.body()}
}

func (p *problem) send(w http.ResponseWriter) {
	w.Header().Set("Content-Type", problemType)
	if p == inProgress || p == unavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(p.status)
	w.Write(p.body())
}

// body returns p as problem details (RFC 9457).
func (p *problem) body() []byte {
	text, _ := json.Marshal(map[string]any{"title": http.StatusText(p.status), "status": p.status, "detail": p.detail}) // cannot fail
	return append(text, '\n')
}
