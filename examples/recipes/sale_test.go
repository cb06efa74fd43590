package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file runs the handlers of docs/guides/fencing.md and docs/guides/once.md, with the DSNs and the tables of those pages.
// It also runs the job that cancels their unpaid orders.

// fromGuide returns the first group of pattern in a guide.
func fromGuide(t *testing.T, name, pattern string) string {
	page, err := os.ReadFile("../../docs/guides/" + name)
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(pattern).FindSubmatch(page)
	if m == nil {
		t.Fatalf("%s has nothing that matches %s", name, pattern)
	}
	return string(m[1])
}

// guideShop is four replicas of a shop.
type guideShop struct {
	db       *sql.DB
	backends []*memlock.Driver // each replica's connection to the locks
	replicas []http.Handler
}

func startGuideShop(t *testing.T, driver, dsn string) guideShop {
	db, err := sql.Open(driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(10)
	db.SetConnMaxIdleTime(5 * time.Second)

	for _, page := range []string{"fencing.md", "once.md"} {
		for statement := range strings.Lines(fromGuide(t, page, "(?s)```sql\n(.*?)```")) {
			if _, err := db.Exec(statement); err != nil {
				t.Fatal(err)
			}
		}
	}

	s, shared := guideShop{db: db}, memlock.New()
	for range 4 {
		backend := shared.Share()
		locks, mux := pawl.New(backend), http.NewServeMux()
		t.Cleanup(func() { locks.Close() })
		mux.Handle("POST /items/{item}/orders", SaleHandler(locks, db))
		mux.Handle("POST /once/{item}/orders", SaleOnceHandler(locks, db))
		mux.Handle("POST /payments", CallbackHandler(locks, db))
		s.backends, s.replicas = append(s.backends, backend), append(s.replicas, mux)
	}
	return s
}

func (s guideShop) post(replica int, target string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.replicas[replica].ServeHTTP(w, httptest.NewRequest("POST", target, nil))
	return w
}

// postUntilServed repeats a request while it gets the status busy. It returns the status and the body.
func (s guideShop) postUntilServed(replica int, target string, busy int) (string, error) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if w := s.post(replica, target); w.Code != busy {
			return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body)), nil
		}
	}
	return "", errors.New("still busy after a minute")
}

func (s guideShop) wantCount(t *testing.T, rows string, want int) {
	t.Helper()
	var got int
	if err := s.db.QueryRow("SELECT COUNT(*) FROM " + rows).Scan(&got); err != nil {
		t.Fatal(err)
	} else if got != want {
		t.Errorf("VIOLATION: %s: %d rows, want %d", rows, got, want)
	}
}

func TestShopOfTheGuides(t *testing.T) {
	for name, start := range map[string]func(*testing.T) guideShop{
		"SQLite": func(t *testing.T) guideShop {
			params := fromGuide(t, "fencing.md", `"file:shop\.db(\?[^"]+)"`)
			return startGuideShop(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+params)
		},
		"MariaDB": func(t *testing.T) guideShop {
			params := fromGuide(t, "fencing.md", `\)/shop(\?[^"]+)"`)
			return startGuideShop(t, "mysql", sqltest.StartMariaDB(t).DSN+params)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			order := s.testSale(t)
			s.testCallback(t, order)
			s.testCancellation(t)
			s.testSaleOnce(t)
		})
	}
}

// testSale sells the stock of 10, and returns the ID of the first order.
func (s guideShop) testSale(t *testing.T) string {
	first := s.post(0, "/items/1001/orders")
	order, ok := strings.CutPrefix(first.Header().Get("Location"), "/orders/")
	if !ok {
		t.Fatalf("the first buyer got status %d and no order", first.Code)
	}

	results := crowd(func(replica int) (string, error) {
		return s.postUntilServed(replica, "/items/1001/orders", http.StatusConflict)
	})
	if results["204"] != 9 || results["410 sold out"] != 91 {
		t.Errorf("100 buyers of 9 pieces got %v", results)
	}
	s.wantCount(t, "orders", 10)
	s.wantCount(t, "stock WHERE n = 0", 1)

	if w := s.post(0, "/items/phone/orders"); w.Code != http.StatusNotFound {
		t.Errorf("an item that is no number: status %d, want 404", w.Code)
	}
	return order
}

func (s guideShop) testCallback(t *testing.T, order string) {
	callback := "/payments?payment=p1&order=" + order
	results := crowd(func(replica int) (string, error) {
		return s.postUntilServed(replica, callback, http.StatusServiceUnavailable)
	})
	if results["200 accepted"] != 100 {
		t.Errorf("100 equal callbacks got %v", results)
	}
	s.wantCount(t, "payments", 1)
	s.wantCount(t, "orders WHERE state = 'paid'", 1)

	for target, want := range map[string]string{
		"/payments?payment=p2&order=" + order: "200 refund due",
		"/payments?payment=p3&order=unknown":  "200 refund due",
		"/payments?order=" + order:            "400 invalid payment or order",
		"/payments?payment=p5&order=a%00b":    "400 invalid payment or order",
	} {
		if got, err := s.postUntilServed(0, target, http.StatusServiceUnavailable); got != want {
			t.Errorf("%s: got %q and %v, want %q", target, got, err, want)
		}
	}

	s.backends[0].Break(errors.New("connection refused"))
	if w := s.post(0, callback); w.Body.String() != "accepted\n" {
		t.Errorf("a repeated callback in an outage got %q, want the stored result", w.Body)
	}
	if w := s.post(0, "/payments?payment=p4&order="+order); w.Code != http.StatusServiceUnavailable {
		t.Errorf("a new callback in an outage: status %d, want 503", w.Code)
	}
	s.wantCount(t, "payments", 3)
}

