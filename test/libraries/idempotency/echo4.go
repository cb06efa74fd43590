package frameworks

import (
	"net/http"

	"github.com/labstack/echo/v4"
)

// Echo4 adapts the result of idempotency.Middleware to echo v4. It turns a handler's error into a response before that
// is recorded. It also returns the error, for loggers, so a custom HTTPErrorHandler must skip a committed response, as
// echo's own does.
func Echo4(idempotent func(http.Handler) http.Handler) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		wrapped := echo.WrapMiddleware(idempotent)(func(c echo.Context) error {
			err := next(c)
			if err != nil {
				c.Error(err)
			}
			return err
		})
		return func(c echo.Context) error {
			// Outer middleware gets its own request and response back, also after a panic.
			defer c.SetRequest(c.Request())
			defer c.SetResponse(c.Response())
			return wrapped(c)
		}
	}
}
