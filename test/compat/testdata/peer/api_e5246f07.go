package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
)

func init() {
	ops["job"] = job
	ops["node"] = node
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

// quarter is the period of a job whose latest tick stays the same during a test.
const quarter = 90 * 24 * time.Hour

// node runs a job that fails, until it has run its latest tick or found it recorded, and for q.Wait longer.
func node(ctx context.Context, q request) (r response, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	watched := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
		if e.Op == pawl.Done || e.Op == pawl.Released && e.Name == q.Name {
			time.AfterFunc(q.Wait, stop)
		}
	}})
	err = watched.Schedule(q.Name, quarter).Run(ctx, func(context.Context) error {
		r.Ran = true
		return errors.New("no paper")
	})
	if errors.Is(err, context.Canceled) {
		return r, nil
	}
	return r, err
}

// post sends the body q.Kind with the idempotency key q.Name to a handler that responds with q.Value. It returns the
// status, a header and the body of the response. A body that begins with "--A" is multipart, and the values "silent",
// "fail" and "redirect" make the handler behave so.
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
		case "fail":
			w.WriteHeader(http.StatusGatewayTimeout)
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
