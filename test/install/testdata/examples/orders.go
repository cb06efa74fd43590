package main

import (
	"fmt"
	"net/http/httptest"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

var orders int

func newOrder() string {
	orders++
	return fmt.Sprint("order ", orders)
}

// main sends a request, its retry and another request.
func main() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	handler := routes(locks)

	for _, key := range []string{"a", "a", "b"} {
		r := httptest.NewRequest("POST", "/orders", nil)
		r.Header.Set("Idempotency-Key", key)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Println(w.Code, w.Body)
	}
}
