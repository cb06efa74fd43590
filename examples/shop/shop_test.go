package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// This file tests the shop's logic in fake time, with the data in SQLite and the locks in memory.

const (
	soldOut = `409 {"error":"sold out"}`
	busy    = `503 {"error":"busy: repeat the request"}`
)

func ordered(buyer, state string) string {
	return fmt.Sprintf(`200 {"buyer":%q,"state":%q}`, buyer, state)
}

func booked(id, buyer, outcome string) string {
	return fmt.Sprintf(`200 {"id":%q,"buyer":%q,"outcome":%q}`, id, buyer, outcome)
}

func number(t *testing.T, db *sql.DB, query string) (n int) {
	t.Helper()
	if err := db.QueryRow(query).Scan(&n); err != nil {
		t.Fatal(err)
	}
	return n
}

func execute(t *testing.T, db *sql.DB, statement string) {
	t.Helper()
	if _, err := db.Exec(statement); err != nil {
		t.Fatal(err)
	}
}

// world has three replicas.
type world struct {
	*testing.T
	db       *sql.DB
	backend  *memlock.Driver
	shops    []*shop
	backends []*memlock.Driver // of the shops
}

func inFakeTime(t *testing.T, phones int, test func(w *world)) {
	file := filepath.Join(t.TempDir(), "shop.db")
	synctest.Test(t, func(t *testing.T) {
		db, err := sql.Open("sqlite", "file:"+file+"?_txlock=immediate&_pragma=synchronous(off)")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		db.SetMaxOpenConns(1) // SQLite waits for another connection in real time.

		w := &world{T: t, db: db, backend: memlock.New()}
		for range 3 {
			w.addReplica()
		}
		execute(t, db, fmt.Sprint("UPDATE stock SET n = ", phones))
		test(w)
	})
}

func (w *world) addReplica() {
	backend := w.backend.Share()
	s := newShop(database{DB: w.db, idType: "TEXT"}, w.client(backend))
	if err := s.createTables(w.Context()); err != nil {
		w.Fatal(err)
	}
	w.start(s.stock.run)
	w.shops, w.backends = append(w.shops, s), append(w.backends, backend)
}

func (w *world) client(backend *memlock.Driver) *pawl.Client {
	locks := pawl.New(backend)
	w.Cleanup(func() { locks.Close() })
	return locks
}

// start runs f until the test ends.
func (w *world) start(f func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { f(w.Context()) })
	w.Cleanup(running.Wait)
}

// hold acquires a lock as a further replica would.
func (w *world) hold(name string) *pawl.Lease {
	lease, err := w.client(w.backend.Share()).Mutex(name).Lock(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	return lease
}

// send returns the status and the body of a replica's response to a request such as "PUT /orders/ann".
func (w *world) send(replica int, request string) string {
	method, path, _ := strings.Cut(request, " ")
	response := httptest.NewRecorder()
	w.shops[replica].routes().ServeHTTP(response, httptest.NewRequestWithContext(w.Context(), method, path, nil))
	if (response.Code == http.StatusServiceUnavailable) != (response.Header().Get("Retry-After") != "") {
		w.Errorf("%s: status %d with the headers %v", request, response.Code, response.Header())
	}
	return fmt.Sprint(response.Code, " ", strings.TrimSpace(response.Body.String()))
}

func (w *world) want(replica int, request, want string) {
	w.Helper()
	if got := w.send(replica, request); got != want {
		w.Errorf("VIOLATION: %s at replica %d: %s, want %s", request, replica, got, want)
	}
}

func (w *world) wantNumber(query string, want int) {
	w.Helper()
	if got := number(w.T, w.db, query); got != want {
		w.Errorf("VIOLATION: %s: %d, want %d", query, got, want)
	}
}

// lockRequests counts the attempts of all replicas to acquire a lock.
func (w *world) lockRequests() (n int) {
	for _, backend := range w.backends {
		n += backend.Calls("Try")
	}
	return n
}

func TestBuyersWhoSendTwiceGetOneOrder(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		responses := make([]string, 60)
		var crowd sync.WaitGroup
		for i := range responses {
			crowd.Go(func() { responses[i] = w.send(i%3, fmt.Sprint("PUT /orders/buyer", i/2)) })
		}
		crowd.Wait()

		for i, got := range responses {
			buyer, want := fmt.Sprint("buyer", i/2), soldOut
			if number(w.T, w.db, "SELECT COUNT(*) FROM orders WHERE buyer = '"+buyer+"'") > 0 {
				want = ordered(buyer, unpaid)
			}
			if got != want {
				w.Errorf("VIOLATION: %s got %s, want %s", buyer, got, want)
			}
		}
		w.wantNumber("SELECT n FROM stock", 0)
		w.wantNumber("SELECT COUNT(*) FROM orders", 5)
	})
}

