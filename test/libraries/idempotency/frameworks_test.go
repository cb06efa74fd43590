package frameworks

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

	"github.com/gin-gonic/gin"
	echo4 "github.com/labstack/echo/v4"
	echo5 "github.com/labstack/echo/v5"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/memlock"
)

const timeout = time.Second

// inFakeTime runs a subtest with new middleware.
func inFakeTime(t *testing.T, name string, test func(*testing.T, middleware)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
			defer locks.Close()
			idempotent, err := idempotency.Middleware(locks, func(*http.Request) string { return "ann" },
				&idempotency.Options{Timeout: timeout, OptionalKey: true})
			if err != nil {
				t.Fatal(err)
			}
			test(t, idempotent)
		})
	})
}

// post sends a request, without a key if that is empty, and checks the status.
func post(t *testing.T, h http.Handler, path, key string, status int) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest("POST", path, strings.NewReader("{}"))
	if key != "" {
		r.Header.Set("Idempotency-Key", key)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != status {
		t.Errorf("POST %s: got %d %q, want %d", path, w.Code, w.Body, status)
	}
	return w
}

func wantRuns(t *testing.T, got, want int) {
	t.Helper()
	if got > want {
		t.Errorf("VIOLATION: the handler ran %d times, want %d", got, want)
	} else if got < want {
		t.Errorf("the handler ran %d times, want %d", got, want)
	}
}

func succeed(_ context.Context, order string) (string, error) { return "paid " + order, nil }
func staySilent(context.Context, string) (string, error)      { return "", nil }
func decline(context.Context, string) (string, error)         { return "", errDeclined }
func fail(context.Context, string) (string, error)            { return "", errors.New("no database") }
func crash(context.Context, string) (string, error)           { panic("a test of recovery") }

func timeOut(ctx context.Context, _ string) (string, error) {
	<-ctx.Done()
	return "", nil
}

// outcome is what a request and its retry get if the first run does pay, and later ones succeed.
type outcome struct {
	pay                payment
	first, retry, runs int
}

func (o outcome) payment(runs *int) payment {
	return func(ctx context.Context, order string) (string, error) {
		*runs++
		time.Sleep(time.Millisecond)
		if *runs == 1 {
			return o.pay(ctx, order)
		}
		return succeed(ctx, order)
	}
}

var outcomes = map[string]outcome{
	"success":  {succeed, 201, 201, 1},
	"silence":  {staySilent, 200, 200, 1},
	"declined": {decline, 402, 402, 1},
	"failure":  {fail, 500, 500, 1},
	"panic":    {crash, 500, 500, 1},
	"timeout":  {timeOut, 500, 500, 1},
}

// One retry arrives during the first run, and one after it.
func TestRetries(t *testing.T) {
	for framework, route := range routers {
		for name, o := range outcomes {
			inFakeTime(t, framework+"/"+name, func(t *testing.T, idempotent middleware) {
				runs := 0
				h := route(idempotent, o.payment(&runs))
				var recorded *httptest.ResponseRecorder
				var first sync.WaitGroup
				first.Go(func() { recorded = post(t, h, "/orders/7", "k", o.first) })
				synctest.Wait()
				concurrent := post(t, h, "/orders/7", "k", o.retry)
				first.Wait()
				if name == "panic" { // The framework responds to the first request.
					recorded = concurrent
				}
				replay := post(t, h, "/orders/7", "k", o.retry)
				wantRuns(t, runs, o.runs)
				if body := replay.Body.String(); body != recorded.Body.String() || o.retry == 201 && body != "paid 7" {
					t.Errorf("the response is %q, and its replay %q", recorded.Body, body)
				}
				for _, w := range []*httptest.ResponseRecorder{recorded, replay} {
					if header := w.Result().Header; header.Get("Order") != "7" && name != "panic" && name != "timeout" {
						t.Errorf("the handler's header is not in %v", header)
					}
				}
			})
		}
	}
}

