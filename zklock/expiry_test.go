package zklock_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
)

// All leases of the session are lost at once, and a new session takes over, repeatedly.
func TestExpiredSessionLosesAllLeases(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	locks, rival := client(t, p.Addr, time.Minute), client(t, server.Addr, 20*time.Second)
	for round := range 3 {
		const n = 30
		var leases []*pawl.Lease
		var names []string
		for range n {
			name := fresh()
			lease, err := locks.Mutex(name).Lock(ctxFor(t, testTimeout))
			if err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			names, leases = append(names, name), append(leases, lease)
		}
		begin := time.Now()
		if err := p.EndSession(); err != nil {
			t.Fatal(err)
		}
		p.Cut()
		for _, lease := range leases {
			select {
			case <-lease.Done():
				wantIs(t, "a lease whose session was ended", lease.Err(), pawl.ErrLost)
			case <-time.After(8 * time.Second):
				t.Fatalf("round %d: a lease whose session was ended is not lost after %v", round, time.Since(begin))
			}
		}
		if took := time.Since(begin); took > 8*time.Second { // renewals come every ten
			t.Errorf("round %d: it took %v until all were lost", round, took)
		}
		for i, name := range names[:5] {
			next, err := rival.Mutex(name).TryLock(ctxFor(t, testTimeout))
			if err != nil {
				t.Fatalf("round %d: the name of a session that was ended: %v", round, err)
			}
			if next.Token() <= leases[i].Token() {
				t.Errorf("VIOLATION: token %d follows %d", next.Token(), leases[i].Token())
			}
			next.Unlock()
			wantIs(t, "Unlock of a lost lease", leases[i].Unlock(), pawl.ErrLost)
		}
	}
}

func TestWaiterQueuesAgainInTheNextSession(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	p := proxied(t)
	holder, waiter := client(t, server.Addr, 20*time.Second), client(t, p.Addr, 20*time.Second)
	name := fresh()
	lease, err := holder.Mutex(name).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() {
		next, err := waiter.Mutex(name).Lock(ctxFor(t, time.Minute))
		if err == nil {
			next.Unlock()
		}
		got <- err
	}()
	testkit.Eventually(t, "the waiter is in the queue", func() bool { return len(childrenOf(t, conn, "/locks/"+name)) == 2 })
	if err := p.EndSession(); err != nil {
		t.Fatal(err)
	}
	p.Cut()
	testkit.Eventually(t, "the waiter is in the queue again", func() bool { return len(childrenOf(t, conn, "/locks/"+name)) == 2 })
	lease.Unlock()
	if err := <-got; err != nil {
		t.Errorf("the waiter got: %v", err)
	}
}

// A request that waits for a connection may be carried out in the next session. Its node is the contender's own all the
// same: a second one beside it would keep the name held for as long as the session lives.
func TestNodeCreatedInTheNextSessionIsDeleted(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	for _, kind := range testkit.AllKinds {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			p := proxied(t)
			d, rival := open(t, url(p.Addr), &zklock.Options{SessionTimeout: session}), open(t, url(server.Addr), nil)
			name := fresh()
			first := request(kind, name, testTimeout)
			if kind == driver.Read {
				first.Kind = driver.Write
			}
			held, g := acquire(t, rival, first)
			contender, err := d.Enter(t.Context(), waiting(request(kind, name, testTimeout)))
			if err != nil {
				t.Fatal(err)
			}
			acquire(t, d, request(driver.Exclusive, fresh(), testTimeout)) // the connection works
			p.Block(testkit.Up, true)
			p.Cut()
			time.Sleep(200 * time.Millisecond) // the client knows it, and waits for the handshake on a new connection
			tried := make(chan error, 1)
			go func() {
				_, err := contender.Try(t.Context(), 1)
				tried <- err
			}()
			time.Sleep(50 * time.Millisecond) // the request waits for a connection
			if err := p.EndSession(); err != nil {
				t.Fatal(err)
			}
			p.Block(testkit.Up, false)
			for err := <-tried; !errors.Is(err, driver.ErrHeld); _, err = contender.Try(t.Context(), 1) {
				if !errors.Is(err, driver.ErrNotDone) {
					t.Fatalf("Try: %v", err)
				}
			}
			if err := rival.Release(t.Context(), held, driver.End{Last: g.Token}); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "the waiter acquires the lock", func() bool {
				_, err = contender.Try(t.Context(), 1)
				return err == nil
			})
			if err := contender.Leave(t.Context()); err != nil { // the grant never reached the caller
				t.Fatal(err)
			}
			for _, dir := range []string{"", "/leases", "/locks"} {
				for _, n := range childrenOf(t, conn, "/locks/"+name+dir) {
					if n != "leases" && n != "locks" {
						t.Errorf("%s is left behind in %q", n, dir)
					}
				}
			}
		})
	}
}