func TestSoldOutNeedsNoLock(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		w.addReplica() // It has not seen the sale, and must not fill the stock again.

		before := w.lockRequests()
		for replica := range w.shops {
			w.want(replica, "PUT /orders/bob", soldOut)
			w.want(replica, "PUT /orders/ann", ordered("ann", unpaid))
		}
		if n := w.lockRequests() - before; n != 0 {
			w.Errorf("%d lock requests after the last phone", n)
		}
	})
}

func TestWaitersLeaveWhenAnotherReplicaSellsTheLastPhone(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		seller := w.hold("stock:phone")
		defer seller.Unlock()
		var crowd sync.WaitGroup
		for i := range 30 {
			crowd.Go(func() { w.want(i%3, fmt.Sprint("PUT /orders/buyer", i), soldOut) })
		}
		crowd.Go(func() { w.want(0, "PUT /orders/ann", ordered("ann", unpaid)) }) // a duplicate of the seller's request
		time.Sleep(time.Second)

		start := time.Now()
		execute(w.T, w.db, "INSERT INTO orders VALUES ('ann', 'unpaid', 0); UPDATE stock SET n = 0")
		crowd.Wait()
		if waited := time.Since(start); waited > 2*readEvery {
			w.Errorf("the waiters left after %v", waited)
		}
	})
}

func TestWaitersDoNotEachAcquireTheLockAfterTheLastPhone(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		acquired := make(chan struct{}, 100)
		w.shops[0].locks = w.shops[0].locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			if e.Op == pawl.Acquired {
				acquired <- struct{}{}
				time.Sleep(time.Microsecond) // as a transaction does
			}
		}})
		var crowd sync.WaitGroup
		for i := range 100 {
			crowd.Go(func() { w.send(0, fmt.Sprint("PUT /orders/buyer", i)) })
		}
		crowd.Wait()

		if len(acquired) > 3 { // One sells, one finds the stock empty, and one may get the lock as it is interrupted.
			w.Errorf("%d buyers acquired the lock for one phone", len(acquired))
		}
	})
}

func TestCancellationReopensEveryReplica(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		w.want(0, "PUT /orders/buyer0", ordered("buyer0", unpaid))
		for i := range 3 {
			old, next := fmt.Sprint("buyer", i), fmt.Sprint("buyer", i+1)
			for replica := range 3 {
				w.want(replica, "PUT /orders/"+next, soldOut)
			}
			w.want((i+1)%3, "DELETE /orders/"+old, ordered(old, cancelled))
			w.want(i, "PUT /orders/"+next, ordered(next, unpaid))
		}
	})
}

// Replica 1 sees an empty stock before and after, but not in between.
func TestBuyerOfARestockedPhoneIsNotToldSoldOut(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		w.want(1, "PUT /orders/bob", soldOut)
		synctest.Wait()

		w.want(0, "DELETE /orders/ann", ordered("ann", cancelled))
		if _, err := w.shops[0].sell(w.Context(), newSale(), "bob"); err != nil {
			w.Fatal(err)
		}
		w.want(1, "PUT /orders/bob", ordered("bob", unpaid))
	})
}

func TestSaleThatEndsAfterARestockReopens(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		stock, err := w.shops[0].stock.next(w.Context())
		if err != nil {
			w.Fatal(err)
		}
		other := w.hold("stock:phone")
		var buying sync.WaitGroup
		buying.Go(func() { w.want(0, "PUT /orders/ann", ordered("ann", unpaid)) })
		time.Sleep(time.Second)

		stock.sale.end() // as by a buyer who found the stock empty before the restock
		time.Sleep(time.Second)
		if stock, err := w.shops[0].stock.next(w.Context()); err != nil || stock.sale.ended() {
			w.Errorf("the sale has not reopened: %v", err)
		}
		other.Unlock()
		buying.Wait()
	})
}

