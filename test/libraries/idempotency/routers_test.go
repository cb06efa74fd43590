package frameworks

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	echo4 "github.com/labstack/echo/v4"
	echo4middleware "github.com/labstack/echo/v4/middleware"
	echo5 "github.com/labstack/echo/v5"
	echo5middleware "github.com/labstack/echo/v5/middleware"
)

type middleware = func(http.Handler) http.Handler

// payment is the work of a handler. With a receipt the handler responds with 201, and without one it stays silent.
type payment func(ctx context.Context, order string) (receipt string, err error)

// router serves POST /orders/ID in the usual style of a framework, with its recovery from panics.
type router func(middleware, payment) http.Handler

var routers = map[string]router{
	"http":  httpRouter,
	"chi":   chiRouter,
	"gin":   ginRouter,
	"echo4": echo4Router(Echo4),
	"echo5": echo5Router(Echo5),
}

var errDeclined = errors.New("declined")

func statusOf(err error) int {
	if errors.Is(err, errDeclined) {
		return http.StatusPaymentRequired
	}
	return http.StatusInternalServerError
}

func httpHandler(pay payment) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Order", r.PathValue("id"))
		receipt, err := pay(r.Context(), r.PathValue("id"))
		if err != nil {
			http.Error(w, err.Error(), statusOf(err))
		} else if receipt != "" {
			w.WriteHeader(http.StatusCreated)
			io.WriteString(w, receipt)
		}
	}
}

func httpRouter(idempotent middleware, pay payment) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{id}", httpHandler(pay))
	return chimiddleware.Recoverer(idempotent(mux))
}

func chiRouter(idempotent middleware, pay payment) http.Handler {
	r := chi.NewRouter()
	r.Use(chimiddleware.Recoverer, idempotent)
	r.Post("/orders/{id}", httpHandler(pay))
	return r
}

func ginEngine(handlers ...gin.HandlerFunc) *gin.Engine {
	gin.SetMode(gin.TestMode)
	r := gin.New()
	r.Use(gin.RecoveryWithWriter(nil))
	r.Use(handlers...)
	return r
}

// ginErrors is middleware that turns the errors of handlers into responses.
func ginErrors(c *gin.Context) {
	c.Next()
	if err := c.Errors.Last(); err != nil {
		c.JSON(statusOf(err), err)
	}
}

func ginRouter(idempotent middleware, pay payment) http.Handler {
	r := ginEngine(Gin(idempotent), ginErrors)
	r.POST("/orders/:id", func(c *gin.Context) {
		c.Header("Order", c.Param("id"))
		receipt, err := pay(c.Request.Context(), c.Param("id"))
		if err != nil {
			c.Error(err)
		} else if receipt != "" {
			c.String(http.StatusCreated, "%s", receipt)
		}
	})
	return r
}

func echo4Router(adapt func(middleware) echo4.MiddlewareFunc) router {
	return func(idempotent middleware, pay payment) http.Handler {
		e := echo4.New()
		e.Use(echo4middleware.Recover(), adapt(idempotent))
		e.POST("/orders/:id", func(c echo4.Context) error {
			c.Response().Header().Set("Order", c.Param("id"))
			receipt, err := pay(c.Request().Context(), c.Param("id"))
			if errors.Is(err, errDeclined) {
				return echo4.NewHTTPError(http.StatusPaymentRequired, "declined")
			}
			if receipt == "" {
				return err
			}
			return c.String(http.StatusCreated, receipt)
		})
		return e
	}
}

func echo5Router(adapt func(middleware) echo5.MiddlewareFunc) router {
	return func(idempotent middleware, pay payment) http.Handler {
		e := echo5.New()
		e.Use(echo5middleware.Recover(), adapt(idempotent))
		e.POST("/orders/:id", func(c *echo5.Context) error {
			c.Response().Header().Set("Order", c.Param("id"))
			receipt, err := pay(c.Request().Context(), c.Param("id"))
			if errors.Is(err, errDeclined) {
				return echo5.NewHTTPError(http.StatusPaymentRequired, "declined")
			}
			if receipt == "" {
				return err
			}
			return c.String(http.StatusCreated, receipt)
		})
		return e
	}
}
