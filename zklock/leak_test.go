package zklock_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// TestCloseEndsAllGoroutines: nothing of the driver, nor of its connection, runs after Close, once nothing is held. It
// runs alone.
func TestCloseEndsAllGoroutines(t *testing.T) {
	left := func() int {
		buf := make([]byte, 4<<20)
		n := 0
		for g := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			ours := strings.Contains(g, "pawl/zklock.") || strings.Contains(g, "zklock/internal/session.") ||
				strings.Contains(g, "go-zookeeper/zk.")
			if ours && !strings.Contains(g, "testing.tRunner") {
				n++
			}
		}
		return n
	}
	for _, releases := range []bool{true, false} {
		d, other := open(t, url(server.Addr), nil), open(t, url(server.Addr), nil)
		name := fresh()
		h, _ := acquire(t, other, request(driver.Exclusive, name, time.Minute))
		r := request(driver.Exclusive, name, time.Minute)
		r.Wait = true
		p, err := d.Enter(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Try(t.Context(), 1)
		wantIs(t, "Try for a held name", err, driver.ErrHeld)
		if _, err := d.Watch(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if err := p.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		short, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Second))
		if releases {
			if err := d.Release(t.Context(), short, driver.End{}); err != nil {
				t.Fatal(err)
			}
		}
		d.Close()
		if err := other.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		other.Close()
		testkit.Eventually(t, "all goroutines have ended", func() bool { return left() == 0 })
	}
}

// TestGoZK: the client library's own Lock and pawl wait for each other.
func TestGoZK(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	name := fresh()
	m := client(t, server.Addr, 20*time.Second).Mutex(name)
	for range 5 {
		theirs := zk.NewLock(conn, "/locks/"+name, zk.WorldACL(zk.PermAll))
		if err := theirs.Lock(); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "TryLock beside zk.Lock says that it is held", func() bool { // a busy server is only late
			_, err := m.TryLock(t.Context())
			if err == nil {
				t.Fatal("VIOLATION: pawl does not wait for zk.Lock")
			}
			return errors.Is(err, pawl.ErrHeld)
		})
		got := make(chan *pawl.Lease, 1)
		go func() {
			lease, err := m.Lock(ctxFor(t, testTimeout))
			if err != nil {
				t.Error(err)
			}
			got <- lease
		}()
		time.Sleep(50 * time.Millisecond)
		if err := theirs.Unlock(); err != nil {
			t.Fatal(err)
		}
		lease := <-got
		next := make(chan error, 1)
		go func() { next <- theirs.Lock() }()
		select {
		case err := <-next:
			t.Fatalf("VIOLATION: zk.Lock does not wait for pawl: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		if err := lease.Unlock(); err != nil {
			t.Fatal(err)
		}
		if err := <-next; err != nil {
			t.Fatal(err)
		}
		if err := theirs.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLongNamesInABatch: a renewal is split before it gets too large for a server.
func TestLongNamesInABatch(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), nil)
	var holds []driver.Hold
	for range 120 {
		h, _ := acquire(t, d, request(driver.Exclusive, fresh()+strings.Repeat("\x00", 4000), time.Minute))
		holds = append(holds, h)
	}
	for i, err := range d.Renew(t.Context(), holds) {
		if err != nil {
			t.Fatalf("hold %d: %v", i, err)
		}
	}
	r := request(driver.Permits, strings.Repeat("\x00", 4096), time.Minute)
	r.Permits, r.Limit = 500, 500
	_, err := d.Enter(t.Context(), r)
	wantIs(t, "five hundred permits of a very long name", err, driver.ErrInvalid)
}
