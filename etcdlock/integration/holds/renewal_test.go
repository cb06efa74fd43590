package holds

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
)

// intercepted returns a driver whose transactions pass through f, which calls send to let one go on.
func intercepted(t *testing.T, c *etcdtest.Cluster, f func(txn *pb.TxnRequest, send func() error) error) driver.Driver {
	t.Helper()
	intercept := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
		invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		send := func() error { return invoke(ctx, method, req, reply, cc, opts...) }
		if txn, ok := req.(*pb.TxnRequest); ok {
			return f(txn, send)
		}
		return send()
	}
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Members[0].Addr}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(intercept)}})
	if err != nil {
		t.Fatal(err)
	}
	d := etcdlock.New(cli, nil)
	t.Cleanup(func() {
		d.Close()
		cli.Close()
	})
	return d
}

// isMove recognises the transaction that attaches the keys of many holds to a shared lease.
func isMove(txn *pb.TxnRequest) bool {
	return len(txn.Success) > 4 && txn.Success[0].GetRequestTxn() != nil
}

func acquireMany(t *testing.T, d driver.Driver, prefix string) []driver.Hold {
	holds := make([]driver.Hold, 8)
	for i := range holds {
		_, holds[i] = acquire(t, d, fmt.Sprint(prefix, i), time.Minute)
	}
	return holds
}

// leaseOf returns the lease of the oldest key of a name.
func leaseOf(t *testing.T, raw *clientv3.Client, name string) int64 {
	t.Helper()
	r, err := raw.Get(t.Context(), name+"/", clientv3.WithFirstCreate()...)
	if err != nil || len(r.Kvs) == 0 {
		t.Fatalf("the key of %q: %v, %v", name, r, err)
	}
	return r.Kvs[0].Lease
}

func TestRenewalRaces(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()

	// The release happens just before the renewal's read, or between its read and its write.
	for _, when := range []string{"read", "move"} {
		t.Run("minimum hold begins before the "+when, func(t *testing.T) {
			var release atomic.Pointer[func()]
			d := intercepted(t, c, func(txn *pb.TxnRequest, send func() error) error {
				if len(txn.Success) > 4 && isMove(txn) == (when == "move") {
					if f := release.Swap(nil); f != nil {
						(*f)()
					}
				}
				return send()
			})
			holds := acquireMany(t, d, when)
			var minHoldLease int64
			release.Store(new(func() {
				if err := d.Release(t.Context(), holds[0], driver.End{Keep: 10 * time.Minute}); err != nil {
					t.Error(err)
				}
				minHoldLease = leaseOf(t, raw, holds[0].Name)
			}))
			errs := d.Renew(t.Context(), holds)
			if !errors.Is(errs[0], driver.ErrNotHeld) || errors.Join(errs[1:]...) != nil {
				t.Errorf("Renew: %v, want ErrNotHeld for the first hold only", errs)
			}
			if got := leaseOf(t, raw, holds[0].Name); got != minHoldLease {
				t.Errorf("the renewal moved a released key from the lease %x to %x", minHoldLease, got)
			}
		})
	}

	t.Run("late move", func(t *testing.T) {
		var delayed atomic.Pointer[pb.TxnRequest]
		d := intercepted(t, c, func(txn *pb.TxnRequest, send func() error) error {
			if isMove(txn) && delayed.CompareAndSwap(nil, txn) {
				return errors.New("no response")
			}
			return send()
		})
		holds := acquireMany(t, d, "late")
		d.Renew(t.Context(), holds)
		// A single hold would not be moved, were it not for the request that is still in flight.
		if err := d.Renew(t.Context(), holds[:1])[0]; err != nil {
			t.Fatal(err)
		}
		renewed := leaseOf(t, raw, holds[0].Name)
		if _, err := clientv3.RetryKVClient(raw).Txn(t.Context(), delayed.Load()); err != nil {
			t.Fatal(err)
		}
		if got := leaseOf(t, raw, holds[0].Name); got != renewed {
			t.Errorf("VIOLATION: a late request moved the key from the renewed lease %x to the older %x", renewed, got)
		}
		if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
			t.Errorf("Renew after the late request: %v", err)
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
