package recipes

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// client returns another process's client of backend.
func client(t *testing.T, backend *memlock.Driver) *pawl.Client {
	locks := pawl.New(backend.Share())
	t.Cleanup(func() { locks.Close() })
	return locks
}

// openDatabase returns a SQLite database with one table of the test and that of the records.
func openDatabase(t *testing.T, createTable string) (*sql.DB, record.Table) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })

	records := record.Table{Dialect: fence.SQLite}
	createRecords, err := records.CreateTable()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec(createRecords + "; " + createTable); err != nil {
		t.Fatal(err)
	}
	return db, records
}

func TestOrderIsCreatedOnceDespiteFailures(t *testing.T) {
	db, records := openDatabase(t, "CREATE TABLE orders (id INTEGER PRIMARY KEY)")
	var inserts atomic.Int32
	insert := func(ctx context.Context, tx *sql.Tx) (id int64, err error) {
		err = tx.QueryRowContext(ctx, "INSERT INTO orders DEFAULT VALUES RETURNING id").Scan(&id)
		if inserts.Add(1) == 1 {
			return 0, errors.New("the stock service is down")
		}
		return id, err
	}
	user := func(r *http.Request) string { return r.Header.Get("User") }
	replica := func() http.Handler { // with a backend of its own, as after a loss of its data
		locks := client(t, memlock.New())
		routes, err := Routes(locks, user, CreateOrder(locks, db, records, user, insert))
		if err != nil {
			t.Fatal(err)
		}
		return routes
	}
	order := func(routes http.Handler, user, key string) string {
		r, w := httptest.NewRequest("POST", "/orders", nil), httptest.NewRecorder()
		r.Header.Set("User", user)
		r.Header.Set("Idempotency-Key", key)
		routes.ServeHTTP(w, r)
		return strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body))
	}

	a, b := replica(), replica()
	got := []string{order(a, "ann", "k"), order(a, "ann", `"k"`), order(a, "ann", "k"), order(b, "ann", "k"), order(a, "bob", "k")}
	want := []string{"503 try again later", "201 order 1", "201 order 1", "201 order 1", "201 order 2"}
	if !slices.Equal(got, want) || inserts.Load() != 3 {
		t.Errorf("VIOLATION: %q after %d inserts, want %q after 3", got, inserts.Load(), want)
	}
}

func TestByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		b, other := &ByName{Locks: client(t, backend)}, client(t, backend).Mutex("x")
		free := func() bool { return other.TryDo(t.Context(), func(context.Context) error { return nil }) == nil }
		if err := b.Lock(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
		backend.Expire("x")
		if err := b.Lock(t.Context(), "x"); err != nil {
			t.Fatal(err)
		}
		if err := b.Unlock("x"); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("VIOLATION: Unlock of the lost lease: %v", err)
		}
		if free() {
			t.Error("VIOLATION: the first caller released the lock of the second")
		}
		if err := b.Unlock("x"); err != nil || !free() {
			t.Errorf("the last Unlock did not free the lock: %v", err)
		}
		if err := b.Unlock("x"); !errors.Is(err, pawl.ErrNotHeld) {
			t.Errorf("Unlock of a free name: %v", err)
		}
	})
}

func TestBestEffort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backend := memlock.New()
		locks := pawl.New(backend)
		defer locks.Close()
		runs := 0
		work := func(context.Context) error { runs++; return nil }

		err := client(t, backend).Mutex("cache").Do(t.Context(), func(context.Context) error {
			return BestEffort(t.Context(), locks, "cache", work)
		})
		if !errors.Is(err, pawl.ErrHeld) || runs != 0 {
			t.Errorf("VIOLATION: while the lock has another holder: %d runs, %v", runs, err)
		}
		backend.Break(errors.New("connection refused"))
		if err := BestEffort(t.Context(), locks, "cache", work); err != nil || runs != 1 {
			t.Errorf("without a backend: %d runs, %v", runs, err)
		}
	})
}

func TestOpen(t *testing.T) {
	for _, url := range []string{"mem:", "redis://" + redistest.Start(t).Addr} {
		locks, err := Open(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		err = locks.Mutex("x").TryDo(t.Context(), func(context.Context) error { return nil })
		if err = errors.Join(err, locks.Close()); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for _, url := range []string{"", "redsi://:secret@localhost"} {
		if _, err := Open(t.Context(), url); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("Open(%q): %v", url, err)
		}
	}
}

func TestMigrate(t *testing.T) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "app.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	backend := memlock.New()
	statements := []string{"CREATE TABLE users (name TEXT)", "INSERT INTO users VALUES ('admin')"}
	var replicas sync.WaitGroup
	for range 5 {
		locks := client(t, backend)
		replicas.Go(func() {
			if err := Migrate(t.Context(), locks, db, statements); err != nil {
				t.Error(err)
			}
		})
	}
	replicas.Wait()
	var users int
	if err := db.QueryRow("SELECT COUNT(*) FROM users").Scan(&users); err != nil || users != 1 {
		t.Errorf("%d users, %v; want 1", users, err)
	}
}

func listen(t *testing.T) net.Listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

func TestServeFinishesRequestsAndResigns(t *testing.T) {
	backend, ln := memlock.New(), listen(t)
	locks := pawl.New(backend.Share())
	leading, paying, resigned := make(chan struct{}), make(chan struct{}), make(chan struct{})
	mux := http.NewServeMux()
	mux.Handle("POST /orders/{id}/pay", PayHandler(locks, func(ctx context.Context, _ string) error {
		close(paying)
		<-resigned
		return ctx.Err()
	}))
	lead := func(ctx context.Context) error { close(leading); <-ctx.Done(); return nil }

	ctx, signal := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if err := Serve(ctx, ln, mux, locks, lead, func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	})
	wg.Go(func() {
		res, err := http.Post("http://"+ln.Addr().String()+"/orders/17/pay", "", nil)
		if err != nil {
			t.Error(err)
			return
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusNoContent {
			t.Errorf("the request in flight got %s", res.Status)
		}
	})
	<-leading
	<-paying
	signal()
	defer close(resigned)
	term, err := client(t, backend).With(pawl.Options{Wait: 15 * time.Second}).Election("leader").Campaign(t.Context(), "")
	if err != nil {
		t.Fatalf("the leader did not resign: %v", err)
	}
	term.Unlock()
}

func TestServeReportsAFailedLoop(t *testing.T) {
	failure := errors.New("the leader failed")
	err := Serve(t.Context(), listen(t), http.NotFoundHandler(), pawl.New(memlock.New()),
		func(context.Context) error { return failure }, func(context.Context) error { return nil })
	if !errors.Is(err, failure) {
		t.Errorf("Serve returned %v", err)
	}
}
