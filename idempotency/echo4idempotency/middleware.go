// Package echo4idempotency is the middleware of package [idempotency] for echo v4. It runs a handler once per
// Idempotency-Key, on all replicas, and replays its response to retries. That package describes the requests, the
// statuses and what is not guaranteed.
//
// # Order
//
// Add the middleware after authentication, and before anything that reads the body. Only what later handlers write is
// stored, so add middleware that translates errors after it.
//
// # Handlers
//
// c.Request().Context() ends with the key's lease and after Options.Timeout, but not with a disconnect. Hijack is not
// supported.
//
// A handler's error is passed to the HTTPErrorHandler at once, so that its response is stored. The error is then
// returned, for loggers. So echo calls the HTTPErrorHandler again, with a committed response, which it should skip as
// echo's own does. What it writes then is dropped, unless earlier middleware has put another response back into c.
//
// A panic is stored as 500, and then reaches echo's Recover, which responds to that one request.
package echo4idempotency

import (
	"net/http"

	"github.com/labstack/echo/v4"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/idempotency/internal/adapter"
)

// Middleware is [idempotency.Middleware] for echo. user returns the authenticated account, which it may read with c.Get.
// The result is safe for concurrent use. opts may be nil. Middleware does no I/O, and its only error is [pawl.ErrInvalid].
func Middleware(locks *pawl.Client, user func(echo.Context) string, opts *idempotency.Options) (echo.MiddlewareFunc, error) {
	idempotent, err := adapter.New(locks, user, opts, echo.Context.SetRequest)
	if err != nil {
		return nil, err
	}
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error { return serve(c, idempotent, next) }
	}, nil
}

func serve(c echo.Context, idempotent *adapter.Middleware[echo.Context], next echo.HandlerFunc) (err error) {
	outer := c.Response()
	var inner *echo.Response
	result := idempotent.Serve(c, outer, c.Request(), func(recorder http.ResponseWriter) {
		inner = echo.NewResponse(recorder, c.Echo())
		inner.Status = outer.Status
		c.SetResponse(inner)
		defer c.SetResponse(outer) // also for the recovery from a panic
		if err = next(c); err != nil {
			c.Error(err)
		}
	})

	switch {
	case result == adapter.Exempt:
		return next(c)
	case result == adapter.Skipped:
		return nil
	case err != nil && inner.Committed: // A retry would not get a second response to the error.
		inner.Writer = adapter.Discard(outer.Header().Clone())
		c.SetResponse(inner)
	case !outer.Committed: // The silence is recorded as 200, which an error of earlier middleware must correct.
		c.SetResponse(inner)
	}
	return err
}