func TestRefusedAndExemptRequests(t *testing.T) {
	for framework, route := range routers {
		inFakeTime(t, framework, func(t *testing.T, idempotent middleware) {
			runs := 0
			h := route(idempotent, outcomes["declined"].payment(&runs))
			post(t, h, "/nowhere", "k", 404)
			post(t, h, "/nowhere", "k", 404)
			post(t, h, "/orders/7", "k", 422)
			post(t, h, "/orders/7", "not a key", 400)
			wantRuns(t, runs, 0)
			post(t, h, "/orders/7", "", 402)
			post(t, h, "/orders/7", "", 201)
			wantRuns(t, runs, 2)
		})
	}
}

func TestEchoWithoutTheAdapter(t *testing.T) {
	for framework, route := range map[string]router{
		"echo4": echo4Router(echo4.WrapMiddleware),
		"echo5": echo5Router(echo5.WrapMiddleware),
	} {
		for name, o := range outcomes {
			inFakeTime(t, framework+"/"+name, func(t *testing.T, idempotent middleware) {
				runs := 0
				h := route(idempotent, o.payment(&runs))
				post(t, h, "/orders/7", "k", o.first)
				post(t, h, "/orders/7", "k", o.retry)
				wantRuns(t, runs, o.runs)
			})
		}
	}
}

func TestGinResponses(t *testing.T) {
	next := (*gin.Context).Next
	for name, want := range map[string]struct {
		outer, handler gin.HandlerFunc
		status, runs   int
	}{
		"Status":           {next, func(c *gin.Context) { c.Status(204) }, 204, 1},
		"AbortWithStatus":  {next, func(c *gin.Context) { c.AbortWithStatus(402) }, 402, 1},
		"AbortWithError":   {ginErrors, func(c *gin.Context) { c.AbortWithError(402, errDeclined) }, 402, 1},
		"Redirect":         {next, func(c *gin.Context) { c.Redirect(303, "/done") }, 303, 1},
		"Error, unhandled": {next, func(c *gin.Context) { c.Error(errDeclined) }, 500, 1},
		"Retry-After": {next, func(c *gin.Context) {
			c.Header("Retry-After", "1")
			c.AbortWithStatus(503)
		}, 503, 2},
		"Error of outer middleware": {func(c *gin.Context) { c.Error(errDeclined) }, next, 200, 1},
		"Error after the response": {next, func(c *gin.Context) {
			c.JSON(201, "paid")
			c.Error(errors.New("no mail was sent"))
		}, 201, 1},
		"Error after a bare status": {next, func(c *gin.Context) {
			c.Status(204)
			c.Error(errors.New("no mail was sent"))
		}, 204, 1},
		"Error, with a default status": {func(c *gin.Context) { c.Status(201) },
			func(c *gin.Context) { c.Error(errDeclined) }, 500, 1},
		"Error after the default status": {func(c *gin.Context) { c.Status(201) }, func(c *gin.Context) {
			c.Status(201)
			c.Error(errors.New("no mail was sent"))
		}, 201, 1},
		"JSON that cannot be encoded": {next, func(c *gin.Context) { c.JSON(200, make(chan int)) }, 500, 1},
		"Status after the timeout": {next, func(c *gin.Context) {
			time.Sleep(2 * timeout)
			c.Status(200)
		}, 200, 1},
	} {
		inFakeTime(t, name, func(t *testing.T, idempotent middleware) {
			runs := 0
			r := ginEngine(want.outer, Gin(idempotent))
			r.POST("/", func(*gin.Context) { runs++ }, want.handler)
			post(t, r, "/", "k", want.status)
			post(t, r, "/", "k", want.status)
			wantRuns(t, runs, want.runs)
		})
	}
}

// The status of outer middleware comes too late to be recorded.
func TestGinErrorThatIsHandledOutside(t *testing.T) {
	inFakeTime(t, "402", func(t *testing.T, idempotent middleware) {
		runs := 0
		r := ginEngine(ginErrors, Gin(idempotent))
		r.POST("/", func(*gin.Context) { runs++ }, func(c *gin.Context) { c.Error(errDeclined) })
		post(t, r, "/", "k", 402)
		post(t, r, "/", "k", 500)
		wantRuns(t, runs, 1)
	})
}
