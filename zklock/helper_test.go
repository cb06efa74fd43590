package zklock_test

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/safety"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// testTimeout bounds what should happen at once.
const testTimeout = 20 * time.Second

var ids atomic.Int64

func newID() string {
	return fmt.Sprintf("0f1e2d3c-4b5a-4678-9abc-%012x:%d", time.Now().UnixNano()&0xffffffffffff, ids.Add(1))
}

// fresh is a name that no other test has.
func fresh() string { return "t-" + rand.Text()[:12] }

func url(addr string) string { return "zookeeper://" + addr + "/locks" }

func request(kind driver.Kind, name string, ttl time.Duration) driver.Request {
	r := driver.Request{Hold: driver.Hold{Kind: kind, Name: name, ID: newID(), Permits: 1, TTL: ttl},
		Notify: func(driver.Signal) {}}
	if kind == driver.Permits {
		r.Limit = 1
	}
	return r
}

func waiting(r driver.Request) driver.Request { r.Wait = true; return r }

// acquire acquires a hold or fails.
func acquire(t testing.TB, d *zklock.Driver, r driver.Request) (driver.Hold, driver.Grant) {
	t.Helper()
	g, err := try(t, d, r)
	if err != nil {
		t.Fatalf("Try for %q: %v", r.Name, err)
	}
	r.Hold.Token = g.Token
	return r.Hold, g
}

func try(t testing.TB, d *zklock.Driver, r driver.Request) (driver.Grant, error) {
	t.Helper()
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		return driver.Grant{}, err
	}
	return p.Try(t.Context(), 1)
}

// childrenOf returns the children of a lock's directory.
func childrenOf(t testing.TB, conn *zk.Conn, path string) []string {
	t.Helper()
	children, _, err := conn.Children(path)
	if err != nil && err != zk.ErrNoNode {
		t.Fatalf("children of %s: %v", path, err)
	}
	return children
}

// client opens a client of its own.
func client(t testing.TB, addr string, session time.Duration) *pawl.Client {
	t.Helper()
	d, err := zklock.Open(t.Context(), url(addr), &zklock.Options{SessionTimeout: session})
	if err != nil {
		t.Fatal(err)
	}
	c := pawl.New(d)
	t.Cleanup(func() { c.Close() })
	return c
}

func ctxFor(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func wantIs(t testing.TB, what string, err error, targets ...error) {
	t.Helper()
	for _, x := range targets {
		if !errors.Is(err, x) {
			t.Errorf("%s%s: got %v, want it to match %v", safety.ViolationIfAccepted(err, x), what, err, x)
		}
	}
}

func proxied(t testing.TB) *zktest.Proxy { return zktest.StartProxy(t, server.Addr) }

// beforeFirst returns the address of a proxy that calls f before it forwards the first request of an operation.
func beforeFirst(t testing.TB, op uint32, f func()) string {
	var once sync.Once
	return beforeEach(t, op, func([]byte) { once.Do(f) })
}

// beforeEach returns the address of a proxy that calls f before it forwards each request of an operation.
func beforeEach(t testing.TB, op uint32, f func(request []byte)) string {
	p := testkit.StartProxy(t, server.Addr)
	p.Watch(func(from io.Reader) ([]byte, error) {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(from, frame); err != nil {
			return nil, err
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		_, err := io.ReadFull(from, frame[4:])
		return frame, err
	}, func(l *testkit.Link, w testkit.Direction, frame []byte) testkit.Action {
		switch {
		case w != testkit.Up:
		case l.Note == nil: // the handshake
			l.Note = true
		case binary.BigEndian.Uint32(frame[8:]) == op:
			f(frame)
		}
		return testkit.Pass
	})
	return p.Addr
}

// connect makes a connection that knows nothing of pawl.
func connect(t testing.TB, addr string, session time.Duration) *zk.Conn {
	t.Helper()
	conn, _, err := zk.Connect([]string{addr}, session, zk.WithLogInfo(false), zk.WithLogger(quiet{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

type quiet struct{}

func open(t testing.TB, url string, opts *zklock.Options) *zklock.Driver {
	t.Helper()
	d, err := zklock.Open(t.Context(), url, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// deleteAll deletes a node and all below it.
func deleteAll(t testing.TB, conn *zk.Conn, path string) bool {
	t.Helper()
	for {
		children, _, err := conn.Children(path)
		if err == zk.ErrNoNode {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range children {
			deleteAll(t, conn, path+"/"+c)
		}
		switch err := conn.Delete(path, -1); err {
		case nil, zk.ErrNoNode:
			return true
		case zk.ErrNotEmpty:
		default:
			t.Fatal(err)
		}
	}
}

func release(t testing.TB, d *zklock.Driver, h driver.Hold) {
	t.Helper()
	if err := d.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
}

func restart(t testing.TB, s *zktest.Server) {
	t.Helper()
	if err := s.Restart(); err != nil {
		t.Fatal(err)
	}
}

func makePersistent(t testing.TB, conn *zk.Conn, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := conn.Create(path, nil, 0, zk.WorldACL(zk.PermAll)); err != nil && err != zk.ErrNodeExists {
			t.Fatal(err)
		}
	}
}

// lines is where a log goes.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}
