package frameworks

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/go-chi/chi/v5"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	echo4 "github.com/labstack/echo/v4"
	echo4middleware "github.com/labstack/echo/v4/middleware"
	echo5 "github.com/labstack/echo/v5"
	echo5middleware "github.com/labstack/echo/v5/middleware"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/internal/tests/adaptertest"
)

func TestHTTP(t *testing.T) { adaptertest.Run(t, withMiddleware(httpRouter)) }
func TestChi(t *testing.T)  { adaptertest.Run(t, withMiddleware(chiRouter)) }

// A retry that arrives after the response gets its status.
func TestEchoWithoutItsModule(t *testing.T) {
	for framework, route := range map[string]router{"echo4": echo4Router, "echo5": echo5Router} {
		for name, o := range adaptertest.Outcomes {
			adaptertest.InFakeTime(t, framework+"/"+name, func(t *testing.T, locks *pawl.Client) {
				runs := 0
				h := withMiddleware(route).Must(t, locks, o.Payment(&runs))
				adaptertest.Post(t, h, "/orders/7", "k", o.Status)
				adaptertest.Post(t, h, "/orders/7", "k", o.Status)
				adaptertest.WantRuns(t, runs, 1)
			})
		}
	}
}

type middleware = func(http.Handler) http.Handler

// router is an adaptertest.Router that takes the middleware for net/http.
type router func(middleware, adaptertest.Payment) http.Handler

func withMiddleware(route router) adaptertest.Router {
	return func(locks *pawl.Client, opts *idempotency.Options, pay adaptertest.Payment) (http.Handler, error) {
		idempotent, err := idempotency.Middleware(locks, func(r *http.Request) string { return r.Header.Get("User") }, opts)
		if err != nil {
			return nil, err
		}
		return route(idempotent, pay), nil
	}
}

func httpHandler(pay adaptertest.Payment) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Order", r.PathValue("id"))
		receipt, err := pay(r.Context(), r.PathValue("id"))
		if err != nil {
			http.Error(w, err.Error(), adaptertest.StatusOf(err))
		} else if receipt != "" {
			w.WriteHeader(http.StatusCreated)
			io.WriteString(w, receipt)
		}
	}
}

func httpRouter(idempotent middleware, pay adaptertest.Payment) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{id}", httpHandler(pay))
	return chimiddleware.Recoverer(idempotent(mux))
}

func chiRouter(idempotent middleware, pay adaptertest.Payment) http.Handler {
	r := chi.NewRouter()
	r.Use(chimiddleware.Recoverer, idempotent)
	r.Post("/orders/{id}", httpHandler(pay))
	return r
}

func echo4Router(idempotent middleware, pay adaptertest.Payment) http.Handler {
	e := echo4.New()
	e.Use(echo4middleware.Recover(), echo4.WrapMiddleware(idempotent))
	e.POST("/orders/:id", func(c echo4.Context) error {
		c.Response().Header().Set("Order", c.Param("id"))
		receipt, err := pay(c.Request().Context(), c.Param("id"))
		if errors.Is(err, adaptertest.ErrDeclined) {
			return echo4.NewHTTPError(http.StatusPaymentRequired, "declined")
		}
		if receipt == "" {
			return err
		}
		return c.String(http.StatusCreated, receipt)
	})
	return e
}

func echo5Router(idempotent middleware, pay adaptertest.Payment) http.Handler {
	e := echo5.New()
	e.Use(echo5middleware.Recover(), echo5.WrapMiddleware(idempotent))
	e.POST("/orders/:id", func(c *echo5.Context) error {
		c.Response().Header().Set("Order", c.Param("id"))
		receipt, err := pay(c.Request().Context(), c.Param("id"))
		if errors.Is(err, adaptertest.ErrDeclined) {
			return echo5.NewHTTPError(http.StatusPaymentRequired, "declined")
		}
		if receipt == "" {
			return err
		}
		return c.String(http.StatusCreated, receipt)
	})
	return e
}
