package ginidempotency_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/idempotency/ginidempotency"
	"github.com/pawl-lock/pawl/internal/tests/adaptertest"
)

var (
	errDeclined = adaptertest.ErrDeclined
	errNoMail   = errors.New("no mail was sent")
	next        = (*gin.Context).Next
)

func account(c *gin.Context) string { return c.GetString("account") }

// newEngine returns an engine with recovery and authentication, followed by handlers.
func newEngine(handlers ...gin.HandlerFunc) *gin.Engine {
	gin.SetMode(gin.TestMode)
	r := gin.New()
	r.Use(gin.RecoveryWithWriter(nil), func(c *gin.Context) { c.Set("account", c.GetHeader("User")) })
	r.Use(handlers...)
	return r
}

// serve returns an engine whose route / has outer, the middleware and handlers.
func serve(t *testing.T, locks *pawl.Client, outer gin.HandlerFunc, handlers ...gin.HandlerFunc) http.Handler {
	idempotent, err := ginidempotency.Middleware(locks, account, adaptertest.Options)
	if err != nil {
		t.Fatal(err)
	}
	r := newEngine(outer, idempotent)
	r.Any("/", handlers...)
	return r
}

// renderErrors is middleware that turns the errors of handlers into responses.
func renderErrors(c *gin.Context) {
	c.Next()
	if err := c.Errors.Last(); err != nil {
		c.JSON(adaptertest.StatusOf(err), err)
	}
}

func decline(c *gin.Context) { c.Error(errDeclined) }

func TestSharedCases(t *testing.T) {
	adaptertest.Run(t, func(locks *pawl.Client, opts *idempotency.Options, pay adaptertest.Payment) (http.Handler, error) {
		idempotent, err := ginidempotency.Middleware(locks, account, opts)
		if err != nil {
			return nil, err
		}
		r := newEngine(idempotent, renderErrors)
		r.POST("/orders/:id", func(c *gin.Context) {
			c.Header("Order", c.Param("id"))
			receipt, err := pay(c.Request.Context(), c.Param("id"))
			if err != nil {
				c.Error(err)
			} else if receipt != "" {
				c.String(http.StatusCreated, "%s", receipt)
			}
		})
		return r, nil
	})
}

func TestRetryGetsTheSameResponse(t *testing.T) {
	default201 := func(c *gin.Context) { c.Status(201) }
	for name, want := range map[string]struct {
		outer, handler gin.HandlerFunc
		status, runs   int
	}{
		"Status":                        {next, func(c *gin.Context) { c.Status(204) }, 204, 1},
		"default status":                {default201, next, 201, 1},
		"Abort":                         {next, (*gin.Context).Abort, 200, 1},
		"AbortWithStatus":               {next, func(c *gin.Context) { c.AbortWithStatus(402) }, 402, 1},
		"AbortWithError":                {renderErrors, func(c *gin.Context) { c.AbortWithError(402, errDeclined) }, 402, 1},
		"Redirect":                      {next, func(c *gin.Context) { c.Redirect(303, "/done") }, 303, 1},
		"Error, unhandled":              {next, decline, 500, 1},
		"Error, handled too late":       {renderErrors, decline, 500, 1},
		"Error of outer middleware":     {decline, next, 200, 1},
		"Error, with a default status":  {default201, decline, 500, 1},
		"JSON that cannot be encoded":   {next, func(c *gin.Context) { c.JSON(200, make(chan int)) }, 500, 1},
		"timeout with a default status": {default201, func(c *gin.Context) { <-c.Request.Context().Done() }, 500, 1},
		"Retry-After": {next, func(c *gin.Context) {
			c.Header("Retry-After", "1")
			c.AbortWithStatus(503)
		}, 503, 2},
		"Error after the response": {renderErrors, func(c *gin.Context) {
			c.JSON(201, "paid")
			c.Error(errNoMail)
		}, 201, 1},
		"Error after a bare status": {renderErrors, func(c *gin.Context) {
			c.Status(204)
			c.Error(errNoMail)
		}, 204, 1},
		"Error after the default status": {default201, func(c *gin.Context) {
			c.Status(201)
			c.Error(errNoMail)
		}, 201, 1},
		"Status after the timeout": {next, func(c *gin.Context) {
			time.Sleep(2 * adaptertest.Options.Timeout)
			c.Status(200)
		}, 200, 1},
		"Flush": {next, func(c *gin.Context) {
			c.Status(202)
			c.Writer.Flush()
			c.String(500, "too late for a status")
		}, 202, 1},
		"Hijack": {next, func(c *gin.Context) {
			if _, _, err := c.Writer.Hijack(); errors.Is(err, http.ErrNotSupported) {
				c.Status(501)
			}
		}, 501, 1},
	} {
		adaptertest.InFakeTime(t, name, func(t *testing.T, locks *pawl.Client) {
			runs := 0
			adaptertest.PostTwice(t, serve(t, locks, want.outer, func(*gin.Context) { runs++ }, want.handler), want.status)
			adaptertest.WantRuns(t, runs, want.runs)
		})
	}
}

