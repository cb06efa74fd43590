// Package adaptertest has the cases that the idempotency middleware must pass in every framework, and helpers for the
// other tests of the modules for gin and echo.
package adaptertest

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/memlock"
)

// Payment is the work of a handler.
type Payment func(ctx context.Context, order string) (receipt string, err error)

// Router serves POST /orders/ID in the usual style of a framework, with its recovery from panics. Its authentication
// accepts the header User. Its handler sets the header Order to the ID, and calls pay with the request's context. It
// responds with 201 and the receipt, or with [StatusOf] the error. Without either, it stays silent.
type Router func(locks *pawl.Client, opts *idempotency.Options, pay Payment) (http.Handler, error)

// ErrDeclined is a failure that the handlers expect.
var ErrDeclined = errors.New("declined")

// StatusOf returns the status for the error of a [Payment].
func StatusOf(err error) int {
	if errors.Is(err, ErrDeclined) {
		return http.StatusPaymentRequired
	}
	return http.StatusInternalServerError
}

// Options are those of all tests.
var Options = &idempotency.Options{Timeout: time.Second, OptionalKey: true}

// InFakeTime runs a subtest with a new client.
func InFakeTime(t *testing.T, name string, test func(*testing.T, *pawl.Client)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
			defer locks.Close()
			test(t, locks)
		})
	})
}

// NewRequest returns a POST of the user ann with a form, and without a key if that is empty.
func NewRequest(path, key string) *http.Request {
	r := httptest.NewRequest("POST", path, strings.NewReader("account=ann"))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("User", "ann")
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	return r
}

// Send serves r, and checks the status.
func Send(t *testing.T, h http.Handler, r *http.Request, status int) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != status {
		t.Errorf("%s %s: got %d %q, want %d", r.Method, r.URL, w.Code, w.Body, status)
	}
	return w
}

// Post sends a [NewRequest].
func Post(t *testing.T, h http.Handler, path, key string, status int) *httptest.ResponseRecorder {
	t.Helper()
	return Send(t, h, NewRequest(path, key), status)
}

// PostTwice sends a request to / and its retry, which must get the same response. It returns the body.
func PostTwice(t *testing.T, h http.Handler, status int) string {
	t.Helper()
	first := Post(t, h, "/", "k", status)
	retry := Post(t, h, "/", "k", status)
	if first.Body.String() != retry.Body.String() {
		t.Errorf("the response is %q, and that of its retry %q", first.Body, retry.Body)
	}
	return first.Body.String()
}

// WantRuns checks how often a handler has run.
func WantRuns(t *testing.T, got, want int) {
	t.Helper()
	if got > want {
		t.Errorf("VIOLATION: the handler ran %d times, want %d", got, want)
	} else if got < want {
		t.Errorf("the handler ran %d times, want %d", got, want)
	}
}

// WantInvalid checks that err is ErrInvalid, and names its cause.
func WantInvalid(t *testing.T, err error, cause string) {
	t.Helper()
	if !errors.Is(err, pawl.ErrInvalid) || !strings.Contains(err.Error(), cause) {
		t.Errorf("got %v, want ErrInvalid with %q", err, cause)
	}
}

// Run runs all cases.
func Run(t *testing.T, route Router) {
	for name, o := range Outcomes {
		InFakeTime(t, "retries/"+name, func(t *testing.T, locks *pawl.Client) { route.testRetries(t, locks, name, o) })
	}
	InFakeTime(t, "refused and exempt requests", route.testRefusedAndExempt)
	InFakeTime(t, "keys belong to a user", route.testUsers)
	InFakeTime(t, "context of the handler", route.testContext)
	InFakeTime(t, "bad arguments", route.testBadArguments)
}

