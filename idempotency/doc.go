// Package idempotency is net/http middleware that runs a handler once per Idempotency-Key, on all replicas, and replays
// its response to retries. It follows the IETF draft "The Idempotency-Key HTTP Header Field". [Middleware] creates it,
// and [Options] has its limits. It is built on [pawl.Once], so the backend must support that.
//
// # Requests
//
// POST and PATCH need a key, unless Options.OptionalKey is set. GET, HEAD, OPTIONS, TRACE and CONNECT go straight to the
// handler, and so does any other method without a key. A key has 1 to 255 ASCII characters. It may be quoted, as the
// draft says, or bare; both forms are the same key.
//
// A retry must have the same method, path, query and body, byte for byte. Only a multipart body may differ, in its
// boundary and in the order of fields with different names. A client may follow up to ten redirects with status 307 or
// 308 under one key. Options.Window then counts from the first of them.
//
// A replay has the header "Idempotent-Replayed: true". The middleware's own errors are application/problem+json:
//
//	400  the key is missing or malformed, or the body cannot be read
//	403  the request has no user
//	409  a request with this key is still running after a wait of 2 s
//	410  the request was processed, but its response was too large to store
//	413  the body is larger than Options.MaxRequest
//	422  the key was used for another request
//	500  the outcome is unknown, or there is a mistake in the configuration, such as a backend without Once
//	503  the backend is unavailable, or the client is closed
//
// After an outage of half the TTL or more, a request without a stored response gets 503 for up to 10 s longer. Handlers
// that have finished during the outage need that time to store their responses: see [pawl.Once].
//
// An outage of the backend is logged at most once a minute, with the number of requests that it has refused.
//
// # Handlers
//
// Once the handler has started, a disconnect does not cancel it. Its context has the values of the request's, and ends
// after Options.Timeout, when the key's lease or one that the request's context carries ends, or when the client is
// closed. The key stays held until the handler returns, also after the timeout. Write the status only once the work is
// done: a 200 is recorded even if the handler gives up afterwards.
//
// The response is buffered, recorded and then sent. So Flush sends nothing, informational (1xx) responses are dropped,
// and Hijack is not supported. A replay has the status, the body, and the headers and trailers that the handler set,
// except Set-Cookie. Headers that outer middleware set are not stored.
//
// # Failures
//
// A failure may follow an effect, so a 5xx or a 408 is recorded and replayed like any other response. If it is safe to
// run the handler again, let it set the header Retry-After: such a failure is not recorded. Neither are the statuses 409,
// 425 and 429, nor a 307 or 308 to the same path and query.
//
// A panic is recorded as 500 with an unknown outcome, and then reaches the server. So is a handler that returns without a
// status after its context has ended.
//
// # Frameworks
//
// A handler that returns without a status is recorded as 200, so errors must become responses inside the middleware.
// net/http and chi need nothing more. For gin and echo, use the modules
// [github.com/pawl-lock/pawl/idempotency/ginidempotency], [github.com/pawl-lock/pawl/idempotency/echo4idempotency] and
// [github.com/pawl-lock/pawl/idempotency/echo5idempotency]. With echo.WrapMiddleware, an error reaches the client, but a
// retry gets only its status, and a concurrent retry can get 200.
//
// # What is not guaranteed
//
// A retry runs the handler again after a crash, and while a run that has lost its lease is still going. If the first run
// had an effect, that effect is repeated. For work in a SQL database, OnceInTx of package record prevents that. For a call
// to another service, pass a key on to it.
//
// If the backend fails after the handler has run, the response is sent, and a warning in [pawl.Options.Logger] says
// that it may not be recorded.
//
// # What is stored
//
// Responses are stored in the backend without encryption. The user, the key and the request are stored only as hashes.
// The name of a record is "idempotency:" and the first 48 hexadecimal digits of the SHA-256 of the key, a newline and
// the user. The requests that follow redirects add ":1", ":2" and so on.
package idempotency
