package holds

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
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
				t.Errorf("%sRenew: %v, want ErrNotHeld for the first hold only", testkit.ViolationIf(errs[0] == nil), errs)
			}
			if got := leaseOf(t, raw, holds[0].Name); got != minHoldLease {
				t.Errorf("the renewal moved a released key from the lease %x to %x", minHoldLease, got)
			}
		})
	}

	t.Run("delayed move", func(t *testing.T) {
		var delayed atomic.Pointer[pb.TxnRequest]
		d := intercepted(t, c, func(txn *pb.TxnRequest, send func() error) error {
			if isMove(txn) && delayed.CompareAndSwap(nil, txn) {
				return errors.New("no response")
			}
			return send()
		})
		holds := acquireMany(t, d, "delayed")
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
			t.Errorf("VIOLATION: a delayed request moved the key from the renewed lease %x to the older %x", renewed, got)
		}
		if err := errors.Join(d.Renew(t.Context(), holds)...); err != nil {
			t.Errorf("Renew after the delayed request: %v", err)
		}
	})
}

// A hold without keepalive ends at its TTL, and not before, although another hold of the same process is renewed.
func TestUnrenewedHoldExpires(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	d := suite.Open(t, c.URL, nil)
	locks := pawl.New(d)
	defer locks.Close()
	kept := locks.With(pawl.Options{TTL: 3 * time.Second})
	fixed := kept.With(pawl.Options{NoKeepalive: true})
	other := pawl.New(suite.Open(t, c.URL, nil))
	defer other.Close()
	for round := range 2 {
		a, err := kept.Mutex("kept").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		b, err := fixed.Mutex("fixed").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		trust := b.Deadline()
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		next, err := other.Mutex("fixed").Lock(ctx)
		cancel()
		if err != nil {
			t.Fatalf("the name of a hold that nobody renews is not free: %v", err)
		}
		if now := time.Now(); now.Before(trust) {
			t.Errorf("VIOLATION: the name was free %v before the trust in it ended", trust.Sub(now))
		}
		if !errors.Is(b.Err(), pawl.ErrLost) {
			t.Errorf("%sthe old lease: %v", testkit.ViolationIf(b.Err() == nil), b.Err())
		}
		t.Logf("round %d: free after %v", round, time.Since(begun))
		if err := a.Err(); err != nil {
			t.Errorf("the lease that was renewed: %v", err)
		}
		next.Unlock()
		b.Unlock()
		if err := a.Unlock(); err != nil {
			t.Error(err)
		}
	}
}

// The TTL that counts is the one that the cluster granted: at least two seconds, whole seconds, rounded up.
func TestTTLIsTheGrantedOne(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	d := suite.Open(t, c.URL, nil)
	for i, want := range map[time.Duration]time.Duration{
		time.Millisecond: 2 * time.Second, 300 * time.Millisecond: 2 * time.Second, 2 * time.Second: 2 * time.Second,
		2001 * time.Millisecond: 3 * time.Second, 30 * time.Second: 30 * time.Second,
	} {
		g, _ := acquire(t, d, fmt.Sprint("ttl ", i), i)
		if g.TTL != want {
			t.Errorf("requested %v, granted are %v, want %v", i, g.TTL, want)
		}
	}
}

// Many holds are renewed by a few requests, and each says for itself whether it is still there.
func TestRenewalsAreBatched(t *testing.T) {
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	d := suite.Open(t, c.URL, nil)
	const n = 1000
	hs := make([]driver.Hold, n)
	for i := range hs {
		_, hs[i] = acquire(t, d, fmt.Sprintf("many/%d", i), 10*time.Minute)
	}
	time.Sleep(time.Second) // until they have a watch
	if g := runtime.NumGoroutine(); g > 100 {
		t.Errorf("%d goroutines", g)
	}
	for i, err := range d.Renew(t.Context(), hs) {
		if err != nil {
			t.Fatalf("hold %d: %v", i, err)
		}
	}
	r, err := raw.Get(t.Context(), "many/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	few := map[int64]bool{}
	for _, kv := range r.Kvs {
		few[kv.Lease] = true
	}
	if len(r.Kvs) != n || len(few) > n/100 {
		t.Errorf("after a renewal %d keys are attached to %d leases", len(r.Kvs), len(few))
	}
	if _, err := raw.Delete(t.Context(), "many/7/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	for i, err := range d.Renew(t.Context(), hs) {
		if (i == 7) != errors.Is(err, driver.ErrNotHeld) || i != 7 && err != nil {
			t.Errorf("%shold %d: %v", testkit.ViolationIf(i == 7 && err == nil), i, err)
		}
	}
}