func TestCancellationSentTwiceRestocksOnce(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		var all sync.WaitGroup
		for replica := range 3 {
			all.Go(func() { w.want(replica, "DELETE /orders/ann", ordered("ann", cancelled)) })
		}
		all.Wait()

		w.want(0, "PUT /orders/ann", `409 {"error":"the order is cancelled, and each buyer gets only one"}`)
		w.want(0, "GET /stock", `200 {"left":1}`)
	})
}

func TestPaymentsAreBookedOnce(t *testing.T) {
	inFakeTime(t, 2, func(w *world) {
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		var all sync.WaitGroup
		for replica := range 3 {
			all.Go(func() { w.want(replica, "POST /payments?id=p1&buyer=ann", booked("p1", "ann", accepted)) })
		}
		all.Wait()
		w.want(0, "POST /payments?id=p2&buyer=ann", booked("p2", "ann", refundDue))
		w.want(0, "DELETE /orders/ann", `409 {"error":"the order is paid, and cannot be cancelled"}`)

		w.want(0, "PUT /orders/bob", ordered("bob", unpaid))
		w.want(0, "DELETE /orders/bob", ordered("bob", cancelled))
		w.want(1, "POST /payments?id=p3&buyer=bob", booked("p3", "bob", refundDue))
		w.want(2, "POST /payments?id=p3&buyer=bob", booked("p3", "bob", refundDue))

		w.wantNumber("SELECT COUNT(*) FROM payments", 3)
		w.wantNumber("SELECT COUNT(*) FROM orders WHERE state = 'paid'", 1)
		w.wantNumber("SELECT n FROM stock", 1)
	})
}

func TestJobCancelsOverdueOrders(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for i, buyer := range []string{"ann", "bob", "eve"} {
			w.want(i, "PUT /orders/"+buyer, ordered(buyer, unpaid))
			w.start(func(ctx context.Context) { w.shops[i].runUnpaidJob(ctx) })
		}
		w.want(0, "POST /payments?id=p1&buyer=ann", booked("p1", "ann", accepted))
		execute(w.T, w.db, "UPDATE orders SET pay_by = pay_by - 14*60 - 1 WHERE buyer <> 'eve'") // due after 59 s
		w.want(0, "GET /stock", `200 {"left":0}`)

		time.Sleep(time.Minute)
		w.want(1, "GET /stock", `200 {"left":1}`)
		w.wantNumber("SELECT COUNT(*) FROM orders WHERE buyer = 'bob' AND state = 'cancelled'", 1)
	})
}

func TestPaymentThatOvertakesTheJobKeepsItsOrder(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		execute(w.T, w.db, "UPDATE orders SET pay_by = 0")
		other := w.hold("stock:phone")
		job := make(chan error)
		go func() { job <- w.shops[0].cancelUnpaid(w.Context()) }()
		time.Sleep(time.Second) // The job has listed the order, and waits for the locks.

		w.want(1, "POST /payments?id=p1&buyer=ann", booked("p1", "ann", accepted))
		other.Unlock()
		if err := <-job; err != nil {
			w.Error(err)
		}
		w.want(2, "PUT /orders/ann", ordered("ann", paid))
		w.wantNumber("SELECT n FROM stock", 0)
	})
}

