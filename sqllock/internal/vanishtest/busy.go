package vanishtest

// This file tests the leases of a busy client whose connections fall silent, or cannot be replaced.

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Opener returns a driver for the URL or the DSN of a server.
type Opener func(t *testing.T, s *sqltest.Server) driver.Driver

// BusyClient runs the tests of this file on the pool of a URL and on small pools of the caller's. The tables must exist. The
// tests mostly wait, so all run at once.
func BusyClient(t *testing.T, s *sqltest.Server, openURL func(url string) driver.Driver, onPool func(*sql.DB) driver.Driver) {
	var tests sync.WaitGroup
	defer tests.Wait()
	run := func(name string, test func(*testing.T, *sqltest.Server, Opener), open Opener) {
		tests.Go(func() { t.Run(name, func(t *testing.T) { test(t, s, open) }) })
	}

	ofURL := func(_ *testing.T, s *sqltest.Server) driver.Driver { return openURL(s.URL) }
	pool := func(limit, opened int) Opener {
		return func(t *testing.T, s *sqltest.Server) driver.Driver { return onPool(newPool(t, s, limit, opened)) }
	}

	run("Forgotten/URL", ForgottenUnderLoad, ofURL)
	run("Forgotten/1", ForgottenUnderLoad, pool(1, 1))
	run("Forgotten/2", ForgottenUnderLoad, pool(2, 2))
	run("Forgotten/4", ForgottenUnderLoad, pool(4, 4))
	run("Paused/URL", pausedUnderLoad, ofURL)
	run("Paused/2", pausedUnderLoad, pool(2, 2))
	run("Full/URL", fullServer, ofURL)
	run("Full/4", fullServer, pool(4, 1))
	run("FullUnderLoad/URL", fullServerUnderLoad, ofURL)
	run("FullUnderLoad/4", fullServerUnderLoad, pool(4, 1))
	run("FullAndClosed/URL", fullServerClosesAllButOne, ofURL)
	run("FullAndSilent/URL", fullServerWithOneSilentRenewal, ofURL)
	run("FullAndSilent/2", fullServerWithOneSilentRenewal, pool(2, 2))
	run("FullAndSilent/4", fullServerWithOneSilentRenewal, pool(4, 4))
	run("LongTTL/URL", longTTL, ofURL)
}

// newPool returns a pool with a limit, and with that many connections that are open already.
func newPool(t *testing.T, s *sqltest.Server, limit, opened int) *sql.DB {
	db, err := sql.Open(s.Driver, s.DSN)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(limit)
	db.SetMaxIdleConns(limit)

	for range opened {
		conn, err := db.Conn(t.Context())
		must(t, err)
		defer conn.Close()
	}
	return db
}

// subject is a client behind a proxy, with one lease.
type subject struct {
	t     *testing.T
	proxy *testkit.Proxy
	locks *pawl.Client
	lease *pawl.Lease

	dropNext atomic.Bool // the proxy drops the next request
	listener atomic.Pointer[testkit.Link]
}

func newSubject(t *testing.T, server *sqltest.Server, open Opener, ttl time.Duration) *subject {
	proxy := testkit.StartProxy(t, server.Addr)
	s := &subject{t: t, proxy: proxy}
	var logins atomic.Int64
	proxy.Watch(nil, func(l *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && l.Note == nil { // Logins take longer than statements, and not all the same time.
			l.Note = "delayed"
			time.Sleep(time.Duration(logins.Add(1)%4) * 20 * time.Millisecond)
		}
		if bytes.Contains(data, []byte(`LISTEN "`)) {
			s.listener.Store(l)
		}
		if w == testkit.Up && s.dropNext.CompareAndSwap(true, false) {
			return testkit.Drop
		}
		return testkit.Pass
	})

	proxied := *server
	proxied.URL = strings.Replace(server.URL, server.Addr, proxy.Addr, 1)
	proxied.DSN = strings.Replace(server.DSN, server.Addr, proxy.Addr, 1)
	s.locks = pawl.New(open(t, &proxied))
	t.Cleanup(func() {
		proxy.Cut()
		s.locks.Close()
	})

	var err error
	s.lease, err = s.locks.With(pawl.Options{TTL: ttl}).Mutex(t.Name()).Lock(t.Context())
	must(t, err)
	return s
}

