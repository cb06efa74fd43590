// Package holds tests what the conformance suite cannot know of etcdlock: that a hold ends with its own TTL although
// others of the process live on, that no leases are left behind, and that the driver ends all that it starts.
package holds

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

const testTimeout = 20 * time.Second

var ids atomic.Int64

func acquire(t *testing.T, d driver.Driver, name string, ttl time.Duration) (driver.Grant, driver.Hold) {
	t.Helper()
	p, r := enter(t, d, name, ttl)
	g, err := p.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	r.Hold.Token = g.Token
	return g, r.Hold
}

func enter(t *testing.T, d driver.Driver, name string, ttl time.Duration) (driver.Place, driver.Request) {
	t.Helper()
	r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: name,
		ID: fmt.Sprintf("aaaaaaaa-bbbb-4ccc-8ddd-%012d:1", ids.Add(1)), Permits: 1, TTL: ttl},
		Notify: func(driver.Signal) {}}
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return p, r
}

// A thousand failed acquires leave neither a lease nor a key, and Close revokes the lease that is spared for the next
// one.
func TestFailedAcquisitionsLeaveNoKeyOrLease(t *testing.T) {
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	keys(t, raw, "") // its connection has goroutines too
	goroutines := runtime.NumGoroutine()
	holder, d := suite.Open(t, c.URL, nil), suite.Open(t, c.URL, nil)
	_, h := acquire(t, holder, "taken", 30*time.Second)
	before := leases(t, raw)
	if before != 1 {
		t.Fatalf("%d leases, want 1", before)
	}
	for i := range 1000 {
		p, _ := enter(t, d, "taken", 30*time.Second)
		ctx, cancel := t.Context(), func() {}
		if i%3 == 0 {
			ctx, cancel = context.WithTimeout(ctx, time.Duration(i)*time.Microsecond)
		}
		if _, err := p.Try(ctx, 1); err == nil {
			t.Fatal("VIOLATION: granted")
		} else if !errors.Is(err, driver.ErrHeld) {
			if err := p.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		cancel()
	}
	if n := leases(t, raw); n > before+1 {
		t.Errorf("%d leases after a thousand failures, %d before", n, before)
	}
	if n := keys(t, raw, "taken/"); n != 1 {
		t.Errorf("%d keys are left of a name with one holder", n)
	}
	if err := holder.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	d.Close()
	holder.Close()
	if n := leases(t, raw); n != 0 {
		t.Errorf("%d leases are left", n)
	}
	if n := keys(t, raw, ""); n != 0 {
		t.Errorf("%d keys are left", n)
	}
	for end := time.Now().Add(testTimeout); runtime.NumGoroutine() > goroutines; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			buf := make([]byte, 1<<20)
			t.Fatalf("%d goroutines, before there were %d:\n%s", runtime.NumGoroutine(), goroutines,
				buf[:runtime.Stack(buf, true)])
		}
	}
}

func leases(t *testing.T, raw *clientv3.Client) int {
	t.Helper()
	r, err := raw.Leases(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return len(r.Leases)
}

func keys(t *testing.T, raw *clientv3.Client, prefix string) int64 {
	t.Helper()
	r, err := raw.Get(t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		t.Fatal(err)
	}
	return r.Count
}

// Several contenders of one process at one name have a key and a lease each, as other clients' sessions do.
func TestEachContenderHasItsOwnKeyAndLease(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	d := suite.Open(t, c.URL, &etcdlock.Options{Prefix: "locks/"})
	var wg sync.WaitGroup
	locks := pawl.New(d)
	defer locks.Close()
	held, err := locks.FairMutex("seats").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		wg.Go(func() {
			l, err := locks.FairMutex("seats").Lock(context.Background())
			if err != nil {
				t.Error(err)
				return
			}
			l.Unlock()
		})
	}
	for end := time.Now().Add(testTimeout); keys(t, raw, "locks/seats/") < 4; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d keys", keys(t, raw, "locks/seats/"))
		}
	}
	r, err := raw.Get(t.Context(), "locks/seats/", clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil {
		t.Fatal(err)
	}
	for i, kv := range r.Kvs {
		if string(kv.Key) != fmt.Sprintf("locks/seats/%x", kv.Lease) {
			t.Errorf("key %d is %q", i, kv.Key)
		}
	}
	held.Unlock()
	wg.Wait()
}

// A driver with PeerToken and one without cannot number the same name.
func TestTokensDoNotMix(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	own, peer := suite.Open(t, c.URL, nil), suite.Open(t, c.URL, &etcdlock.Options{PeerToken: true})
	for _, two := range [][2]*etcdlock.Driver{{own, peer}, {peer, own}} {
		_, h := acquire(t, two[0], "mixed", 10*time.Second)
		p, _ := enter(t, two[1], "mixed", 10*time.Second)
		if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrMismatch) {
			t.Errorf("%sthe other numbering: %v", testkit.ViolationIf(err == nil), err)
		}
		if err := two[0].Release(t.Context(), h, driver.End{}); err != nil {
			t.Fatal(err)
		}
	}
}

// A waiter whose key was deleted by hand does not hold the name when the one in front goes: it gets a new key first.
func TestDeletedWaiterQueuesAgain(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	holder, d := suite.Open(t, c.URL, nil), suite.Open(t, c.URL, nil)
	_, h := acquire(t, holder, "front", 30*time.Second)
	notified := make(chan struct{}, 16)
	r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: "front",
		ID: fmt.Sprintf("aaaaaaaa-bbbb-4ccc-8ddd-%012d:1", ids.Add(1)), Permits: 1, TTL: 30 * time.Second},
		Wait: true, Notify: func(driver.Signal) { notified <- struct{}{} }}
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sTry answers %v", testkit.ViolationIf(err == nil), err)
	}
	queue := func() []*mvccpb.KeyValue {
		r, err := raw.Get(t.Context(), "front/", clientv3.WithPrefix(),
			clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
		if err != nil {
			t.Fatal(err)
		}
		return r.Kvs
	}
	was := queue()
	if len(was) != 2 {
		t.Fatalf("%d keys", len(was))
	}
	if _, err := raw.Delete(t.Context(), string(was[1].Key)); err != nil {
		t.Fatal(err)
	}
	if err := holder.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-notified:
	case <-time.After(testTimeout):
		t.Fatal("the waiter was not notified")
	}
	g, err := p.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	now := queue()
	if len(now) != 1 || now[0].CreateRevision <= was[1].CreateRevision || g.Token != now[0].CreateRevision<<8 {
		t.Errorf("VIOLATION: token %d with the keys %v; the deleted one was %v", g.Token, now, was[1])
	}
}
