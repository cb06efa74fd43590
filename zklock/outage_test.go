package zklock_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// A server refuses a client that has seen a later zxid than its own.
func testRestoredServer(t *testing.T, s *zktest.Server) {
	d := open(t, url(s.Addr), &zklock.Options{SessionTimeout: 2 * time.Second})
	for range 20 {
		h, _ := acquire(t, d, request(driver.Exclusive, fresh(), time.Minute))
		release(t, d, h)
	}
	s.Kill()
	if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	restart(t, s)
	testkit.Eventually(t, "the client has a session again", func() bool {
		_, err := try(t, d, request(driver.Exclusive, fresh(), time.Second))
		return err == nil
	})
}

// TestShortOutage keeps all leases: the session lives on, and the nodes with it.
func TestShortOutage(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	locks := client(t, p.Addr, 12*time.Second)
	var leases []*pawl.Lease
	for range 20 {
		lease, err := locks.With(pawl.Options{TTL: 6 * time.Second}).Mutex(fresh()).Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, lease)
	}
	p.Cut()
	p.Hole(true)
	time.Sleep(time.Second)
	p.Hole(false)
	p.Cut()
	time.Sleep(7 * time.Second) // longer than the TTL from before
	for _, lease := range leases {
		if err := lease.Err(); err != nil {
			t.Errorf("a short outage cost a lease: %v", err)
		}
		if err := lease.Unlock(); err != nil {
			t.Errorf("Unlock: %v", err)
		}
	}
}

// TestReleaseDuringAnOutage: the node is deleted as soon as the connection is back, well within the session, and the
// same process can acquire the name again.
func TestReleaseDuringAnOutage(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	locks := client(t, p.Addr, 20*time.Second)
	m := locks.Mutex(fresh())
	lease, err := m.Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p.Refuse(true)
	p.Cut()
	unlocked := make(chan error, 1)
	go func() { unlocked <- lease.Unlock() }()
	time.Sleep(500 * time.Millisecond)
	p.Refuse(false)
	next, err := m.Lock(ctxFor(t, 10*time.Second))
	if err != nil {
		t.Fatalf("Lock after the outage: %v", err)
	}
	next.Unlock()
	if err := <-unlocked; err != nil && !errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("Unlock in the outage: %v", err)
	}
}

// The node is deleted when the hold's TTL is over, even when nobody calls again: the session lives on.
func TestFailedReleaseIsCompleted(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	p := proxied(t)
	d := open(t, url(p.Addr), &zklock.Options{SessionTimeout: 40 * time.Second})
	h, _ := acquire(t, d, request(driver.Exclusive, fresh(), 3*time.Second))
	p.Refuse(true)
	p.Cut()
	if d.Release(ctxFor(t, 100*time.Millisecond), h, driver.End{}) == nil {
		t.Error("Release without a connection succeeds")
	}
	p.Refuse(false)
	testkit.Eventually(t, "the node is gone", func() bool { return len(childrenOf(t, conn, "/locks/"+h.Name)) == 0 })
}

// TestLeaveDuringAnOutage: the driver undoes a waiter by itself, even when nobody calls it again.
func TestLeaveDuringAnOutage(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Permits} {
		p := proxied(t)
		a, b := open(t, url(server.Addr), nil), open(t, url(p.Addr), &zklock.Options{SessionTimeout: 30 * time.Second})
		r := request(kind, fresh(), time.Minute)
		h, _ := acquire(t, a, r)
		w := request(kind, r.Name, time.Minute)
		w.Wait = true
		contender, err := b.Enter(t.Context(), w)
		if err != nil {
			t.Fatal(err)
		}
		_, err = contender.Try(t.Context(), 1)
		wantIs(t, "Try for a held name", err, driver.ErrHeld)
		p.Refuse(true)
		p.Cut()
		if contender.Leave(ctxFor(t, 100*time.Millisecond)) == nil {
			t.Errorf("%s: Leave without a connection says that nothing is left", kind)
		}
		p.Refuse(false)
		if err := a.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, "the waiter's node is gone", func() bool {
			return countLocks(childrenOf(t, conn, "/locks/"+r.Name))+len(childrenOf(t, conn, "/locks/"+r.Name+"/locks")) == 0
		})
	}
}

// TestServerRestarts has the cases that restart a server. They share one, in turn.
func TestServerRestarts(t *testing.T) {
	t.Parallel()
	s := zktest.Start(t, zktest.Config{})
	t.Run("sequence counter at its end", func(t *testing.T) { testCounterEnd(t, s) })
	t.Run("full session", func(t *testing.T) { testFullSession(t, s) })
	t.Run("minimum hold across an outage", func(t *testing.T) { testMinHoldAcrossOutage(t, s) })
	t.Run("restored with less data", func(t *testing.T) { testRestoredServer(t, s) })
}
