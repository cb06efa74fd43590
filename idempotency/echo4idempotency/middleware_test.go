package echo4idempotency_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/labstack/echo/v4"
	"github.com/labstack/echo/v4/middleware"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/idempotency/echo4idempotency"
	"github.com/pawl-lock/pawl/internal/tests/adaptertest"
)

var errDeclined = echo.NewHTTPError(http.StatusPaymentRequired, "declined")

func account(c echo.Context) string { return c.Get("account").(string) }

// around returns middleware that calls f.
func around(f func(c echo.Context, next echo.HandlerFunc) error) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error { return f(c, next) }
	}
}

// newEcho returns a server with recovery and authentication.
func newEcho() *echo.Echo {
	e := echo.New()
	e.Logger.SetOutput(io.Discard)
	e.Use(middleware.Recover(), around(func(c echo.Context, next echo.HandlerFunc) error {
		c.Set("account", c.Request().Header.Get("User"))
		return next(c)
	}))
	return e
}

// serve returns a server whose route / has outer, the middleware and handler.
func serve(t *testing.T, locks *pawl.Client, handler echo.HandlerFunc, outer ...echo.MiddlewareFunc) *echo.Echo {
	idempotent, err := echo4idempotency.Middleware(locks, account, adaptertest.Options)
	if err != nil {
		t.Fatal(err)
	}
	e := newEcho()
	e.Use(outer...)
	e.Any("/", handler, idempotent)
	return e
}

func decline(echo.Context) error    { return errDeclined }
func staySilent(echo.Context) error { return nil }

func timeOut(c echo.Context) error {
	<-c.Request().Context().Done()
	return nil
}

func TestSharedCases(t *testing.T) {
	adaptertest.Run(t, func(locks *pawl.Client, opts *idempotency.Options, pay adaptertest.Payment) (http.Handler, error) {
		idempotent, err := echo4idempotency.Middleware(locks, account, opts)
		if err != nil {
			return nil, err
		}
		e := newEcho()
		e.Use(idempotent)
		e.POST("/orders/:id", func(c echo.Context) error {
			c.Response().Header().Set("Order", c.Param("id"))
			receipt, err := pay(c.Request().Context(), c.Param("id"))
			if errors.Is(err, adaptertest.ErrDeclined) {
				return errDeclined
			}
			if receipt == "" {
				return err
			}
			return c.String(http.StatusCreated, receipt)
		})
		return e, nil
	})
}

// responses are handlers with their status.
var responses = map[string]struct {
	handler echo.HandlerFunc
	status  int
}{
	"error":                       {decline, 402},
	"silence":                     {staySilent, 200},
	"timeout":                     {timeOut, 500},
	"NoContent":                   {func(c echo.Context) error { return c.NoContent(204) }, 204},
	"Redirect":                    {func(c echo.Context) error { return c.Redirect(303, "/done") }, 303},
	"JSON that cannot be encoded": {func(c echo.Context) error { return c.JSON(200, make(chan int)) }, 500},
	"error after the response": {func(c echo.Context) error {
		c.String(201, "paid")
		return errors.New("no mail was sent")
	}, 201},
	"Flush": {func(c echo.Context) error {
		c.Response().WriteHeader(202)
		return http.NewResponseController(c.Response()).Flush()
	}, 202},
	"Hijack": {func(c echo.Context) error {
		_, _, err := http.NewResponseController(c.Response()).Hijack()
		return err
	}, 500},
}

func TestRetryGetsTheSameResponse(t *testing.T) {
	for name, want := range responses {
		adaptertest.InFakeTime(t, name, func(t *testing.T, locks *pawl.Client) {
			logger := around(func(c echo.Context, next echo.HandlerFunc) error {
				request := c.Request()
				err := next(c)
				response := c.Response()
				if c.Request() != request || response.Status != want.status {
					t.Errorf("outer middleware has its request: %v, and the status %d", c.Request() == request, response.Status)
				}
				return err
			})
			adaptertest.PostTwice(t, serve(t, locks, want.handler, logger), want.status)
		})
	}
}

