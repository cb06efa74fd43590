package holds

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// etcd checks its quota when a request arrives and again when it applies it. If only the second check fails, it applies
// the transaction and responds with NOSPACE all the same. No request can provoke that at will, so the response is replaced.
func TestNoSpaceForAnAppliedRequest(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	var full atomic.Bool
	open := func(t *testing.T, applied bool) driver.Driver {
		return intercepted(t, c, func(txn *pb.TxnRequest, send func() error) error {
			if len(txn.Success) == 0 || txn.Success[0].GetRequestRange() != nil || !full.Swap(false) {
				return send()
			}
			if applied {
				send()
			}
			return rpctypes.ErrGRPCNoSpace
		})
	}

	t.Run("acquisition", func(t *testing.T) {
		p, r := enter(t, open(t, true), "acquired", time.Minute)
		full.Store(true)
		_, err := p.Try(t.Context(), 1)
		if !driver.Certain(err) {
			if err := p.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if keys(t, raw, r.Name+"/") > 0 {
			t.Errorf("a key is left after Try returned: %v", err)
		}
	})

	t.Run("result", func(t *testing.T) {
		d, r := open(t, true), newRequest(driver.Once, "result", time.Minute)
		if _, err := try(t, d, r); err != nil {
			t.Fatal(err)
		}
		end := driver.End{Keep: time.Hour, Value: []byte("result")}
		full.Store(true)
		if err := d.Release(t.Context(), r.Hold, end); err == nil {
			t.Fatal("the response was not replaced")
		}
		if err := d.Release(t.Context(), r.Hold, end); err != nil {
			t.Errorf("VIOLATION: the repeated release does not find its result: %v", err)
		}
		if _, err := try(t, d, newRequest(driver.Once, r.Name, time.Minute)); !errors.Is(err, driver.ErrDone) {
			t.Errorf("VIOLATION: the result is not recorded: %v", err)
		}
	})

	t.Run("move", func(t *testing.T) {
		d := open(t, true)
		holds := acquireMany(t, d, "moved")
		full.Store(true)
		d.Renew(t.Context(), holds)
		p, _ := enter(t, d, "abandoned", time.Minute) // it gets an idle lease if there is one, and Leave revokes it
		if _, err := p.Try(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if err := p.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := keys(t, raw, "moved"); n != int64(len(holds)) {
			t.Errorf("VIOLATION: %d of %d holds are left within their TTL", n, len(holds))
		}
		if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
			t.Errorf("Renew: %v", err)
		}
	})

	t.Run("move that was not applied", func(t *testing.T) {
		d := open(t, false)
		holds := acquireMany(t, d, "stayed")
		full.Store(true)
		d.Renew(t.Context(), holds)
		alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
		if _, err := clientv3.RetryMaintenanceClient(raw, raw.ActiveConnection()).Alarm(t.Context(), alarm); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
			t.Errorf("Renew during the alarm: %v", err)
		}
	})
}

// However often a release with a result is repeated, it uses one lease, and it notices that it was applied.
func TestRepeatedRelease(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	var failures atomic.Int32
	d := intercepted(t, c, func(_ *pb.TxnRequest, send func() error) error {
		switch left := failures.Add(-1); {
		case left < 0:
			return send()
		case left == 0:
			send()
		}
		return errors.New("no response")
	})
	r := newRequest(driver.Once, "repeated", time.Minute)
	if _, err := try(t, d, r); err != nil {
		t.Fatal(err)
	}
	failures.Store(5)
	end := driver.End{Keep: time.Hour, Value: []byte("result")}
	for range 5 {
		if err := d.Release(t.Context(), r.Hold, end); err == nil || driver.Certain(err) {
			t.Fatalf("Release without a response: %v", err)
		}
	}
	if err := d.Release(t.Context(), r.Hold, end); err != nil {
		t.Errorf("Release after one that was applied: %v", err)
	}
	if n := leases(t, c.Client()); n > 2 {
		t.Errorf("%d leases are left, want at most the hold's and the result's", n)
	}
	if _, err := try(t, d, newRequest(driver.Once, r.Name, time.Minute)); !errors.Is(err, driver.ErrDone) {
		t.Errorf("VIOLATION: the result is not recorded: %v", err)
	}
}

// A waiter whose Leave failed does not stay in the queue for as long as the process lives.
func TestFailedLeaveIsCompleted(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	holder, d := suite.Open(t, c.URL, nil), suite.Open(t, c.URL, nil)
	_, h := acquire(t, holder, "left", 30*time.Second)
	_, other := acquire(t, d, "other", 30*time.Second)
	r := driver.Request{Hold: driver.Hold{Kind: driver.Exclusive, Name: "left",
		ID: fmt.Sprintf("aaaaaaaa-bbbb-4ccc-8ddd-%012d:1", ids.Add(1)), Permits: 1, TTL: 30 * time.Second},
		Wait: true, Notify: func(driver.Signal) {}}
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sTry answers %v", testkit.ViolationIf(err == nil), err)
	}
	c.Members[0].Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	err = p.Leave(ctx)
	cancel()
	c.Members[0].Cont()
	if err == nil {
		t.Fatal("Leave returns nil although the server did not respond")
	}
	if err := holder.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(testTimeout); keys(t, raw, "left/") > 0; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the waiter is still in the queue")
		}
	}
	if err := d.Renew(t.Context(), []driver.Hold{other})[0]; err != nil {
		t.Error(err)
	}
}