func TestJobGoesOnAfterABusyOrder(t *testing.T) {
	inFakeTime(t, 2, func(w *world) {
		execute(w.T, w.db, "INSERT INTO orders VALUES ('ann', 'unpaid', 1), ('bob', 'unpaid', 2)")
		defer w.hold("order:ann").Unlock()

		if err := w.shops[0].cancelUnpaid(w.Context()); !errors.Is(err, pawl.ErrHeld) {
			w.Errorf("%sthe job returned %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
		}
		w.wantNumber("SELECT COUNT(*) FROM orders WHERE state = 'cancelled'", 1)
	})
}

func TestShutdownLetsTheJobFinish(t *testing.T) {
	inFakeTime(t, 0, func(w *world) {
		execute(w.T, w.db, "INSERT INTO orders VALUES ('ann', 'unpaid', 0)")
		other := w.hold("order:ann")
		time.AfterFunc(2*time.Second, func() { other.Unlock() })

		ctx, stop := context.WithTimeout(w.Context(), time.Second)
		defer stop()
		w.shops[0].runUnpaidJob(ctx)
		if left := number(w.T, w.db, "SELECT n FROM stock"); left != 1 {
			w.Errorf("%s%d phones are left, want that of the cancelled order", testkit.ViolationIf(left > 1), left)
		}
	})
}

// A high-water mark above every token makes each holder stale, as a later holder would.
func TestStaleHolderChangesNothing(t *testing.T) {
	for name, requests := range map[string][]string{
		"stock:phone": {"PUT /orders/eve", "DELETE /orders/ann"},
		"order:ann":   {"POST /payments?id=p1&buyer=ann", "DELETE /orders/ann"},
	} {
		inFakeTime(t, 2, func(w *world) {
			w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
			execute(w.T, w.db, "REPLACE INTO pawl_fence VALUES ('"+name+"', 1 << 62, 'later', 0)")
			for _, request := range requests {
				w.want(0, request, `503 {"error":"unavailable: repeat the request"}`)
			}
			w.want(0, "GET /stock", `200 {"left":1}`)
			w.wantNumber("SELECT COUNT(*) FROM orders WHERE state = 'unpaid'", 1)
		})
	}
}

func TestFailureIsNotSoldOut(t *testing.T) {
	const unavailable = `503 {"error":"unavailable: repeat the request"}`
	inFakeTime(t, 1, func(w *world) {
		other := w.hold("stock:phone")
		w.want(0, "PUT /orders/ann", busy)
		other.Unlock()

		w.backends[1].Break(errors.New("connection refused"))
		w.want(1, "PUT /orders/ann", unavailable)
		w.backends[1].Break(nil)

		execute(w.T, w.db, "ALTER TABLE stock RENAME TO gone")
		w.want(2, "PUT /orders/ann", unavailable)
		execute(w.T, w.db, "ALTER TABLE gone RENAME TO stock")
		w.want(2, "PUT /orders/ann", ordered("ann", unpaid))
	})
}

func TestUnknownOutcomeComesFirst(t *testing.T) {
	for _, other := range []error{errNoOrder, errSoldOut, pawl.ErrHeld, pawl.ErrLost} {
		if status, message := describe(errors.Join(other, pawl.ErrUnknown)); !strings.Contains(message, "unknown") {
			t.Errorf("with %v: %d %s", other, status, message)
		}
	}
}

func TestErrorOfAStaleHolderIsNotFinal(t *testing.T) {
	for _, stale := range []error{pawl.ErrLost, fence.ErrStale} {
		if status, message := describe(errors.Join(errNoOrder, stale)); status != http.StatusServiceUnavailable {
			t.Errorf("with %v: %d %s", stale, status, message)
		}
	}
}

func TestBadInput(t *testing.T) {
	inFakeTime(t, 1, func(w *world) {
		before := w.lockRequests()
		for _, id := range []string{"a%20b", "a%00", "a%0A", "%FF", "%C3%A9", "a%2Fb", "a'", strings.Repeat("a", 65)} {
			for _, request := range []string{"PUT /orders/ID", "DELETE /orders/ID", "POST /payments?buyer=ann&id=ID",
				"POST /payments?id=p1&buyer=ID", "POST /payments"} {
				w.want(0, strings.Replace(request, "ID", id, 1), fmt.Sprintf(`400 {"error":%q}`, errBadID))
			}
		}
		if n := w.lockRequests() - before; n != 0 {
			w.Errorf("%d lock requests for bad input", n)
		}

		const noOrder = `404 {"error":"this buyer has no order"}`
		w.want(0, "DELETE /orders/ann", noOrder)
		w.want(0, "POST /payments?id=p1&buyer=ann", noOrder)
		w.want(0, "PUT /orders/ann", ordered("ann", unpaid))
		w.want(0, "POST /payments?id=p1&buyer=ann", booked("p1", "ann", accepted)) // The failure was not recorded.
	})
}
