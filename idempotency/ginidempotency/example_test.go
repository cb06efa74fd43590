package ginidempotency_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/gin-gonic/gin"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency/ginidempotency"
	"github.com/pawl-lock/pawl/memlock"
)

func ExampleMiddleware() {
	locks := pawl.New(memlock.New())
	defer locks.Close()

	gin.SetMode(gin.ReleaseMode)
	router := gin.New()
	authenticate := func(c *gin.Context) { c.Set("account", "ann") }
	orders := 0
	createOrder := func(c *gin.Context) {
		orders++
		c.String(http.StatusCreated, "order %d", orders)
	}

	user := func(c *gin.Context) string { return c.GetString("account") } // set by authenticate
	idempotent, err := ginidempotency.Middleware(locks, user, nil)
	if err != nil {
		log.Fatal(err)
	}
	router.POST("/orders", authenticate, idempotent, createOrder)

	for _, key := range []string{"5f0c7d1e", "5f0c7d1e", "93b2a6c4"} {
		r := httptest.NewRequest("POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", key)
		w := httptest.NewRecorder()
		router.ServeHTTP(w, r)
		fmt.Println(w.Code, w.Body)
	}
	// Output:
	// 201 order 1
	// 201 order 1
	// 201 order 2
}
