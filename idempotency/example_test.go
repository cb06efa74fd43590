package idempotency_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/memlock"
)

func ExampleMiddleware() {
	locks := pawl.New(memlock.New())
	defer locks.Close()

	user := func(*http.Request) string { return "ann" } // from your authentication
	idempotent, err := idempotency.Middleware(locks, user, nil)
	if err != nil {
		log.Fatal(err)
	}
	charges := 0
	handler := idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		charges++
		w.WriteHeader(http.StatusCreated)
	}))

	for _, body := range []string{"amount=10", "amount=10", "amount=999"} {
		r := httptest.NewRequest("POST", "/charges", strings.NewReader(body))
		r.Header.Set("Idempotency-Key", `"5f0c7d1e"`)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		fmt.Printf("%d, replayed %q, %d charge\n", w.Code, w.Header().Get("Idempotent-Replayed"), charges)
	}
	// Output:
	// 201, replayed "", 1 charge
	// 201, replayed "true", 1 charge
	// 422, replayed "", 1 charge
}
