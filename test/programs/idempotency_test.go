package programs

import (
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/idempotency"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Two replicas serve HTTP. A handler charges and then fails, and its client retries at both.
func TestHandlerThatFailsAfterAChargeChargesOnce(t *testing.T) {
	t.Parallel()
	const timeout = 500 * time.Millisecond
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	hang := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	failures := map[string]struct {
		fail  http.HandlerFunc
		retry int
	}{
		"500":            {status(500), 500},
		"504":            {status(504), 504},
		"408":            {status(408), 408},
		"panic":          {func(http.ResponseWriter, *http.Request) { panic("after the charge") }, 500},
		"Timeout":        {hang, 500},
		"TimeoutHandler": {http.TimeoutHandler(hang, timeout/10, "").ServeHTTP, 503},
	}

	redis, postgres := redistest.Start(t), sqltest.StartPostgres(t)
	for backend, open := range map[string]func() (driver.Driver, error){
		"redis":    func() (driver.Driver, error) { return redislock.Open(t.Context(), redis.URL, nil) },
		"postgres": func() (driver.Driver, error) { return sqllock.Open(t.Context(), postgres.URL, nil) },
	} {
		var charges atomic.Int32
		charge := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			charges.Add(1)
			failures[r.Header.Get("Idempotency-Key")].fail(w, r)
		})
		replicas := []string{startReplica(t, open, timeout, charge), startReplica(t, open, timeout, charge)}

		for name, failure := range failures {
			t.Run(backend+"/"+name, func(t *testing.T) {
				charges.Store(0)
				postPayment(replicas[0], name) // After a panic, the connection is closed.
				for i := range 6 {
					if got, err := postPayment(replicas[i%2], name); got != failure.retry {
						t.Errorf("retry %d: got %d (%v), want %d", i+1, got, err, failure.retry)
					}
				}
				if n := charges.Load(); n != 1 {
					t.Errorf("VIOLATION: %d charges", n)
				}
			})
		}
	}
}

// startReplica serves h behind the middleware, with a client of its own. It returns the URL.
func startReplica(t *testing.T, open func() (driver.Driver, error), timeout time.Duration, h http.Handler) string {
	d, err := open()
	if err != nil {
		t.Fatal(err)
	}
	locks := pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { locks.Close() })
	idempotent, err := idempotency.Middleware(locks, func(*http.Request) string { return "ann" }, &idempotency.Options{Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}

	server := httptest.NewUnstartedServer(idempotent(h))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

func postPayment(url, key string) (status int, err error) {
	req, err := http.NewRequest(http.MethodPost, url, strings.NewReader("amount=10"))
	if err != nil {
		return 0, err
	}
	req.Header.Set("Idempotency-Key", key)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}
