package server_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// These tests are about the listener before it is live, when it needs a second connection for its probe.

// beforeStatementTimeout is less than the 5 s after which a blocked listener or acquisition returns its connection.
const beforeStatementTimeout = 3 * time.Second

func TestStartingListener(t *testing.T) {
	t.Parallel()
	s := postgres(t)

	for name, open := range map[string]openSharedPool{"New": sharedSQLPool, "NewPgx": sharedPgxPool} {
		t.Run(name, func(t *testing.T) {
			s := s
			s.table = strings.ToLower(name)
			t.Run("YieldsTheSpareConnection", func(t *testing.T) { testListenerYieldsTheSpareConnection(t, s, open) })
			t.Run("StartsOnABusyPool", func(t *testing.T) { testListenerStartsOnABusyPool(t, s, open) })
		})
	}
	s.runAll(t, []serverTest{
		{"hanging", testListenerYieldsWhileNewConnectionsHang},
		{"probe", testListenerIsCountedDuringItsProbe},
		{"distant", testListenerStartsAtHighLatency},
	})
}

// sharedPool is a pool that a driver shares with its application.
type sharedPool struct {
	driver *sqllock.Driver
	take   func(context.Context) (release func(), err error) // as the application does
	inUse  func() int
}

type openSharedPool func(t *testing.T, s product, size int) sharedPool

func sharedSQLPool(t *testing.T, s product, size int) sharedPool {
	db := s.pool(t, "")
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)

	take := func(ctx context.Context) (func(), error) {
		c, err := db.Conn(ctx)
		return func() { c.Close() }, err
	}
	return sharedPool{s.on(t, db, nil), take, func() int { return db.Stats().InUse }}
}

func sharedPgxPool(t *testing.T, s product, size int) sharedPool {
	config, err := pgxpool.ParseConfig(s.DSN)
	check(t, err)
	config.MaxConns = int32(size)
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	check(t, err)
	t.Cleanup(pool.Close)

	d := sqllock.NewPgx(pool, &sqllock.Options{Table: s.table})
	t.Cleanup(func() { d.Close() })
	check(t, d.CreateSchema(within(t, soon)))

	take := func(ctx context.Context) (func(), error) {
		c, err := pool.Acquire(ctx)
		return func() { c.Release() }, err
	}
	return sharedPool{d, take, func() int { return int(pool.Stat().AcquiredConns()) }}
}

func awaitListening(t *testing.T, d *sqllock.Driver) {
	t.Helper()
	eventually(t, "the driver listens", func() bool { return d.Waiting() == "notifications" })
}

func mustRenewPromptly(t *testing.T, d driver.Driver, held *contender) {
	t.Helper()
	if err := d.Renew(within(t, beforeStatementTimeout), []driver.Hold{held.Hold})[0]; err != nil {
		t.Errorf("Renew: %v", err)
	}
}

// keepRenewing renews a hold without a pause until stop is called.
func keepRenewing(t *testing.T, d driver.Driver, held *contender) (stop func()) {
	var stopped atomic.Bool
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for !stopped.Load() {
			if err := renew(t, d, held); err != nil {
				t.Errorf("Renew: %v", err)
				return
			}
		}
	})
	return func() {
		stopped.Store(true)
		renewals.Wait()
	}
}

// The application keeps all connections but one, which is enough for the locks to work.
func testListenerYieldsTheSpareConnection(t *testing.T, s product, open openSharedPool) {
	const size = 3
	pool := open(t, s, size)
	d := pool.driver
	release := pool.occupy(t, size-1)
	awaitListener := func() {
		polls := 0 // A request of the driver keeps the connection only briefly.
		eventually(t, "the listener has the spare connection", func() bool {
			polls++
			if pool.inUse() < size {
				polls = 0
			}
			return polls == 5
		})
	}
	held, released := mustAcquire(t, d, "held", time.Hour), mustAcquire(t, d, "released", time.Hour)

	awaitListener()
	mustRenewPromptly(t, d, held)

	eventually(t, "the listener has returned the connection", func() bool { return pool.inUse() < size })
	awaitListener()
	if err := d.Release(within(t, beforeStatementTimeout), released.Hold, driver.End{}); err != nil {
		t.Errorf("Release: %v", err)
	}

	release()
	awaitListening(t, d)
	mustBeNotified(t, s, held)
}

