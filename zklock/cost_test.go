package zklock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// TestRequestsPerCycle counts what goes over the wire.
func TestRequestsPerCycle(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	d := open(t, url(p.Addr), nil)
	name := fresh()
	conn := connect(t, server.Addr, 20*time.Second) // a directory that the server does not remove meanwhile
	for _, dir := range []string{"/locks", "/locks/" + name} {
		if _, err := conn.Create(dir, nil, 0, zk.WorldACL(zk.PermAll)); err != nil && err != zk.ErrNodeExists {
			t.Fatal(err)
		}
	}
	cycle := func() {
		t.Helper()
		r := request(driver.Exclusive, name, time.Minute)
		r.Wait = true
		h, _ := acquire(t, d, r)
		if err := d.Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
	}
	cycle()
	p.Counts()
	const rounds = 100
	for range rounds {
		cycle()
	}
	counts := p.Counts()
	delete(counts, zktest.GetData) // the watch of a hold that lasted, on a busy machine
	// A listing that overtakes its creation is repeated.
	if counts[zktest.Create] != rounds || counts[zktest.Delete] != rounds || counts[zktest.GetChildren] > rounds*5/4 ||
		len(counts) != 3 {
		t.Errorf("%d cycles took these requests: %v, want a create, a listing and a delete each", rounds, counts)
	}
}

