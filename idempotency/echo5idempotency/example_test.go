package echo5idempotency_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/labstack/echo/v5"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency/echo5idempotency"
	"github.com/pawl-lock/pawl/memlock"
)

func ExampleMiddleware() {
	locks := pawl.New(memlock.New())
	defer locks.Close()

	e := echo.New()
	authenticate := func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) error {
			c.Set("account", "ann")
			return next(c)
		}
	}
	orders := 0
	createOrder := func(c *echo.Context) error {
		orders++
		return c.String(http.StatusCreated, fmt.Sprint("order ", orders))
	}

	user := func(c *echo.Context) string { return c.Get("account").(string) } // set by authenticate
	idempotent, err := echo5idempotency.Middleware(locks, user, nil)
	if err != nil {
		log.Fatal(err)
	}
	e.POST("/orders", createOrder, authenticate, idempotent)

	for _, key := range []string{"5f0c7d1e", "5f0c7d1e", "93b2a6c4"} {
		r := httptest.NewRequest("POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", key)
		w := httptest.NewRecorder()
		e.ServeHTTP(w, r)
		fmt.Println(w.Code, w.Body)
	}
	// Output:
	// 201 order 1
	// 201 order 1
	// 201 order 2
}
