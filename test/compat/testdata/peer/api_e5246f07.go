package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/pawl-lock/pawl/idempotency"
)

func init() {
	ops["job"] = job
	ops["post"] = post
}

// job returns the history of a job as JSON.
func job(ctx context.Context, q request) (response, error) {
	j, err := locks.Job(ctx, q.Name)
	if err != nil {
		return response{}, err
	}
	text, err := json.Marshal(j)
	return response{Value: string(text)}, err
}

// post sends the body q.Kind with the idempotency key q.Name to a handler that responds with q.Value. It returns the
// status, a header and the body of the response. A body that begins with "--A" is multipart, and the values "silent" and
// "redirect" make the handler behave so.
func post(ctx context.Context, q request) (r response, err error) {
	wrap, err := idempotency.Middleware(locks, func(*http.Request) string { return "ann" }, nil)
	if err != nil {
		return r, err
	}
	req := httptest.NewRequestWithContext(ctx, "POST", "/orders?shop=1", strings.NewReader(q.Kind))
	req.Header.Set("Idempotency-Key", q.Name)
	req.Header.Set("Content-Type", "text/plain")
	if strings.HasPrefix(q.Kind, "--A") {
		req.Header.Set("Content-Type", "multipart/form-data; boundary=A")
	}
	w := httptest.NewRecorder()
	wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		r.Ran = true
		w.Header().Set("Location", "/orders/"+q.Value)
		switch q.Value {
		case "silent":
		case "redirect":
			w.WriteHeader(http.StatusTemporaryRedirect)
		default:
			w.WriteHeader(http.StatusCreated)
			fmt.Fprint(w, q.Value)
		}
	})).ServeHTTP(w, req)
	r.Value = fmt.Sprintf("%d %s %s", w.Code, w.Header().Get("Location"), w.Body)
	return r, nil
}