// awaitRenewals fails the test if the lease is lost before it has been renewed n more times.
func (s *subject) awaitRenewals(n int) {
	s.t.Helper()
	for range n {
		later := s.lease.Deadline().Add(100 * time.Millisecond)
		for s.lease.Deadline().Before(later) {
			must(s.t, s.lease.Err())
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// mutex returns the lock of a caller.
func (s *subject) mutex(caller int) *pawl.Mutex {
	return s.locks.Mutex(fmt.Sprint(s.t.Name(), " ", caller))
}

// hold returns work that takes the given time.
func hold(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d)
		return nil
	}
}

// work is the call of a busy client.
func (s *subject) work(caller int) error {
	return s.mutex(caller).Do(s.t.Context(), hold(200*time.Millisecond))
}

// fillPool makes enough slow calls at once that the pool of a URL opens all its connections.
func (s *subject) fillPool() {
	s.proxy.Delay(20 * time.Millisecond)
	defer s.proxy.Delay(0)
	var burst sync.WaitGroup
	defer burst.Wait()
	for range 8 {
		burst.Go(func() {
			if err := s.list(s.t.Context()); err != nil {
				s.t.Error(err)
			}
		})
	}
}

// list is a call that shares its connection with no other, and that uses the caller's context.
func (s *subject) list(ctx context.Context) error {
	for _, err := range s.locks.List(ctx, "none") {
		return err
	}
	return nil
}

// startCallers keeps ten callers busy until the test ends, and returns the number of their calls that have failed.
func (s *subject) startCallers(call func(caller int) error) (failed *atomic.Int64) {
	failed = new(atomic.Int64)
	var callers sync.WaitGroup
	ctx := s.t.Context()
	for caller := range 10 {
		callers.Go(func() {
			time.Sleep(time.Duration(caller) * 20 * time.Millisecond) // Simultaneous calls would share a statement.
			for ctx.Err() == nil {
				if err := call(caller); err != nil && ctx.Err() == nil {
					failed.Add(1)
					time.Sleep(20 * time.Millisecond)
				}
			}
		})
	}
	s.t.Cleanup(func() {
		s.proxy.Cut()
		callers.Wait()
	})
	return failed
}

// ForgottenUnderLoad lets a firewall forget the connections of a busy client. Its calls then fill the pool before the next
// renewal is due, and wait for longer than the lease has left. New connections work.
func ForgottenUnderLoad(t *testing.T, server *sqltest.Server, open Opener) {
	s := newSubject(t, server, open, 5*time.Second)
	s.fillPool()
	s.startCallers(s.work)
	s.awaitRenewals(1)

	s.fillPool() // Otherwise pgx would ping some connections first, and the listener would yield to those calls.
	time.Sleep(100 * time.Millisecond)
	s.proxy.Forget()
	s.awaitRenewals(2)
}

// pausedUnderLoad pauses the responses to a busy client for longer than a renewal waits, and less than other calls do. That
// looks like forgotten connections, but must cost no call.
func pausedUnderLoad(t *testing.T, server *sqltest.Server, open Opener) {
	s := newSubject(t, server, open, 5*time.Second)
	failed := s.startCallers(s.work)
	s.awaitRenewals(1)

	time.Sleep(1200 * time.Millisecond)
	s.proxy.Block(testkit.Down, true)
	time.Sleep(2 * time.Second)
	s.proxy.Block(testkit.Down, false)

	s.awaitRenewals(2)
	if n := failed.Load(); n > 0 {
		t.Errorf("%d calls have failed", n)
	}
}

// fullServer gives a client bursts of calls while the server accepts no further connection, not even in place of one that the
// client closes.
func fullServer(t *testing.T, server *sqltest.Server, open Opener) {
	user, fill := newUser(t, server)
	s := newSubject(t, user, open, 3*time.Second)
	s.awaitRenewals(1)
	s.proxy.Delay(2 * time.Millisecond)
	fill()

	for range 3 {
		var burst sync.WaitGroup
		for caller := range 5 {
			time.Sleep(2 * time.Millisecond)
			burst.Go(func() {
				began := time.Now()
				err := s.mutex(caller).TryDo(t.Context(), hold(0))
				if timedOut := time.Since(began) >= 2*time.Second; err != nil && !timedOut { // On a busy machine, it may do that.
					t.Errorf("in a burst: %v", err)
				}
			})
		}
		burst.Wait()
		s.awaitRenewals(1)
	}
}

// fullServerWithOneSilentRenewal drops one renewal while the server accepts no further connection. The client has others, and
// must not close them.
func fullServerWithOneSilentRenewal(t *testing.T, server *sqltest.Server, open Opener) {
	user, fill := newUser(t, server)
	s := newSubject(t, user, open, 5*time.Second)

	s.fillPool()
	s.awaitRenewals(1)
	fill()

	s.dropNext.Store(true)
	s.awaitRenewals(2)
}

// fullServerUnderLoad gives a client more calls than its connections can serve, while the server accepts no further one. Their
// deadlines pass at any moment, also during a statement.
func fullServerUnderLoad(t *testing.T, server *sqltest.Server, open Opener) {
	user, fill := newUser(t, server)
	s := newSubject(t, user, open, 5*time.Second)
	s.awaitRenewals(1)
	fill()
	s.fillPool() // It shows the client that the server is full.

	s.proxy.Delay(10 * time.Millisecond)
	s.startCallers(func(int) error {
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
		defer cancel()
		return s.list(ctx)
	})
	s.awaitRenewals(3)
}

// fullServerClosesAllButOne leaves a client one connection while the server accepts no further one. If the client listens
// for notifications, it is the listener's.
func fullServerClosesAllButOne(t *testing.T, server *sqltest.Server, open Opener) {
	user, fill := newUser(t, server)
	s := newSubject(t, user, open, time.Minute)
	time.Sleep(2 * time.Second) // A listener has started by then.
	fill()

	spared := s.listener.Load()
	s.proxy.CutThose(func(l *testkit.Link) bool {
		spared = cmp.Or(spared, l)
		return l != spared
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := s.locks.Inspect(ctx, s.lease.Name())
	must(t, err)
	must(t, s.lease.Unlock())
}

// longTTL checks that a pool keeps an idle connection until the next renewal. It reads the pool's setting instead of waiting.
func longTTL(t *testing.T, server *sqltest.Server, open Opener) {
	h := newHold(t.Name())
	h.TTL = time.Hour
	acquirer, attacher := open(t, server), open(t, server)
	must(t, acquire(t.Context(), acquirer, h))
	_, err := attacher.(driver.Attacher).Attach(t.Context(), driver.Request{Hold: h})
	must(t, err)

	for _, d := range []driver.Driver{acquirer, attacher} {
		pool := reflect.ValueOf(d).Elem().FieldByName("db").FieldByName("Source").Elem()
		if idleTime := time.Duration(pool.FieldByName("maxIdleTime").Int()); idleTime != h.TTL/2 {
			t.Errorf("the pool closes a connection that is idle for %v", idleTime)
		}
	}
}

var users atomic.Int32

// newUser returns the server as a new user reaches it, and a function that makes it refuse all further connections of that user.
func newUser(t *testing.T, s *sqltest.Server) (as *sqltest.Server, fill func()) {
	name := fmt.Sprint("limited", users.Add(1))
	_, rest, _ := strings.Cut(s.URL, "//pawl:")
	password, _, _ := strings.Cut(rest, "@")
	create, limit := []string{"CREATE USER %[1]s PASSWORD '%[2]s' IN ROLE pg_read_all_data, pg_write_all_data"}, "ALTER USER %s CONNECTION LIMIT 1"
	if s.Driver == "mysql" {
		create = []string{"CREATE USER %[1]s IDENTIFIED BY '%[2]s' WITH MAX_USER_CONNECTIONS 100", "GRANT ALL ON pawl.* TO %[1]s"}
		limit = "ALTER USER %s WITH MAX_USER_CONNECTIONS 1"
	}

	admin, err := sql.Open(s.Driver, s.DSN)
	must(t, err)
	t.Cleanup(func() { admin.Close() })
	for _, statement := range create {
		_, err := admin.Exec(fmt.Sprintf(statement, name, password))
		must(t, err)
	}

	user := *s
	login := strings.NewReplacer("pawl:", name+":", "user=pawl", "user="+name)
	user.URL, user.DSN = login.Replace(s.URL), login.Replace(s.DSN)
	return &user, func() {
		other, err := sql.Open(user.Driver, user.DSN)
		must(t, err)
		t.Cleanup(func() { other.Close() })
		must(t, other.Ping())
		_, err = admin.Exec(fmt.Sprintf(limit, name))
		must(t, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