func TestCompressionOutside(t *testing.T) {
	for name, want := range responses {
		adaptertest.InFakeTime(t, name, func(t *testing.T, locks *pawl.Client) {
			e := serve(t, locks, want.handler, middleware.Gzip())
			adaptertest.PostTwice(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Header.Set("Accept-Encoding", "gzip")
				e.ServeHTTP(w, r)
			}), want.status)
		})
	}
}

func TestErrorHandlerThatIgnoresACommittedResponse(t *testing.T) {
	adaptertest.InFakeTime(t, "402", func(t *testing.T, locks *pawl.Client) {
		var logged error
		e := serve(t, locks, decline, around(func(c echo.Context, next echo.HandlerFunc) error {
			err := next(c)
			logged = errors.Join(logged, err)
			return err
		}))
		e.HTTPErrorHandler = func(_ error, c echo.Context) { c.String(402, "declined") }

		if body := adaptertest.PostTwice(t, e, 402); body != "declined" {
			t.Errorf("got %q", body)
		}
		if !errors.Is(logged, errDeclined) {
			t.Errorf("outer middleware has got the error %v", logged)
		}
	})
}

func TestErrorHandlerThatWritesNothingAtFirst(t *testing.T) {
	adaptertest.InFakeTime(t, "402", func(t *testing.T, locks *pawl.Client) {
		e := serve(t, locks, func(echo.Context) error { return adaptertest.ErrDeclined }, around(func(c echo.Context, next echo.HandlerFunc) error {
			if err := next(c); err != nil {
				return errDeclined
			}
			return nil
		}))
		e.HTTPErrorHandler = func(err error, c echo.Context) {
			if errors.Is(err, errDeclined) {
				c.NoContent(402)
			}
		}
		adaptertest.Post(t, e, "/", "k", 402)
		adaptertest.Post(t, e, "/", "k", 402)
	})
}

func TestOuterFailureAfterSilenceIsReplayed(t *testing.T) {
	adaptertest.InFakeTime(t, "402", func(t *testing.T, locks *pawl.Client) {
		e := serve(t, locks, func(c echo.Context) error {
			c.Set("failure", errDeclined)
			return nil
		}, around(func(c echo.Context, next echo.HandlerFunc) error {
			next(c)
			err, _ := c.Get("failure").(error)
			return err
		}))
		adaptertest.Post(t, e, "/", "k", 402)
		adaptertest.Post(t, e, "/", "k", 402)
	})
}

func TestPanicAfterTheResponse(t *testing.T) {
	adaptertest.InFakeTime(t, "500", func(t *testing.T, locks *pawl.Client) {
		e := serve(t, locks, func(c echo.Context) error {
			c.String(201, "paid")
			panic("a test of recovery")
		})
		adaptertest.Post(t, e, "/", "k", 500)
		adaptertest.Post(t, e, "/", "k", 500)
	})
}

func TestExemptRequestIsLeftAlone(t *testing.T) {
	adaptertest.InFakeTime(t, "GET", func(t *testing.T, locks *pawl.Client) {
		e := serve(t, locks, decline, around(func(c echo.Context, next echo.HandlerFunc) error {
			return c.String(404, next(c).Error())
		}))
		adaptertest.Send(t, e, httptest.NewRequest("GET", "/", nil), 404)
	})
}

func TestUserFunction(t *testing.T) {
	adaptertest.InFakeTime(t, "is nil", func(t *testing.T, locks *pawl.Client) {
		_, err := echo4idempotency.Middleware(locks, nil, nil)
		adaptertest.WantInvalid(t, err, "a function that returns the user")
	})
	adaptertest.InFakeTime(t, "reads the body", func(t *testing.T, locks *pawl.Client) {
		idempotent, err := echo4idempotency.Middleware(locks, func(c echo.Context) string { return c.FormValue("account") }, nil)
		if err != nil {
			t.Fatal(err)
		}
		e := newEcho()
		e.POST("/", func(c echo.Context) error { return c.Stream(200, "text/plain", c.Request().Body) }, idempotent)
		if body := adaptertest.PostTwice(t, e, 200); body != "account=ann" {
			t.Errorf("the handler has read %q", body)
		}
	})
}
