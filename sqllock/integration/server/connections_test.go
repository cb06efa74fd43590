package server_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/internal/vanishtest"
)

// killConnections ends every session but that of db, and returns how many there were.
func (s product) killConnections(db *sql.DB) (killed int) {
	if s.dialect == sqllock.PostgreSQL {
		db.QueryRow("SELECT COUNT(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE backend_type = 'client " +
			"backend' AND pid <> pg_backend_pid()").Scan(&killed)
		return killed
	}
	var ids []int
	rows, err := db.Query("SELECT id FROM information_schema.processlist WHERE user = 'pawl' AND id <> CONNECTION_ID()")
	if err != nil {
		return 0
	}
	for rows.Next() {
		var id int
		rows.Scan(&id)
		ids = append(ids, id)
	}
	rows.Close()
	for _, id := range ids {
		db.Exec(fmt.Sprint("KILL ", id))
	}
	return len(ids)
}

// Idle connections that the server has closed cause no error: requests are retried on another connection.
func testClosedIdleConnectionsCauseNoError(t *testing.T, s product) {
	const many = 8
	mustAcquire(t, s.open(t), "held", time.Hour)
	killer, db := s.DB(), s.pool(t, "")
	killer.SetMaxOpenConns(1)
	db.SetMaxIdleConns(many)
	d := s.on(t, db, nil)
	locks := pawl.New(d)
	defer locks.Close()
	for range 3 {
		for _, call := range []struct {
			name string
			f    func() error
		}{
			{"Inspect", func() error { _, err := d.Inspect(within(t, soon), "held"); return err }},
			{"TryLock of what is held", func() error {
				if _, err := locks.Mutex("held").TryLock(within(t, soon)); !errors.Is(err, driver.ErrHeld) {
					return fmt.Errorf("%snot refused: %w", testkit.ViolationIf(err == nil), err)
				}
				return nil
			}},
			{"TryLock and Unlock", func() error {
				l, err := locks.Mutex("free").TryLock(within(t, soon))
				if err == nil {
					err = l.Unlock()
				}
				return err
			}},
		} {
			for range 2 { // pgx pings a connection that has not been reused for a second.
				var pool []*sql.Conn
				for len(pool) < many {
					if c, err := db.Conn(within(t, soon)); err == nil {
						pool = append(pool, c)
					}
				}
				for _, c := range pool {
					c.Close()
				}
			}
			s.killConnections(killer)
			if err := call.f(); err != nil {
				t.Errorf("%s with a pool of dead connections: %v", call.name, err)
			}
		}
	}
}

// Killing every connection again and again, in the middle of whatever is under way, loses no lock and admits nobody
// twice. The next kill comes when somebody has got through, so that all come to an end on a slow machine too.
func testKilledConnectionsKeepExclusion(t *testing.T, s product) {
	random := testkit.NewRandom(1)
	const clients, rounds = 4, 10
	db := s.DB()
	db.SetMaxOpenConns(1)
	stop := make(chan struct{})
	var killer, workers sync.WaitGroup
	var killed, visits atomic.Int64
	var drivers []*sqllock.Driver
	for range clients {
		drivers = append(drivers, s.open(t))
	}
	killer.Go(func() {
		for seen := int64(-1); ; {
			for wait := time.Now(); visits.Load() == seen && time.Since(wait) < time.Second; {
				time.Sleep(time.Millisecond)
			}
			seen = visits.Load()
			select {
			case <-stop:
				return
			case <-time.After(random.Duration(10 * time.Millisecond)):
			}
			killed.Add(int64(s.killConnections(db)))
		}
	})
	var inside atomic.Int64
	for _, d := range drivers {
		workers.Go(func() {
			for done := 0; done < rounds; {
				ctx, cancel := context.WithTimeout(context.Background(), 2*soon)
				c, err := enter(ctx, d, "hot", time.Minute, true)
				if err == nil {
					err = c.get(ctx)
				}
				if err != nil { // Release what it may have acquired.
					for c.place.Leave(ctx) != nil && ctx.Err() == nil {
						time.Sleep(time.Millisecond)
					}
					if ctx.Err() != nil {
						t.Errorf("a request came to no end: %v", err)
					}
					cancel()
					if t.Failed() {
						return
					}
					continue
				}
				if n := inside.Add(1); n != 1 {
					t.Errorf("VIOLATION: %d holders at once", n)
				}
				time.Sleep(time.Millisecond)
				inside.Add(-1)
				for err = d.Release(ctx, c.Hold, driver.End{}); err != nil && !errors.Is(err,
					driver.ErrNotHeld); err = d.Release(ctx, c.Hold, driver.End{}) {
					if ctx.Err() != nil {
						t.Errorf("a release came to no end: %v", err)
						break
					}
				}
				cancel()
				visits.Add(1)
				done++
			}
		})
	}
	workers.Wait()
	close(stop)
	killer.Wait()
	t.Logf("%d visits, %d kills", visits.Load(), killed.Load())
	if killed.Load() == 0 {
		t.Error("nothing was killed")
	}
}

