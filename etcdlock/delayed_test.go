package etcdlock

import (
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func startDriver(t *testing.T) *Driver {
	t.Helper()
	d := New(etcdtest.Start(t, etcdtest.Options{}).Client(), nil)
	t.Cleanup(func() { d.Close() })
	return d
}

func enter(t *testing.T, d *Driver, name, id string, wait bool) *contender {
	t.Helper()
	p, err := d.Enter(t.Context(), driver.Request{
		Hold: driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, Permits: 1,
			TTL: 10 * time.Second}, Wait: wait, Notify: func(driver.Signal) {}})
	if err != nil {
		t.Fatal(err)
	}
	return p.(*contender)
}

// TestDelayedRequestAcquiresNothing lets a copy of an acquisition arrive after its caller has left: before and after
// the next hold, which gets an idle lease if there is one.
func TestDelayedRequestAcquiresNothing(t *testing.T) {
	d := startDriver(t)
	for _, arrived := range []bool{false, true} {
		p := enter(t, d, "late", uuid+":1", false)
		l, err := d.leases.get(t.Context(), p.req.TTL)
		if err != nil {
			t.Fatal(err)
		}
		p.lease, p.key = l, keyOf(p.base, l.id, p.req.Hold, false)
		applies := func() bool { // the request, as it would arrive after a delay
			r, _, err := d.txn(t.Context(), d.skips.get(p.base).vacant(p.base), []op{putOp(plainKey(p.base, l.id), p.value, l)}, nil)
			return err == nil && r.Succeeded
		}
		l.tainted.Store(true) // it was sent, and no response came
		if arrived && !applies() {
			t.Fatal("the request should have acquired the free lock")
		}
		if err := p.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if applies() {
			t.Fatal("VIOLATION: a copy that arrived after Leave acquired the lock")
		}
		q := enter(t, d, "late", uuid+":2", false)
		if _, err := q.Try(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if err := d.Release(t.Context(), q.req.Hold, driver.End{}); err != nil {
			t.Fatal(err)
		}
		if applies() {
			t.Fatal("VIOLATION: a copy that arrived after the next hold acquired the lock")
		}
	}
}

// A grant one copy of whose request is still in flight ends for good with Release and Leave.
func TestDelayedCopyEndsWithItsHold(t *testing.T) {
	d := startDriver(t)
	p := enter(t, d, "copy", uuid+":1", false)
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	l, key := p.lease, p.key
	l.tainted.Store(true)
	if err := errors.Join(d.Release(t.Context(), p.req.Hold, driver.End{}), p.Leave(t.Context())); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.txn(t.Context(), d.skips.get(p.base).vacant(p.base), []op{putOp(key, p.value, l)}, nil); !leaseGone(err) {
		t.Fatalf("VIOLATION: the copy that arrives after the release: %v", err)
	}
}

// A key under our own lease that somebody else put is no hold of ours.
func TestForeignKeyUnderOwnLeaseIsNoHold(t *testing.T) {
	d := startDriver(t)
	p := enter(t, d, "adopted", uuid+":1", false)
	l, err := d.leases.get(t.Context(), p.req.TTL)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.client.Put(t.Context(), plainKey("adopted", l.id), "",
		clientv3.WithLease(clientv3.LeaseID(l.id))); err != nil {
		t.Fatal(err)
	}
	d.leases.put(l)
	if _, err := p.Try(t.Context(), 1); err == nil && p.lease == l {
		t.Fatal("VIOLATION: a key that was there before the request counts as granted")
	}
}

// A release that had no response is settled by repeating it, and a copy of it that arrives later does
// nothing to the next hold, which has another key.
func TestDelayedReleaseSparesTheNextHold(t *testing.T) {
	d := startDriver(t)
	p := enter(t, d, "released", uuid+":1", false)
	first, err := p.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	key := p.key
	p.beginEnd() // a release has begun, and its request is held up
	if _, err := enter(t, d, "released", uuid+":2", false).Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sbefore the release is settled, the next Try returns %v", testkit.ViolationIf(err == nil), err)
	}
	if err := d.Release(t.Context(), p.req.Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	q := enter(t, d, "released", uuid+":3", false)
	g, err := q.Try(t.Context(), 1)
	if err != nil || g.Token <= first.Token {
		t.Fatalf("VIOLATION: after the release is settled: token %d after %d, %v", g.Token, first.Token, err)
	}
	if _, err := d.client.Delete(t.Context(), key); err != nil { // the delayed copy
		t.Fatal(err)
	}
	if err := d.Renew(t.Context(), []driver.Hold{q.req.Hold})[0]; err != nil {
		t.Fatal(err)
	}
}

// A release with a minimum hold is applied, but its response is lost, and no retry arrives before the hold's TTL is over.
func TestExpiryKeepsAMinimumHold(t *testing.T) {
	d := startDriver(t)
	p := enter(t, d, "kept", uuid+":1", false)
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	h, err := d.findHold(t.Context(), p.req.Hold)
	if err != nil {
		t.Fatal(err)
	}
	p.beginEnd()
	if _, err := d.releaseAndKeep(t.Context(), h, driver.End{Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	d.expire(h, p.renewed)
	testkit.Eventually(t, "the driver forgets the hold", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.contenders) == 0
	})
	if _, err := enter(t, d, "kept", uuid+":2", false).Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sduring the minimum hold, Try returns %v", testkit.ViolationIf(err == nil), err)
	}
}
