// Package ginidempotency is the middleware of package [idempotency] for gin. It runs the handlers of a route once per
// Idempotency-Key, on all replicas, and replays their response to retries. That package describes the requests, the
// statuses and what is not guaranteed.
//
// # Order
//
// Add the middleware after authentication, and before anything that reads the body. Only what later handlers write is
// stored, so add middleware that turns c.Errors into responses after it. Such middleware may also stay in front of it,
// for other routes.
//
// # Handlers
//
// c.Request.Context() ends with the key's lease and after Options.Timeout, but not with a disconnect. c.Stream stops at
// the same time. Hijack is not supported.
//
// Handlers that call c.Error and set no status have failed with 500. So have those that set a status below 400 without a
// body, and then call both c.Error and c.Abort. After c.Error, the response is final: what earlier middleware writes is
// dropped, since a retry would not get it.
//
// A panic is stored as 500, and then reaches gin's recovery, which responds to that one request.
package ginidempotency

import (
	"net/http"
	"sync"

	"github.com/gin-gonic/gin"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/idempotency/internal/adapter"
)

// Middleware is [idempotency.Middleware] for gin. user returns the authenticated account, such as c.GetString("account").
// The result is safe for concurrent use. opts may be nil. Middleware does no I/O, and its only error is [pawl.ErrInvalid].
func Middleware(locks *pawl.Client, user func(*gin.Context) string, opts *idempotency.Options) (gin.HandlerFunc, error) {
	idempotent, err := adapter.New(locks, user, opts, func(c *gin.Context, r *http.Request) { c.Request = r })
	if err != nil {
		return nil, err
	}
	warnOfOrder := sync.OnceFunc(func() {
		locks.Logger().Warn("ginidempotency: a handler has called c.Error and written no body, and the response is sent " +
			"and stored so; if middleware turns errors into responses, add it after this middleware")
	})

	return func(c *gin.Context) {
		outer, earlierErrors := c.Writer, len(c.Errors)
		var inner *writer
		result := idempotent.Serve(c, outer, c.Request, func(recorder http.ResponseWriter) {
			inner = newWriter(c, recorder)
			runHandlers(c, inner)
		})

		switch {
		case result == adapter.Exempt:
			c.Next()
		case result == adapter.Skipped:
			c.Abort()
		case len(c.Errors) > earlierErrors:
			if inner.Size() <= 0 && inner.Status() >= http.StatusBadRequest {
				warnOfOrder()
			}
			c.Writer = finalWriter{outer}
		case !inner.Written():
			c.Writer = lateWriter{ResponseWriter: outer, recorder: inner.recorder}
		}
	}, nil
}

// runHandlers runs the remaining handlers with inner as their writer, and then writes the status that they have left.
func runHandlers(c *gin.Context, inner *writer) {
	outer, earlierErrors, returned := c.Writer, len(c.Errors), false
	defer func() {
		c.Writer = outer
		if !returned { // The panic is recorded as 500. Not every recovery sets that status, or stops the handlers.
			c.Status(http.StatusInternalServerError)
			c.Abort()
		}
	}()
	c.Writer = inner
	c.Next()
	returned = true

	responded := inner.chosen && !c.IsAborted()
	if len(c.Errors) > earlierErrors && !responded && inner.Status() < http.StatusBadRequest {
		inner.WriteHeader(http.StatusInternalServerError)
	}

	// Without a status, the middleware records 200, or an unknown outcome if the context has ended.
	if inner.chosen || inner.Status() != http.StatusOK && inner.ctx.Err() == nil {
		inner.WriteHeaderNow()
	}
}
