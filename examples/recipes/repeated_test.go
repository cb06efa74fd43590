package recipes

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
)

// This file tests the table of "Choose a tool for a repeated request" in docs/guides/once.md.

// payments inserts a row for each run of a request.
type payments struct{ *sql.DB }

func openPayments(t *testing.T) payments {
	file := filepath.Join(t.TempDir(), "shop.db")
	db, err := sql.Open("sqlite", "file:"+file+"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if _, err := db.Exec("CREATE TABLE payments (id INTEGER PRIMARY KEY, request TEXT)"); err != nil {
		t.Fatal(err)
	}
	return payments{db}
}

const insertPayment = "INSERT INTO payments (request) VALUES (?) RETURNING 'payment ' || id"

func (p payments) insert(ctx context.Context, request string) (result string, err error) {
	err = p.QueryRowContext(ctx, insertPayment, request).Scan(&result)
	return result, err
}

func insertInTx(request string) func(context.Context, *sql.Tx) (string, error) {
	return func(ctx context.Context, tx *sql.Tx) (result string, err error) {
		err = tx.QueryRowContext(ctx, insertPayment, request).Scan(&result)
		return result, err
	}
}

func (p payments) once(ctx context.Context, locks *pawl.Client, key, request string) (string, error) {
	return pawl.Once(ctx, locks, key, time.Hour, func(ctx context.Context) (string, error) { return p.insert(ctx, request) })
}

func (p payments) onceInTx(ctx context.Context, locks *pawl.Client, key, request string) (string, error) {
	return record.OnceInTx(ctx, locks, p.DB, record.Table{}, key, time.Hour, insertInTx(request))
}

func (p payments) onceFenced(ctx context.Context, locks *pawl.Client, key, request string) (string, error) {
	return record.OnceFenced(ctx, p.DB, locks.Mutex("order:17"), key, time.Hour, insertInTx(request))
}

// middleware returns the body of a success, or else the status. Like a client, it retries after 409.
func (p payments) middleware(ctx context.Context, locks *pawl.Client, key, request string) (string, error) {
	routes, err := Routes(locks, func(*http.Request) string { return "ann" }, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		result, err := p.insert(r.Context(), request)
		fmt.Fprint(w, cmp.Or[any](err, result))
	}))
	if err != nil {
		return "", err
	}
	for {
		r, w := httptest.NewRequestWithContext(ctx, "POST", "/orders", strings.NewReader(request)), httptest.NewRecorder()
		if key != "" {
			r.Header.Set("Idempotency-Key", key)
		}
		routes.ServeHTTP(w, r)
		if w.Code == http.StatusOK {
			return w.Body.String(), nil
		} else if w.Code != http.StatusConflict {
			return fmt.Sprint("status ", w.Code), nil
		}
	}
}

func TestToolsForARepeatedRequest(t *testing.T) {
	for name, c := range map[string]struct {
		send                          func(p payments, ctx context.Context, locks *pawl.Client, key, request string) (string, error)
		otherRequest, afterLossOfData string
	}{
		"middleware": {payments.middleware, "status 422", "payment 2"},
		"OnceInTx":   {payments.onceInTx, "payment 1", "payment 1"},
		"OnceFenced": {payments.onceFenced, "payment 1", "payment 1"},
		"Once":       {payments.once, "payment 1", "payment 2"},
	} {
		t.Run(name, func(t *testing.T) {
			p, backend := openPayments(t), memlock.New()
			replicas := []*pawl.Client{client(t, backend), client(t, backend), client(t, backend), client(t, backend)}
			results := crowd(func(replica int) (string, error) { return c.send(p, t.Context(), replicas[replica], "k", "10 EUR") })
			if results["payment 1"] != 100 {
				t.Errorf("VIOLATION: 100 equal requests got %v", results)
			}

			if got, err := c.send(p, t.Context(), replicas[0], "k", "20 EUR"); got != c.otherRequest {
				t.Errorf("another request with the key got %q and %v, want %q", got, err, c.otherRequest)
			}

			backend.Wipe()
			if got, err := c.send(p, t.Context(), replicas[0], "k", "10 EUR"); got != c.afterLossOfData {
				t.Errorf("after a loss of the backend's data: got %q and %v, want %q", got, err, c.afterLossOfData)
			}
		})
	}
}

func TestMiddlewareRefusesACallbackWithoutTheHeader(t *testing.T) {
	if got, err := openPayments(t).middleware(t.Context(), client(t, memlock.New()), "", "paid"); got != "status 400" {
		t.Errorf("got %q and %v, want status 400", got, err)
	}
}

func TestOnlyOnceFencedWaitsForTheLockOfTheData(t *testing.T) {
	p, backend := openPayments(t), memlock.New()
	cancellation, err := client(t, backend).Mutex("order:17").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer cancellation.Unlock()

	locks := client(t, backend).With(pawl.Options{Wait: time.Second})
	if got, err := p.onceFenced(t.Context(), locks, "event:1", "paid"); !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("VIOLATION: OnceFenced got %q and %v, want ErrHeld", got, err)
	}
	if _, err := p.onceInTx(t.Context(), locks, "event:1", "paid"); err != nil {
		t.Errorf("OnceInTx: %v", err)
	}
}
