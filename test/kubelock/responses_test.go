//go:build unix

package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/kubelock"
)

// interceptor replaces some responses of the real server by those that it gives only under load or after a compaction.
type interceptor func(*http.Request) (*http.Response, error)

func (f interceptor) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func respond(code int, body string) *http.Response {
	return &http.Response{StatusCode: code, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
}

func isDryRun(r *http.Request) bool { return r.URL.Query().Has("dryRun") }

// intercepted returns a client whose requests pass f.
func intercepted(t *testing.T, namespace string, f interceptor) *pawl.Client {
	c := pawl.New(openWith(t, &http.Client{Transport: f}, kubelock.Options{Namespace: namespace, Retention: -1}))
	t.Cleanup(func() { c.Close() })
	return c
}

func TestRetryAfter(t *testing.T) {
	for _, code := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPatch} {
			t.Run(fmt.Sprint(code, "/", method), func(t *testing.T) {
				t.Parallel()
				var mu sync.Mutex
				var refused time.Time
				c := intercepted(t, newNamespace(t), func(r *http.Request) (*http.Response, error) {
					mu.Lock()
					refuse, watch := refused.IsZero() && r.Method == method && !isDryRun(r), r.URL.Query().Has("watch")
					if refuse {
						refused = time.Now()
					} else if since := time.Since(refused); !watch && since < time.Second {
						t.Errorf("%s %v after Retry-After: 1", r.Method, since)
					}
					mu.Unlock()
					if !refuse {
						return admin.Transport.RoundTrip(r)
					}
					res := respond(code, `{"kind":"Status","message":"too many requests, please try again later"}`)
					res.Header.Set("Retry-After", "1")
					return res, nil
				})
				if err := lockOnce(t, c, "x"); err != nil {
					t.Error(err)
				}
				testkit.Eventually(t, "the release", func() bool {
					info, err := c.Inspect(t.Context(), "x")
					return err == nil && len(info.Holders) == 0
				})
				mu.Lock()
				defer mu.Unlock()
				if refused.IsZero() {
					t.Error("no request was refused")
				}
			})
		}
	}
}

// A write that ends with a 500 or a 504 may have been applied.
func TestAppliedWriteFails(t *testing.T) {
	for _, code := range []int{http.StatusInternalServerError, http.StatusGatewayTimeout} {
		for _, method := range []string{http.MethodPost, http.MethodPatch} {
			var failed atomic.Bool
			c := intercepted(t, newNamespace(t), func(r *http.Request) (*http.Response, error) {
				res, err := admin.Transport.RoundTrip(r)
				if err != nil || r.Method != method || isDryRun(r) || failed.Swap(true) {
					return res, err
				}
				res.Body.Close()
				return respond(code, `{"kind":"Status","reason":"Timeout"}`), nil
			}).With(pawl.Options{TTL: time.Hour})
			l, err := c.Mutex("x").Lock(t.Context())
			if err != nil {
				t.Fatalf("%d after %s: %v", code, method, err)
			}
			l.Unlock() // It may report the failure.
			testkit.Eventually(t, "the release", func() bool {
				info, err := c.Inspect(t.Context(), "x")
				return err == nil && len(info.Holders) == 0
			})
		}
	}
}

// A 404 without its body, from a server that was killed while it sent it, does not mean that the URL is wrong.
func TestTruncatedNotFound(t *testing.T) {
	var truncated atomic.Bool
	c := intercepted(t, newNamespace(t), func(r *http.Request) (*http.Response, error) {
		if !truncated.Swap(true) {
			return respond(http.StatusNotFound, `{"kind":"Sta`), nil
		}
		return admin.Transport.RoundTrip(r)
	})
	if err := lockOnce(t, c, "x"); err != nil {
		t.Error(err)
	}
}