// cancelOverdue makes all orders overdue, and runs one tick of the job.
func (s guideShop) cancelOverdue(t *testing.T, name string) error {
	if _, err := s.db.Exec("UPDATE orders SET pay_by = 0"); err != nil {
		return err
	}

	locks := client(t, s.backends[1])
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	err := errors.New("the job has not run")
	locks.Schedule(name, time.Hour).Run(ctx, func(ctx context.Context) error {
		defer stop()
		err = CancelUnpaid(locks, s.db)(ctx)
		return err
	})
	return err
}

// testCancellation begins with nine unpaid orders. One of them is paid after the job has selected it.
func (s guideShop) testCancellation(t *testing.T) {
	if overdue, err := overdueOrders(t.Context(), s.db, time.Now()); err != nil || len(overdue) != 0 {
		t.Fatalf("new orders are overdue: %v, %v", overdue, err)
	}
	var late string
	if err := s.db.QueryRow("SELECT MIN(id) FROM orders WHERE state = 'unpaid'").Scan(&late); err != nil {
		t.Fatal(err)
	}

	done := make(chan error, 1)
	err := client(t, s.backends[2]).Mutex("order:"+late).Do(t.Context(), func(ctx context.Context) error {
		go func() { done <- s.cancelOverdue(t, "first") }()
		time.Sleep(time.Second) // The job selects the order, and waits for its lock.
		_, err := s.db.ExecContext(ctx, "UPDATE orders SET state = 'paid' WHERE id = ?", late)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(<-done, s.cancelOverdue(t, "second")); err != nil {
		t.Fatal(err)
	}

	s.wantCount(t, "orders WHERE state = 'paid'", 2)
	s.wantCount(t, "orders WHERE state = 'cancelled'", 8)
	s.wantCount(t, "stock WHERE n = 8", 1)
}

// testSaleOnce ends with the database closed.
func (s guideShop) testSaleOnce(t *testing.T) {
	// The first would have the key of the user "a" with the form "b:c". The second does not fit the column.
	for _, target := range []string{"/once/1001/orders?user=a:b&form=c", "/once/99999999999/orders?user=a&form=b"} {
		if w := s.post(1, target); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d, want 400", target, w.Code)
		}
	}

	if _, err := s.db.Exec("INSERT INTO stock VALUES (1002, 1)"); err != nil {
		t.Fatal(err)
	}
	const ann, bob = "/once/1002/orders?user=ann&form=1", "/once/1002/orders?user=bob&form=1"
	wantStatus := func(replica int, target string, want int) {
		t.Helper()
		if w := s.post(replica, target); w.Code != want {
			t.Errorf("%s: got %d %q, want %d", target, w.Code, w.Body, want)
		}
	}

	wantStatus(0, ann, http.StatusServiceUnavailable) // This replica still has no backend.
	results := crowd(func(replica int) (string, error) {
		return s.postUntilServed(1+replica%3, ann, http.StatusServiceUnavailable)
	})
	s.wantCount(t, "orders WHERE item = 1002", 1)
	wantStatus(1, bob, http.StatusGone)
	wantStatus(1, "/once/1002/orders?user=bob", http.StatusBadRequest)

	if err := s.cancelOverdue(t, "third"); err != nil {
		t.Fatal(err)
	}
	retry, err := s.postUntilServed(1, ann, http.StatusServiceUnavailable)
	if !strings.HasPrefix(retry, "200 ") || results[retry] != 100 {
		t.Errorf("100 equal requests got %v, and a retry after the cancellation got %q and %v", results, retry, err)
	}
	wantStatus(1, bob, http.StatusOK) // "Sold out" was not stored.
	s.wantCount(t, "orders WHERE item = 1002", 2)

	s.db.Close()
	wantStatus(1, ann, http.StatusServiceUnavailable)
}

// A holder is frozen in its transaction, and its lease has expired. The URL of the guide limits how long it blocks others.
func TestIdleLimitOfTheGuideOnPostgreSQL(t *testing.T) {
	url, params := sqltest.StartPostgres(t).URL, fromGuide(t, "fencing.md", `:5432/shop\?([^"]+)"`)
	separator := "?"
	if strings.Contains(url, "?") {
		separator = "&"
	}
	db, err := sql.Open("pgx", url+separator+params)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	backend := memlock.New()
	sell := func(ctx context.Context, key string, work func()) error {
		lock := client(t, backend).With(pawl.Options{Wait: 200 * time.Millisecond}).Mutex("stock")
		_, err := record.OnceFenced(ctx, db, lock, key, time.Hour, func(context.Context, *sql.Tx) (bool, error) {
			work()
			return true, nil
		})
		return err
	}

	// The frozen holder's lease is in a backend of its own. It never learns of a loss, and so never rolls back.
	frozen := client(t, memlock.New()).Mutex("stock")
	_, err = record.OnceFenced(t.Context(), db, frozen, "frozen", time.Hour, func(context.Context, *sql.Tx) (bool, error) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		err := sell(ctx, "with a deadline", func() { t.Error("VIOLATION: two transactions have claimed the stock") })
		if took := time.Since(start); err == nil || took < 2*time.Second || took > 8*time.Second {
			t.Errorf("with a deadline of 2 s: got %v after %v", err, took)
		}

		err = sell(t.Context(), "without a deadline", func() {})
		if took := time.Since(start); err != nil || took > 30*time.Second {
			t.Errorf("with a limit of 10 s: got %v after %v", err, took)
		}
		return false, ErrSoldOut
	})
	if err == nil {
		t.Error("VIOLATION: the frozen holder has committed")
	}
}
