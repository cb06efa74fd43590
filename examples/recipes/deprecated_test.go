package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func TestIdempotent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		var runs atomic.Int32
		charge := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			n := runs.Add(1)
			time.Sleep(5 * time.Second)
			if n == 1 {
				http.Error(w, "the bank is down", http.StatusBadGateway)
				return
			}
			w.WriteHeader(http.StatusCreated)
			fmt.Fprint(w, "charge ", n)
		})
		want := func(user, key, response string) {
			t.Helper()
			r, w := httptest.NewRequest("POST", "/charges", nil), httptest.NewRecorder()
			r.Header.Set("Idempotency-Key", key)
			Idempotent(client(t, backend), func(*http.Request) string { return user }, charge)(w, r)
			if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, response) {
				t.Errorf("user %s, key %q: %q, want %q", user, key, got, response)
			}
		}
		want("ann", "", "400")
		want("ann", "k", "502") // not recorded
		var first sync.WaitGroup
		first.Go(func() { want("ann", "k", "201 charge 2") })
		synctest.Wait()
		want("ann", "k", "409")
		first.Wait()
		want("ann", "k", "201 charge 2")
		want("bob", "k", "201 charge 3")
	})
}

// postCharge sends a request of the user "ann" with the key "k" through Idempotent, and returns the status and the body.
func postCharge(ctx context.Context, locks *pawl.Client, next http.HandlerFunc) string {
	r, w := httptest.NewRequestWithContext(ctx, "POST", "/charges", nil), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", "k")
	Idempotent(locks, func(*http.Request) string { return "ann" }, next)(w, r)
	return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body))
}

func created(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Location", "/charges/1")
	w.WriteHeader(http.StatusCreated)
	fmt.Fprint(w, "charged")
}

func TestIdempotentRecordsACancelledHandlerOnlyIfItResponded(t *testing.T) {
	for name, c := range map[string]struct {
		cancelled    bool
		body         string
		first, retry string
	}{
		"cancelled without a response": {cancelled: true, first: "503 try again later", retry: "201 charged"},
		"cancelled with a response":    {cancelled: true, body: "done", first: "200 done", retry: "200 done"},
		"finished without a response":  {first: "200", retry: "200"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks := client(t, memlock.New())
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				first := postCharge(ctx, locks, func(w http.ResponseWriter, r *http.Request) {
					if c.cancelled {
						cancel()
						<-r.Context().Done()
					}
					if c.body != "" {
						fmt.Fprint(w, c.body)
					}
				})
				retry := postCharge(t.Context(), locks, created)
				if first != c.first || retry != c.retry {
					t.Errorf("VIOLATION: got %q and then %q, want %q and %q", first, retry, c.first, c.retry)
				}
			})
		})
	}
}

func TestIdempotentKeepsItsStoredFormat(t *testing.T) {
	const (
		name   = `request:"ann":"POST /charges":"k"`
		stored = `{"Status":201,"Header":{"Location":["/charges/1"]},"Body":"Y2hhcmdlZA=="}`
	)
	synctest.Test(t, func(t *testing.T) {
		// loadOrStore returns the record of name, which is value if there was none.
		loadOrStore := func(locks *pawl.Client, value string) string {
			got, err := pawl.Once(t.Context(), locks, name, time.Hour, func(context.Context) (json.RawMessage, error) {
				return json.RawMessage(value), nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return string(got)
		}
		writer := client(t, memlock.New())
		postCharge(t.Context(), writer, created)
		if got := loadOrStore(writer, `"nothing"`); got != stored {
			t.Errorf("VIOLATION: it stored %s, want %s", got, stored)
		}

		reader := client(t, memlock.New())
		loadOrStore(reader, stored)
		if got := postCharge(t.Context(), reader, http.NotFound); got != "201 charged" {
			t.Errorf("VIOLATION: got %q instead of the stored response", got)
		}
	})
}