// Must calls route with [Options].
func (route Router) Must(t *testing.T, locks *pawl.Client, pay Payment) http.Handler {
	t.Helper()
	h, err := route(locks, Options, pay)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func succeed(_ context.Context, order string) (string, error) { return "paid " + order, nil }
func staySilent(context.Context, string) (string, error)      { return "", nil }
func decline(context.Context, string) (string, error)         { return "", ErrDeclined }
func fail(context.Context, string) (string, error)            { return "", errors.New("no database") }
func crash(context.Context, string) (string, error)           { panic("a test of recovery") }

func timeOut(ctx context.Context, _ string) (string, error) {
	<-ctx.Done()
	return "", nil
}

// Outcome is what the first run of a handler does, and the status that its request and the retries get.
type Outcome struct {
	pay    Payment
	Status int
}

// Outcomes are the ways in which a handler can end.
var Outcomes = map[string]Outcome{
	"success":  {succeed, 201},
	"silence":  {staySilent, 200},
	"declined": {decline, 402},
	"failure":  {fail, 500},
	"panic":    {crash, 500},
	"timeout":  {timeOut, 500},
}

// Payment returns work that counts its runs. The first has the outcome o, and later ones succeed.
func (o Outcome) Payment(runs *int) Payment {
	return func(ctx context.Context, order string) (string, error) {
		*runs++
		time.Sleep(time.Millisecond)
		if *runs == 1 {
			return o.pay(ctx, order)
		}
		return succeed(ctx, order)
	}
}

// One retry arrives during the first run, and one after it.
func (route Router) testRetries(t *testing.T, locks *pawl.Client, name string, o Outcome) {
	runs := 0
	h := route.Must(t, locks, o.Payment(&runs))
	var recorded *httptest.ResponseRecorder
	var first sync.WaitGroup
	first.Go(func() { recorded = Post(t, h, "/orders/7", "k", o.Status) })
	synctest.Wait()
	concurrent := Post(t, h, "/orders/7", "k", o.Status)
	first.Wait()
	if name == "panic" { // The framework responds to the first request.
		recorded = concurrent
	}

	replay := Post(t, h, "/orders/7", "k", o.Status)
	WantRuns(t, runs, 1)
	if body := replay.Body.String(); body != recorded.Body.String() || o.Status == 201 && body != "paid 7" {
		t.Errorf("the response is %q, and its replay %q", recorded.Body, body)
	}
	for _, w := range []*httptest.ResponseRecorder{recorded, replay} {
		if header := w.Result().Header; header.Get("Order") != "7" && name != "panic" && name != "timeout" {
			t.Errorf("the handler's header is not in %v", header)
		}
	}
}

func (route Router) testRefusedAndExempt(t *testing.T, locks *pawl.Client) {
	runs := 0
	h := route.Must(t, locks, Outcomes["declined"].Payment(&runs))
	Post(t, h, "/nowhere", "k", 404)
	Post(t, h, "/nowhere", "k", 404)
	Post(t, h, "/orders/7", "k", 422)
	Post(t, h, "/orders/7", "not a key", 400)
	WantRuns(t, runs, 0)

	Post(t, h, "/orders/7", "", 402)
	Post(t, h, "/orders/7", "", 201)
	WantRuns(t, runs, 2)
}

func (route Router) testUsers(t *testing.T, locks *pawl.Client) {
	runs := 0
	h := route.Must(t, locks, Outcomes["declined"].Payment(&runs))
	postAs := func(user string, status int) {
		r := NewRequest("/orders/7", "k")
		r.Header.Set("User", user)
		Send(t, h, r, status)
	}

	for range 2 {
		postAs("ann", 402)
		postAs("bob", 201)
		postAs("", 403)
	}
	WantRuns(t, runs, 2)
}

// The context has the values of the request's, outlasts a disconnect, and ends with the key's lease.
func (route Router) testContext(t *testing.T, locks *pawl.Client) {
	type traceKey struct{}
	ctx, disconnect := context.WithCancel(context.WithValue(t.Context(), traceKey{}, "trace"))
	defer disconnect()
	var closing sync.WaitGroup
	defer closing.Wait()

	h := route.Must(t, locks, func(ctx context.Context, _ string) (string, error) {
		disconnect()
		synctest.Wait()
		if ctx.Err() != nil || ctx.Value(traceKey{}) != "trace" {
			t.Errorf("after a disconnect, the context has the error %v and the value %v", ctx.Err(), ctx.Value(traceKey{}))
		}

		closing.Go(func() { locks.Close() })
		<-ctx.Done()
		if cause := context.Cause(ctx); !errors.Is(cause, pawl.ErrClosed) {
			t.Errorf("the context has ended with %v, want ErrClosed", cause)
		}
		return "", ctx.Err()
	})
	Send(t, h, NewRequest("/orders/7", "k").WithContext(ctx), 500)
}

func (route Router) testBadArguments(t *testing.T, locks *pawl.Client) {
	_, err := route(nil, nil, succeed)
	WantInvalid(t, err, "needs a client")
	_, err = route(locks, &idempotency.Options{Window: 24}, succeed)
	WantInvalid(t, err, "Options.Window")
}