// A watch that has expired ends with a 410, as an ERROR event or as the status. One that times out just ends.
func TestExpiredWatch(t *testing.T) {
	const status = `{"kind":"Status","code":410,"reason":"Expired"}`
	ends := []*http.Response{respond(http.StatusOK, `{"type":"ERROR","object":`+status+`}`),
		respond(http.StatusGone, status), respond(http.StatusOK, "")}
	var watches atomic.Int32
	namespace := newNamespace(t)
	c := intercepted(t, namespace, func(r *http.Request) (*http.Response, error) {
		if r.URL.Query().Has("watch") {
			if n := int(watches.Add(1)); n <= len(ends) {
				return ends[n-1], nil
			}
		}
		return admin.Transport.RoundTrip(r)
	})
	l, err := c.With(pawl.Options{TTL: time.Hour}).Mutex("x").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a watch that lasts", func() bool { return int(watches.Load()) > len(ends) })
	if err := l.Err(); err != nil {
		t.Fatalf("the expired watch ended the lease: %v", err)
	}
	operator := intercepted(t, namespace, admin.Transport.RoundTrip)
	info, err := operator.Inspect(t.Context(), "x")
	if err != nil || len(info.Holders) != 1 {
		t.Fatal(info, err)
	}
	if err := operator.Steal(t.Context(), "x", info.Holders[0]); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the holder is notified", func() bool { return l.Err() != nil })
}

// A continue token that has expired is refused with 410 and a token for a newer snapshot.
func TestExpiredContinueToken(t *testing.T) {
	const names = 3
	var expired atomic.Int32
	c := intercepted(t, newNamespace(t), func(r *http.Request) (*http.Response, error) {
		query := r.URL.Query()
		token, renewed := strings.CutPrefix(query.Get("continue"), "renewed-")
		if token != "" && !renewed {
			expired.Add(1)
			return respond(http.StatusGone, `{"kind":"Status","metadata":{"continue":"renewed-`+token+`"}}`), nil
		}
		if query.Has("limit") {
			query.Set("continue", token)
			query.Set("limit", "2")
			r = r.Clone(r.Context())
			r.URL.RawQuery = query.Encode()
		}
		return admin.Transport.RoundTrip(r)
	})
	for i := range names {
		l, err := c.Mutex(fmt.Sprint("x", i)).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
	}
	found := 0
	for _, err := range c.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		found++
	}
	if found != names || expired.Load() == 0 {
		t.Errorf("listed %d of %d locks, after %d expired tokens", found, names, expired.Load())
	}
}

// net/http returns the cause of a cancelled context as the request's error. The caller chooses that cause, so it says
// nothing about whether a write was applied.
func TestCancelledWrite(t *testing.T) {
	causes := map[string]error{
		"dial error": &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("refused")}, // of another task of an errgroup
		"lost lease": &pawl.LostError{Name: "outer", Reason: pawl.Expired, Err: driver.ErrNotDone},
	}
	target, _ := url.Parse(server.URL)
	for name, cause := range causes {
		for _, phase := range []string{"header", "body"} {
			t.Run(name+"/"+phase, func(t *testing.T) {
				ctx, cancel := context.WithCancelCause(t.Context())
				defer cancel(nil)
				forward := httputil.NewSingleHostReverseProxy(target)
				forward.Transport = admin.Transport
				proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method != http.MethodPost {
						forward.ServeHTTP(w, r)
						return
					}
					forward.ServeHTTP(httptest.NewRecorder(), r)
					if phase == "header" {
						cancel(cause)
					} else {
						w.(http.Flusher).Flush()
					}
					<-r.Context().Done()
				}))
				defer proxy.Close()
				d, err := kubelock.New(&http.Client{Transport: interceptor(func(r *http.Request) (*http.Response, error) {
					res, err := proxy.Client().Transport.RoundTrip(r)
					if r.Method == http.MethodPost {
						cancel(cause)
					}
					return res, err
				})}, proxy.URL, kubelock.Options{Namespace: newNamespace(t), Retention: -1})
				if err != nil {
					t.Fatal(err)
				}
				defer d.Close()
				p, err := d.Enter(ctx, driver.Request{Notify: func(driver.Signal) {},
					Hold: driver.Hold{Kind: driver.Exclusive, Name: "x", ID: "a:1", Permits: 1, TTL: time.Hour}})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := p.Try(ctx, 1); err == nil || driver.Certain(err) {
					t.Errorf("Try returned %v, not an unknown outcome", err)
				}
				if err := p.Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				if r, err := d.Inspect(t.Context(), "x"); err != nil || len(r.Holds) > 0 {
					t.Errorf("%d holds after Leave, %v", len(r.Holds), err)
				}
			})
		}
	}
}
