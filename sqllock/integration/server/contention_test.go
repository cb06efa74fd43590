package server_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// Clients that race for the row of a nearly empty semaphore all get a permit: a lost race is not ErrHeld.
func testBusyMeansBusy(t *testing.T, s product) {
	s.open(t)
	far := s.far(t, 10*time.Millisecond)
	var wg sync.WaitGroup
	for range 24 {
		db := far.pool(t, "")
		d := sqllock.New(db, s.dialect, &sqllock.Options{Table: s.table})
		wg.Go(func() {
			defer db.Close()
			defer d.Close()
			for range 3 {
				h := driver.Hold{Kind: driver.Permits, Name: "api", ID: rand.Text() + ":1", Permits: 1,
					TTL: time.Minute}
				p, err := d.Enter(t.Context(), driver.Request{Hold: h, Limit: 1000, Notify: func(driver.Signal) {}})
				if err == nil {
					_, err = p.Try(t.Context(), 1)
				}
				if err == nil {
					err = d.Release(t.Context(), h, driver.End{})
				}
				if err != nil {
					t.Errorf("with at most 24 of 1,000 permits in use: %v", err)
				}
			}
		})
	}
	wg.Wait()
}

// Sixteen acquisitions of different names reach the server without waiting for each other's responses.
func testParallelNames(t *testing.T, s product) {
	const names = 16
	direct := s.open(t)
	proxy := testkit.StartProxy(t, s.Addr)
	server := *s.Server
	server.DSN = strings.Replace(s.DSN, s.Addr, proxy.Addr, 1)
	settings := ""
	if s.dialect == sqllock.PostgreSQL {
		settings = "default_query_exec_mode=exec" // Preparing a statement would need a response.
	}
	db := product{&server, s.dialect, s.table}.pool(t, settings)
	db.SetMaxIdleConns(2 * names)
	d := s.on(t, db, nil)
	round := 0
	eventually(t, "all names are held while no response arrives", func() bool {
		round++
		for range 2 { // pgx pings a connection that has not been reused for a second.
			fill(t, db, names+2, func() {})
		}
		proxy.Block(testkit.Down, true)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer proxy.Block(testkit.Down, false)
		for i := range names {
			name := fmt.Sprint(round, "/", i)
			wg.Go(func() { try(t, d, name) })
			for end := time.Now().Add(time.Second); ; time.Sleep(time.Millisecond) {
				if r, err := direct.Inspect(within(t, soon), name); err == nil && len(r.Holds) == 1 {
					break
				} else if time.Now().After(end) {
					return false
				}
			}
		}
		return true
	})
}

// A lease that is lost because the application uses all connections of the pool says so.
func testExhaustedPool(t *testing.T, s product) {
	db := s.pool(t, "")
	db.SetMaxOpenConns(2)
	locks := pawl.New(s.on(t, db, nil)).With(pawl.Options{TTL: 2 * time.Second})
	defer locks.Close()
	l, err := locks.Mutex("x").Lock(within(t, soon))
	if err != nil {
		t.Fatal(err)
	}
	fill(t, db, 2, func() {
		eventually(t, "the lease is lost", func() bool { return l.Err() != nil })
		mustSay(t, "the lost lease", l.Err(), "pool is exhausted", "all 2")
	})
}

// A row that this version does not understand is an error for its name, never free, and affects no other name.
func testUnreadableRow(t *testing.T, s product) {
	d := s.open(t)
	good := mustAcquire(t, d, "good", time.Minute)
	for name, change := range map[string]string{
		"not JSON":        "state = 'x', until = 0",
		"an unknown form": `state = '{"leases":[1]}'`,
	} {
		bad := mustAcquire(t, d, name, time.Minute)
		s.exec(t, "UPDATE "+s.table+" SET rev = 1, "+change+" WHERE k = "+s.blob(name))
		err := try(t, s.open(t), name)
		if err == nil {
			t.Errorf("VIOLATION: %s: the name was granted", name)
		}
		mustSay(t, name, err, "cannot be read")
		errs := d.Renew(within(t, soon), []driver.Hold{bad.Hold, good.Hold})
		if errs[0] == nil || errors.Is(errs[0], driver.ErrNotHeld) || errs[1] != nil {
			t.Errorf("%s: Renew of it and of another name: %v", name, errs)
		}
	}
	mustAcquire(t, d, "zebra", time.Minute)
	testkit.ListsBeforeError(t, d, "good", "zebra")
}

// A release and a waiter's acquisition keep the waiters that have joined since their process last read the row.
func testJoinDuringHandover(t *testing.T, s product) {
	join := func(d driver.Driver) *contender {
		c, err := enterAs(within(t, soon), d, driver.Fair, "x", time.Minute, true)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.place.Try(within(t, soon), 1); err != nil && !errors.Is(err, driver.ErrHeld) {
			t.Fatal(err)
		}
		return c
	}
	drivers := []driver.Driver{s.open(t), s.open(t), s.open(t)}
	var queue []*contender
	for i := range 6 {
		queue = append(queue, join(drivers[i%3]))
	}
	for i := range 12 {
		queue = append(queue, join(drivers[len(queue)%3]))
		mustRelease(t, drivers[i%3], queue[i])
		queue = append(queue, join(drivers[len(queue)%3]))
		if err := queue[i+1].get(within(t, soon)); err != nil {
			t.Fatal(err)
		}
		r, err := drivers[0].(driver.Inspector).Inspect(within(t, soon), "x")
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Holds) != 1 || r.Holds[0].ID != queue[i+1].ID || queue[i+1].Token <= queue[i].Token {
			t.Fatalf("VIOLATION: after handover %d the holds are %+v", i, r.Holds)
		}
		if want := len(queue) - i - 2; r.Waiters != want || r.Line[0].ID != queue[i+2].ID {
			t.Fatalf("after handover %d there are %d waiters, want %d", i, r.Waiters, want)
		}
	}
}
