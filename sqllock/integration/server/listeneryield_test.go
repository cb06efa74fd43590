package server_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// These tests are about a listener that is live when the application takes all other connections of the pool.

func TestLiveListener(t *testing.T) {
	t.Parallel()
	s := postgres(t)

	for name, open := range map[string]openSharedPool{"New": sharedSQLPool, "NewPgx": sharedPgxPool} {
		t.Run(name, func(t *testing.T) {
			for i, test := range []func(*testing.T, product, openSharedPool){
				testListenerYieldsToEveryCall,
				testOneSpareConnectionKeepsALease,
				testPollingReplacesTheListener,
				testYieldingOpensNoConnection,
			} {
				s := s
				s.table = fmt.Sprint(strings.ToLower(name), i)
				t.Run(subtestName(test), func(t *testing.T) { test(t, s, open) })
			}
		})
	}
	s.runAll(t, []serverTest{{"two_drivers", testListenerYieldsToAnotherDriver}})
}

// occupy takes n connections, and keeps them until release is called or the test ends.
func (p sharedPool) occupy(t *testing.T, n int) (release func()) {
	t.Helper()
	var taken []func()
	release = sync.OnceFunc(func() {
		for _, releaseOne := range taken {
			releaseOne()
		}
	})
	t.Cleanup(release)

	for range n {
		releaseOne, err := p.take(within(t, soon))
		check(t, err)
		taken = append(taken, releaseOne)
	}
	return release
}

// awaitIdleListener waits until the driver listens, and has read its holds. That read would make the listener yield too.
func awaitIdleListener(t *testing.T, p sharedPool) {
	t.Helper()
	awaitListening(t, p.driver)
	time.Sleep(100 * time.Millisecond)
	eventually(t, "only the listener has a connection", func() bool { return p.inUse() == 1 })
}

func testListenerYieldsToEveryCall(t *testing.T, s product, open openSharedPool) {
	pool := open(t, s, 4)
	d := pool.driver
	held, released := mustAcquire(t, d, "held", time.Hour), mustAcquire(t, d, "released", time.Hour)

	for name, call := range map[string]func(context.Context) error{
		"Renew":   func(ctx context.Context) error { return d.Renew(ctx, []driver.Hold{held.Hold})[0] },
		"Release": func(ctx context.Context) error { return d.Release(ctx, released.Hold, driver.End{}) },
		"Try": func(ctx context.Context) error {
			_, err := acquire(ctx, d, "free", time.Hour)
			return err
		},
		"Inspect": func(ctx context.Context) error {
			_, err := d.Inspect(ctx, "held")
			return err
		},
		"List": func(ctx context.Context) error {
			for _, err := range d.List(ctx, "") {
				return err
			}
			return nil
		},
	} {
		awaitIdleListener(t, pool)
		release := pool.occupy(t, 3)
		if err := call(within(t, beforeStatementTimeout)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		release()
	}

	awaitIdleListener(t, pool)
	mustBeNotified(t, s, held)
}

// The listener tries to start again meanwhile, and then yields to the acquisitions.
func testOneSpareConnectionKeepsALease(t *testing.T, s product, open openSharedPool) {
	const ttl = 6 * time.Second
	pool := open(t, s, 4)
	locks := pawl.New(pool.driver).With(pawl.Options{TTL: ttl})
	defer locks.Close()
	lease, err := locks.Mutex("job").Lock(within(t, soon))
	check(t, err)
	defer lease.Unlock()
	awaitIdleListener(t, pool)

	pool.occupy(t, 3)
	time.Sleep(ttl / 2)
	for end := time.Now().Add(ttl * 2 / 3); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		if err := locks.Mutex("free").TryDo(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Errorf("TryDo of a free lock: %v", err)
		}
	}
	check(t, lease.Err())
}

func testPollingReplacesTheListener(t *testing.T, s product, open openSharedPool) {
	pool, other := open(t, s, 4), s.open(t)
	d := pool.driver
	held, blocker := mustAcquire(t, d, "held", time.Hour), mustAcquire(t, other, "awaited", time.Hour)
	waiter := mustWait(t, d, "awaited", time.Hour)
	awaitIdleListener(t, pool)

	pool.occupy(t, 3)
	eventually(t, "the listener yields to a poll", func() bool { return strings.HasPrefix(d.Waiting(), "polling") })

	mustRelease(t, other, blocker)
	mustBeSignaled(t, waiter, "a release")
	check(t, waiter.get(within(t, soon)))

	mustRelease(t, other, held)
	mustBeSignaled(t, held, "a force-release")
}

func testYieldingOpensNoConnection(t *testing.T, s product, open openSharedPool) {
	proxy, opened := countConnections(t, s)
	pool := open(t, s.through(proxy), 4)
	pool.occupy(t, 4)()
	before := opened.Load()
	held := mustAcquire(t, pool.driver, "held", time.Hour)

	for range 2 {
		awaitIdleListener(t, pool)
		release := pool.occupy(t, 3)
		mustRenewPromptly(t, pool.driver, held)
		time.Sleep(1500 * time.Millisecond) // The listener tries again.
		mustRenewPromptly(t, pool.driver, held)
		release()
	}
	if n := opened.Load() - before; n > 0 {
		t.Errorf("the pool has opened %d more connections", n)
	}
}

func testListenerYieldsToAnotherDriver(t *testing.T, s product) {
	db := s.pool(t, "")
	db.SetMaxOpenConns(3)
	listening, other := s.on(t, db, nil), s.on(t, db, nil)
	mustAcquire(t, listening, "first", time.Hour)
	awaitIdleListener(t, sharedPool{driver: listening, inUse: func() int { return db.Stats().InUse }})
	held := mustAcquire(t, other, "second", time.Hour)

	fill(t, db, 2, func() {
		mustRenewPromptly(t, other, held)

		var channels int
		check(t, db.QueryRowContext(within(t, soon), "SELECT count(*) FROM pg_listening_channels()").Scan(&channels))
		if channels > 0 {
			t.Error("the application has got a session that listens")
		}
	})
}