// A frozen server bounds nothing: ctx does, and Close does not wait for it.
func testPausedServerDelaysNoCaller(t *testing.T, s product, open openFunc) {
	d, d2 := open(s, t), open(s, t)
	a := mustAcquire(t, d, "x", time.Minute)
	mustAcquire(t, d2, "y", time.Minute)
	s.Stop()
	begun := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	if err := d.Renew(ctx, []driver.Hold{a.Hold})[0]; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Renew: %v", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- try(t, d2, "z") }()
	time.Sleep(50 * time.Millisecond)
	d2.Close()
	if err := <-ended; !errors.Is(err, driver.ErrClosed) {
		t.Errorf("Try under way at Close: %v", err)
	}
	if took := time.Since(begun); took > soon/2 {
		t.Errorf("that took %v", took)
	}
	s.Cont()
	eventually(t, "renewed when the server goes on", func() bool { return renew(t, d, a) == nil })
}

// opener returns a function that opens a driver for the product's table at a URL.
func (s product) opener(t *testing.T) func(url string) driver.Driver {
	return func(url string) driver.Driver {
		server := *s.Server
		server.URL = url
		return product{&server, s.dialect, s.table}.open(t)
	}
}

func testVanishedHostBlocksNobody(t *testing.T, s product) { vanishtest.Run(t, s.Server, s.opener(t)) }

func testPoolOfOpenIsNeverBlamed(t *testing.T, s product) {
	vanishtest.OwnPool(t, s.Server, s.opener(t))
}

func testLeaseSurvivesForgottenConnections(t *testing.T, s product) {
	vanishtest.ForgottenConnections(t, s.Server, func(db *sql.DB) driver.Driver { return s.on(t, db, nil) })
}

// countConnections returns a proxy, and the number of connections that were opened through it.
func countConnections(t *testing.T, s product) (*testkit.Proxy, *atomic.Int32) {
	proxy, opened := testkit.StartProxy(t, s.Addr), new(atomic.Int32)
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Up && l.Note == nil {
			l.Note = "counted"
			opened.Add(1)
		}
		return testkit.Pass
	})
	return proxy, opened
}

// A distant server pauses for 3 s, which looks like a dead connection. Renewals that are too short to tell must wait behind
// the first statement, since each interruption would cost the server a session.
func testShortRenewalsKeepASlowConnection(t *testing.T, s product) {
	s.open(t).Close()
	proxy, opened := countConnections(t, s)
	proxy.Delay(40 * time.Millisecond)
	db := s.through(proxy).pool(t, "")
	db.SetMaxOpenConns(1) // That leaves no room for a listener, or for the search for stalled sessions.
	d := s.on(t, db, nil)
	held := mustAcquire(t, d, "held", time.Minute)
	check(t, renew(t, d, held))
	before := opened.Load()

	proxy.Block(testkit.Down, true)
	for range 5 {
		d.Renew(within(t, 600*time.Millisecond), []driver.Hold{held.Hold})
	}
	proxy.Block(testkit.Down, false)

	check(t, renew(t, d, held))
	if n := opened.Load() - before; n > 0 {
		t.Errorf("the driver has opened %d more connections", n)
	}
}