// TestRequestsOfASemaphore counts them, for permits that have to be waited for or not.
func TestRequestsOfASemaphore(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	name := fresh()
	conn := connect(t, server.Addr, 20*time.Second) // directories that the server does not remove meanwhile
	for _, dir := range []string{"", "/" + name, "/" + name + "/locks", "/" + name + "/leases"} {
		if _, err := conn.Create("/locks"+dir, nil, 0, zk.WorldACL(zk.PermAll)); err != nil && err != zk.ErrNodeExists {
			t.Fatal(err)
		}
	}
	sem := client(t, p.Addr, 20*time.Second).Semaphore(name, 3)
	cycle := func() {
		t.Helper()
		lease, err := sem.Lock(t.Context())
		if err == nil {
			err = lease.Unlock()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cycle()
	p.Counts()
	cycle()
	counts := p.Counts()
	if counts[zktest.Create] != 1 || counts[zktest.Multi] != 1 || counts[zktest.Delete] != 1 ||
		counts[zktest.GetData] != 1 ||
		counts[zktest.GetChildren] < 3 || counts[zktest.GetChildren] > 4 {
		t.Errorf("a cycle took these requests: %v, want a create, 3 listings, a read, a transaction and a delete",
			counts)
	}
}

// TestRefusalWritesNothing: who will not wait reads, after a sync, since the member that it reads from may lag behind a
// release.
func TestRefusalWritesNothing(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	a, b := open(t, url(server.Addr), nil), open(t, url(p.Addr), nil)
	for _, kind := range testkit.AllKinds {
		rival := kind
		if kind == driver.Read {
			rival = driver.Write
		}
		name := fresh()
		acquire(t, a, request(kind, name, time.Minute))
		p.Counts()
		_, err := try(t, b, request(rival, name, time.Minute))
		wantIs(t, kind.String(), err, driver.ErrHeld)
		counts := p.Counts()
		if counts[zktest.Sync] != 1 {
			t.Errorf("%s: a refusal took %d syncs, want 1", kind, counts[zktest.Sync])
		}
		for op, n := range counts {
			if op != zktest.Sync && op != zktest.GetChildren && op != zktest.GetData {
				t.Errorf("%s: a refusal took %d requests of type %d", kind, n, op)
			}
		}
	}
}

// TestHandoverTakesTwoRoundTrips: the deletion by the one, and one listing by the other.
func TestHandoverTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	a, b := open(t, url(server.Addr), nil), open(t, url(p.Addr), nil)
	name := fresh()
	first, _ := acquire(t, a, request(driver.Exclusive, name, time.Minute))
	r := request(driver.Exclusive, name, time.Minute)
	r.Wait = true
	signals := make(chan driver.Signal, 10)
	r.Notify = func(s driver.Signal) { signals <- s }
	contender, err := b.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	_, err = contender.Try(t.Context(), 1)
	wantIs(t, "Try for a held name", err, driver.ErrHeld)
	for range 10 {
		p.Counts()
		if err := a.Release(t.Context(), first, driver.End{}); err != nil {
			t.Fatal(err)
		}
		if s := <-signals; s != driver.Changed {
			t.Fatalf("got the signal %v", s)
		}
		g, err := contender.Try(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		counts := p.Counts()
		if counts[zktest.GetChildren] != 1 || len(counts) > 1 {
			t.Errorf("the next holder's requests: %v, want one listing", counts)
		}
		second := r.Hold
		second.Token = g.Token
		again := request(driver.Exclusive, name, time.Minute)
		again.Wait, again.Notify = true, r.Notify
		if err := b.Release(t.Context(), second, driver.End{}); err != nil {
			t.Fatal(err)
		}
		first, _ = acquire(t, a, request(driver.Exclusive, name, time.Minute))
		r = again
		if contender, err = b.Enter(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		_, err = contender.Try(t.Context(), 1)
		wantIs(t, "Try for a held name", err, driver.ErrHeld)
	}
}

// TestWaitersCostOneNode: however many goroutines of a client wait, the ensemble sees one contender.
func TestWaitersCostOneNode(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, 20*time.Second)
	holder, locks := client(t, server.Addr, 20*time.Second), client(t, server.Addr, 20*time.Second)
	name := fresh()
	lease, err := holder.Mutex(name).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const n = 200
	done := make(chan error, n)
	for range n {
		go func() { done <- locks.Mutex(name).Do(t.Context(), func(context.Context) error { return nil }) }()
	}
	time.Sleep(500 * time.Millisecond)
	if got := len(childrenOf(t, conn, "/locks/"+name)); got > 2 {
		t.Errorf("%d waiting goroutines have %d nodes, want 1", n, got-1)
	}
	if err := lease.Unlock(); err != nil {
		t.Fatal(err)
	}
	for range n {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if got := childrenOf(t, conn, "/locks/"+name); len(got) != 0 {
		t.Errorf("these nodes are left: %q", got)
	}
}

// An idle waiter far back in the queue does not list it, and still learns of a new holder and acquires the lock.
func TestPollOfALongQueue(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	others, d := open(t, url(server.Addr), nil), open(t, url(p.Addr), nil)
	holder, _ := acquire(t, others, request(driver.Fair, fresh(), time.Hour))
	join := func(d *zklock.Driver) (driver.Place, driver.Hold) {
		r := waiting(request(driver.Fair, holder.Name, time.Hour))
		waiter, err := d.Enter(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		_, err = waiter.Try(t.Context(), 1)
		wantIs(t, "Try of a held name", err, driver.ErrHeld)
		return waiter, r.Hold
	}
	var earlier [20]driver.Place
	var holds [20]driver.Hold
	for i := range earlier {
		earlier[i], holds[i] = join(others)
	}
	last, _ := join(d)
	poll := func(want driver.Hold) {
		t.Helper()
		_, err := last.Try(t.Context(), 1)
		if held := new(driver.HeldError); !errors.As(err, &held) || held.By.ID != want.ID {
			t.Fatalf("%sthe last waiter: %v, held by %q, want %q", testkit.ViolationIf(err == nil), err, held.By.ID, want.ID)
		}
	}
	p.Counts()
	poll(holder)
	poll(holder)
	if n := p.Counts()[zktest.GetChildren]; n != 0 {
		t.Errorf("two polls took %d listings", n)
	}
	release(t, others, holder)
	poll(holds[0])
	for _, waiter := range earlier {
		if err := waiter.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := last.Try(t.Context(), 1); err != nil {
		t.Errorf("the only waiter: %v", err)
	}
}