func TestErrorMiddleware(t *testing.T) {
	for name, want := range map[string]struct {
		inner            gin.HandlerFunc
		status, warnings int
		body             string
	}{
		"only outside":    {next, 500, 1, ""},
		"on both sides":   {renderErrors, 402, 0, `{"error":"declined"}`},
		"after a success": {func(c *gin.Context) { c.Status(204) }, 204, 0, ""},
	} {
		adaptertest.InFakeTime(t, name, func(t *testing.T, locks *pawl.Client) {
			var log strings.Builder
			locks = locks.With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			h := serve(t, locks, renderErrors, want.inner, decline)
			if body := adaptertest.PostTwice(t, h, want.status); body != want.body {
				t.Errorf("got %q, want %q", body, want.body)
			}

			header := adaptertest.Post(t, h, "/", "another", want.status).Header()
			if want.body == "" && len(header) > 0 {
				t.Errorf("the response has the headers of a body that was dropped: %v", header)
			}
			if strings.Count(log.String(), "add it after this middleware") != want.warnings {
				t.Errorf("want %d warnings, got:\n%s", want.warnings, &log)
			}
		})
	}
}

func TestOuterFailureAfterSilenceIsReplayed(t *testing.T) {
	adaptertest.InFakeTime(t, "402", func(t *testing.T, locks *pawl.Client) {
		h := serve(t, locks, func(c *gin.Context) {
			c.Next()
			if c.GetBool("declined") {
				c.Status(402)
			}
		}, func(c *gin.Context) { c.Set("declined", true) })
		adaptertest.Post(t, h, "/", "k", 402)
		adaptertest.Post(t, h, "/", "k", 402)
	})
}

func TestOuterRedirectAfterSilence(t *testing.T) {
	adaptertest.InFakeTime(t, "303", func(t *testing.T, locks *pawl.Client) {
		adaptertest.PostTwice(t, serve(t, locks, func(c *gin.Context) {
			c.Next()
			c.Redirect(303, "/done")
		}, next), 303)
	})
}

func TestPanicIsAFailureWithAnyRecovery(t *testing.T) {
	for name, recovery := range map[string]gin.HandlerFunc{
		"gin's, which sets no status for a reset connection": next,
		"one that does not abort":                            gin.CustomRecoveryWithWriter(nil, func(*gin.Context, any) {}),
	} {
		for cause, value := range map[string]error{"reset": syscall.ECONNRESET, "other": errNoMail} {
			adaptertest.InFakeTime(t, name+"/"+cause, func(t *testing.T, locks *pawl.Client) {
				runs := 0
				h := serve(t, locks, recovery, func(c *gin.Context) {
					c.String(201, "paid")
					panic(value)
				}, func(*gin.Context) { runs++ })
				adaptertest.Post(t, h, "/", "k", 500)
				adaptertest.Post(t, h, "/", "k", 500)
				adaptertest.WantRuns(t, runs, 0)
			})
		}
	}
}

// disconnected is the writer of a client that has left.
type disconnected struct{ *httptest.ResponseRecorder }

func (disconnected) CloseNotify() <-chan bool {
	left := make(chan bool, 1)
	left <- true
	return left
}

func TestStreamEndsWithTheContextAndNotWithADisconnect(t *testing.T) {
	adaptertest.InFakeTime(t, "four steps", func(t *testing.T, locks *pawl.Client) {
		h := serve(t, locks, next, func(c *gin.Context) {
			c.Stream(func(w io.Writer) bool {
				time.Sleep(adaptertest.Options.Timeout * 3 / 10)
				io.WriteString(w, ".")
				return c.Writer.Size() < 10
			})
		})
		h.ServeHTTP(disconnected{httptest.NewRecorder()}, adaptertest.NewRequest("/", "k"))
		if body := adaptertest.Post(t, h, "/", "k", 200).Body.String(); body != "...." {
			t.Errorf("the retry gets %q, want the four steps that have begun before the timeout", body)
		}
	})
}

func TestOuterMiddlewareSeesTheResponse(t *testing.T) {
	adaptertest.InFakeTime(t, "logger", func(t *testing.T, locks *pawl.Client) {
		h := serve(t, locks, func(c *gin.Context) {
			request := c.Request
			c.Next()
			if c.Request != request || c.Writer.Status() != 402 || c.Writer.Size() != 2 {
				t.Errorf("same request: %v, status %d, size %d", c.Request == request, c.Writer.Status(), c.Writer.Size())
			}
		}, func(c *gin.Context) {
			c.String(402, "no")
			c.Error(errDeclined)
		})
		adaptertest.PostTwice(t, h, 402)
	})
}

func TestExemptRequestIsLeftAlone(t *testing.T) {
	adaptertest.InFakeTime(t, "GET", func(t *testing.T, locks *pawl.Client) {
		type key struct{}
		h := serve(t, locks, func(c *gin.Context) {
			renderErrors(c)
			if c.Request.Context().Value(key{}) == nil {
				t.Error("outer middleware does not see the request of the handler")
			}
		}, decline, func(c *gin.Context) {
			c.Request = c.Request.WithContext(context.WithValue(c.Request.Context(), key{}, true))
		})
		adaptertest.Send(t, h, httptest.NewRequest("GET", "/", nil), 402)
	})
}

func TestUserFunction(t *testing.T) {
	adaptertest.InFakeTime(t, "is nil", func(t *testing.T, locks *pawl.Client) {
		_, err := ginidempotency.Middleware(locks, nil, nil)
		adaptertest.WantInvalid(t, err, "a function that returns the user")
	})
	adaptertest.InFakeTime(t, "reads the body", func(t *testing.T, locks *pawl.Client) {
		idempotent, err := ginidempotency.Middleware(locks, func(c *gin.Context) string { return c.PostForm("account") }, nil)
		if err != nil {
			t.Fatal(err)
		}
		r := newEngine(idempotent)
		r.POST("/", func(c *gin.Context) { io.Copy(c.Writer, c.Request.Body) })
		if body := adaptertest.PostTwice(t, r, 200); body != "account=ann" {
			t.Errorf("the handler has read %q", body)
		}
	})
}