// Every request waits for a connection behind those of the application, and a renewal is always among them.
func testListenerStartsOnABusyPool(t *testing.T, s product, open openSharedPool) {
	const size, users, transaction = 4, 12, 100 * time.Millisecond
	pool := open(t, s, size)
	ctx, cancel := context.WithCancel(t.Context())
	var application sync.WaitGroup
	defer application.Wait()
	defer cancel()
	for range users {
		application.Go(func() {
			for {
				release, err := pool.take(ctx)
				if err != nil {
					return
				}
				time.Sleep(transaction)
				release()
			}
		})
	}

	held := mustAcquire(t, pool.driver, "busy", 30*time.Second)
	stop := keepRenewing(t, pool.driver, held)
	defer stop()
	awaitListening(t, pool.driver)
}

// The pool keeps no idle connection, so the listener and each renewal wait for a new one.
func testListenerStartsAtHighLatency(t *testing.T, s product) {
	s.open(t).Close()
	db := s.far(t, 300*time.Millisecond).pool(t, "")
	d := s.on(t, db, nil)
	db.SetMaxIdleConns(0)

	held := mustAcquire(t, d, "distant", 6*time.Second) // A tenth of it is too short for a new connection.
	stop := keepRenewing(t, d, held)
	defer stop()
	awaitListening(t, d)
}

// The pool has one connection, and the server does not respond on any other.
func testListenerYieldsWhileNewConnectionsHang(t *testing.T, s product) {
	var hang, hanging atomic.Bool
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
		if w == testkit.Down || l.Note != nil {
			return testkit.Pass
		}
		if hang.Load() {
			hanging.Store(true)
			return testkit.Drop
		}
		l.Note = "accepted"
		return testkit.Pass
	})
	d := s.on(t, s.through(proxy).pool(t, ""), nil)

	hang.Store(true)
	held := mustAcquire(t, d, "held", 10*time.Second)
	eventually(t, "the listener waits for a new connection", hanging.Load)
	mustRenewPromptly(t, d, held)
}

// Acquisitions that will wait for their rows arrive after the listener has returned its second connection.
func testListenerIsCountedDuringItsProbe(t *testing.T, s product) {
	var probing atomic.Bool
	delivered := make(chan struct{})
	deliver := sync.OnceFunc(func() { close(delivered) })
	defer deliver()
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if isNotification := bytes.HasPrefix(data, []byte("A")); w == testkit.Down && isNotification {
			probing.Store(true)
			<-delivered
		}
		return testkit.Pass
	})
	d := sharedSQLPool(t, s.through(proxy), 3).driver
	names := []string{"first", "second"}
	for _, name := range names {
		s.insertUncommitted(t, name)
	}
	held := mustAcquire(t, d, "held", time.Minute)
	eventually(t, "the probe is on its way", probing.Load)

	ctx, cancel := context.WithCancel(t.Context())
	var acquisitions sync.WaitGroup
	defer acquisitions.Wait()
	defer cancel()
	for i, name := range names { // Different TTLs keep them from sharing a statement.
		acquisitions.Go(func() { acquire(ctx, d, name, time.Duration(i+1)*time.Minute) })
	}
	blocked := fmt.Sprintf("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%%%s%%'", s.table)
	eventually(t, "an acquisition waits for its row", func() bool { return s.count(t, blocked) > 0 })
	time.Sleep(100 * time.Millisecond) // for the other one, if the scheduler lets it run
	deliver()

	awaitListening(t, d)
	mustRenewPromptly(t, d, held)
}
