// Package adapter is what the modules for gin and echo share. It calls the middleware of package idempotency for a
// framework whose handlers get a context of type C instead of a request.
package adapter

import (
	"context"
	"net/http"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
)

// Result says what has become of a request.
type Result int

const (
	Skipped Result = iota // the response is a replay or a refusal, so the handlers must not run
	Ran                   // the handlers have run
	Exempt                // the request needs no key and has no response yet, so the caller must run the handlers
)

// Middleware is safe for concurrent use.
type Middleware[C any] struct {
	handler    http.Handler
	setRequest func(C, *http.Request)
}

// call is one request. It reaches the functions that New has given to the middleware as a value of the request's context.
type call[C any] struct {
	context C
	request *http.Request // as the middleware gets it
	next    func(http.ResponseWriter)
	result  Result
}

type callKey struct{}

func callOf[C any](r *http.Request) *call[C] { return r.Context().Value(callKey{}).(*call[C]) }

// New returns the errors of [idempotency.Middleware]. setRequest replaces the request in a context of the framework.
func New[C any](locks *pawl.Client, user func(C) string, opts *idempotency.Options,
	setRequest func(C, *http.Request)) (*Middleware[C], error) {
	var userOf func(*http.Request) string
	if user != nil {
		userOf = func(r *http.Request) string {
			c := callOf[C](r).context
			setRequest(c, r) // r has a copy of the body
			return user(c)
		}
	}
	idempotent, err := idempotency.Middleware(locks, userOf, opts)
	if err != nil {
		return nil, err
	}

	handler := idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call := callOf[C](r)
		if r == call.request { // A request that is recorded arrives as a copy.
			call.result = Exempt
			return
		}
		call.result = Ran
		setRequest(call.context, r)
		call.next(w)
	}))
	return &Middleware[C]{handler: handler, setRequest: setRequest}, nil
}

// Serve responds to r, the request of c, unless it is exempt. next must run the handlers, and write their response to
// the recorder that it gets. Meanwhile c has a request whose context ends with the key's lease. Afterwards it has r
// again, also after a panic.
//
// If next writes nothing, the recorder stays open: a failure that is written to it later corrects the record.
func (m *Middleware[C]) Serve(c C, w http.ResponseWriter, r *http.Request, next func(recorder http.ResponseWriter)) Result {
	defer m.setRequest(c, r)
	call := &call[C]{context: c, next: next}
	call.request = r.WithContext(context.WithValue(r.Context(), callKey{}, call))
	m.handler.ServeHTTP(w, call.request)
	return call.result
}

// Discard is a writer that drops what it gets. Its value is its header.
type Discard http.Header

func (d Discard) Header() http.Header       { return http.Header(d) }
func (Discard) WriteHeader(int)             {}
func (Discard) Write(p []byte) (int, error) { return len(p), nil }
func (Discard) Flush()                      {}
