package holds

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// metered returns a driver, and a function that returns the bytes that it has sent and received since the last call.
func metered(t *testing.T, c *etcdtest.Cluster) (driver.Driver, func() int64) {
	var n atomic.Int64
	p := testkit.StartProxy(t, c.Members[0].Addr)
	p.Watch(nil, func(_ *testkit.Link, _ testkit.Direction, data []byte) testkit.Action {
		n.Add(int64(len(data)))
		return testkit.Pass
	})
	return suite.Open(t, "etcd://"+p.Addr, nil), func() int64 { return n.Swap(0) }
}

func release(t *testing.T, d driver.Driver, h driver.Hold, end driver.End) {
	t.Helper()
	if err := d.Release(t.Context(), h, end); err != nil {
		t.Fatal(err)
	}
}

// A waiter reads a bounded number of keys, however long the queue is, and the order of arrival holds.
func TestCostOfAWaiter(t *testing.T) {
	t.Parallel()
	d, bytes := metered(t, etcdtest.Start(t, etcdtest.Options{}))
	perWaiter := func(n int) int64 {
		name := fmt.Sprint("queue", n)
		bytes()
		_, holder := acquire(t, d, name, time.Hour)
		waiters, holds := make([]driver.Place, n), make([]driver.Hold, n)
		mustWait := func(i int) *driver.HeldError {
			t.Helper()
			_, err := waiters[i].Try(t.Context(), 1)
			if err == nil {
				t.Fatalf("VIOLATION: waiter %d of %d holds beside another", i, n)
			}
			held := new(driver.HeldError)
			if !errors.As(err, &held) || held.By.ID != holder.ID {
				t.Fatalf("waiter %d of %d: %v, held by %q, want %q", i, n, err, held.By.ID, holder.ID)
			}
			return held
		}
		for i := range waiters {
			r := newRequest(driver.Fair, name, time.Hour)
			r.Wait, holds[i] = true, r.Hold
			var err error
			if waiters[i], err = d.Enter(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			if held := mustWait(i); held.Ahead != i {
				t.Fatalf("waiter %d has %d ahead", i, held.Ahead)
			}
			mustWait(i)
		}
		for i := range waiters {
			release(t, d, holder, driver.End{})
			if holder = holds[i]; i < n-1 {
				mustWait(n - 1)
			}
			if _, err := waiters[i].Try(t.Context(), 1); err != nil {
				t.Fatalf("waiter %d of %d at the head: %v", i, n, err)
			}
		}
		return bytes() / int64(n)
	}
	short, long := perWaiter(20), perWaiter(200)
	t.Logf("bytes per waiter: %d among 20, %d among 200", short, long)
	if long > 2*short {
		t.Errorf("a waiter costs %d bytes among 20, and %d among 200", short, long)
	}
}

// The keys of "orders/1" lie between those of "orders". A driver reads each of them once, without its value.
func TestCostBesideNestedNames(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw, other := c.Client(), suite.Open(t, c.URL, nil)
	d, bytes := metered(t, c)
	cycle := func() int64 {
		bytes()
		_, h := acquire(t, d, "orders", time.Hour)
		release(t, d, h, driver.End{})
		return bytes()
	}
	cycle()
	alone := cycle()
	const n, size = 300, 2000
	task.Each(make([]int, n), 8, func(i, _ int) {
		r := newRequest(driver.Once, fmt.Sprint("orders/", i), time.Hour)
		_, err := try(t, other, r)
		if err := errors.Join(err, other.Release(t.Context(), r.Hold,
			driver.End{Keep: time.Hour, Value: make([]byte, size)})); err != nil {
			t.Error(err)
		}
	})
	_, nested := acquire(t, other, "orders/1000", time.Hour)
	first, second := cycle(), cycle()
	release(t, other, nested, driver.End{})
	third := cycle()
	t.Logf("bytes per cycle: %d alone; beside %d results %d, then %d and %d", alone, n, first, second, third)
	if first > n*size/5 || second > 3*alone || third > 10*alone {
		t.Errorf("a cycle costs %d bytes alone, and beside %d results %d, %d and %d", alone, n, first, second, third)
	}

	// Contenders are seen before, between and after nested keys.
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Read, driver.Permits} {
		putContender(t, raw, "orders", "", "")
		for i := range 20 {
			acquire(t, other, fmt.Sprint("orders/", int(kind), "-", i), time.Hour)
		}
		for _, d := range []driver.Driver{d, d, suite.Open(t, c.URL, nil)} {
			if _, err := try(t, d, newRequest(kind, "orders", time.Hour)); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s%s beside another client's mutex: %v", testkit.ViolationIf(err == nil), kind, err)
			}
		}
		r, err := other.Inspect(t.Context(), "orders")
		if err != nil || len(r.Holds) != 1 {
			t.Fatalf("Inspect: %+v, %v", r, err)
		}
		release(t, other, r.Holds[0].Hold, driver.End{})
		cycle()
	}
}

// Shared kinds need their whole queue, also when one request does not return it.
func TestLongSharedQueue(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw, d := c.Client(), suite.Open(t, c.URL, nil)
	l, err := raw.Grant(t.Context(), 600)
	if err != nil {
		t.Fatal(err)
	}
	const n = 300
	task.Each(make([]int, n), 8, func(i, _ int) {
		id := newRequest(driver.Permits, "pool", time.Hour).ID
		_, err := raw.Txn(t.Context()).Then(
			clientv3.OpPut(fmt.Sprintf("pool/%x/p1.%s", i+1, id), fmt.Sprintf(`{"id":%q,"limit":%d}`, id, n+1),
				clientv3.WithLease(l.ID)),
			clientv3.OpPut(fmt.Sprintf("pool/%x/nested/1f", i+1), "")).Commit()
		if err != nil {
			t.Error(err)
		}
	})
	if g, err := try(t, d, newRequest(driver.Permits, "pool", time.Hour)); err != nil || g.Limit != n+1 {
		t.Fatalf("the last permit: limit %d, %v", g.Limit, err)
	}
	if _, err := try(t, d, newRequest(driver.Permits, "pool", time.Hour)); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sa permit beyond the limit: %v", testkit.ViolationIf(err == nil), err)
	}
}

func TestRequestsThatAreTooLarge(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Args: []string{"--max-request-bytes=100000"}})
	raw, d := c.Client(), suite.Open(t, c.URL, nil)
	once := newRequest(driver.Once, "report", time.Minute)
	if _, err := try(t, d, once); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{200_000, 1_000_000, 2_000_000} { // beyond the limits of raft, gRPC and the driver
		value := []byte(strings.Repeat("x", size))
		err := d.Release(t.Context(), once.Hold, driver.End{Keep: 24 * time.Hour, Value: value})
		if !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("a result of %d bytes: %v, want ErrInvalid", size, err)
		}
		leader := newRequest(driver.Leader, "election", time.Minute)
		leader.Value = value
		if _, err := try(t, d, leader); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("a leader's value of %d bytes: %v, want ErrInvalid", size, err)
		}
	}
	release(t, d, once.Hold, driver.End{Keep: 24 * time.Hour, Value: []byte("short")})
	testkit.Eventually(t, "only the result's lease and an idle one are left", func() bool { return leases(t, raw) <= 2 })
}

// Requests to the cluster: a free name costs two messages a cycle, a refused TryLock one, and a thousand goroutines at
// a name that somebody else has cost one position in the queue.
func TestRequestsPerCycle(t *testing.T) {
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	cli, count := counting(t, c)
	d := etcdlock.New(cli, nil)
	locks := pawl.New(d)
	defer locks.Close()
	m, name := locks.Mutex("counted"), "counted"
	cycle := func() {
		t.Helper()
		l, err := m.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
	cycle() // gets the lease
	count()
	const rounds = 100
	for range rounds {
		cycle()
	}
	if n := count(); len(n) != 2 || n["/etcdserverpb.KV/Txn"] != rounds ||
		n["/etcdserverpb.KV/DeleteRange"] != rounds {
		t.Errorf("%d cycles took %v", rounds, n)
	}

	_, h := acquire(t, suite.Open(t, c.URL, nil), name, 30*time.Second)
	other := suite.Open(t, c.URL, nil)
	defer func() {
		if err := other.Release(context.Background(), h, driver.End{}); err != nil {
			t.Error(err)
		}
	}()
	for range rounds {
		if _, err := m.TryLock(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
		}
	}
	if n := count(); len(n) != 1 || n["/etcdserverpb.KV/Txn"] != rounds {
		t.Errorf("%d refusals took %v", rounds, n)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 1000 {
		wg.Go(func() {
			if _, err := m.Lock(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("%sgot %v, want context.Canceled", testkit.ViolationIf(err == nil), err)
			}
		})
	}
	for end := time.Now().Add(testTimeout); keys(t, raw, name+"/") < 2; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("nobody waits")
		}
	}
	time.Sleep(300 * time.Millisecond) // all the others too
	if n := keys(t, raw, name+"/"); n != 2 {
		t.Errorf("1,000 waiters and a holder have %d keys", n)
	}
	if n := count(); n["/etcdserverpb.KV/Txn"] > 10 {
		t.Errorf("1,000 waiters took %v", n)
	}
	cancel()
	wg.Wait()
}

// counting is a client that counts its requests by method.
func counting(t *testing.T, c *etcdtest.Cluster) (*clientv3.Client, func() map[string]int) {
	t.Helper()
	var mu sync.Mutex
	n := map[string]int{}
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Members[0].Addr}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{
			grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, resp any, cc *grpc.ClientConn,
				next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				mu.Lock()
				n[method]++
				mu.Unlock()
				return next(ctx, method, req, resp, cc, opts...)
			})}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cli.Close() })
	return cli, func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		old := n
		n = map[string]int{}
		return old
	}
}

// An overloaded FairMutex keeps serving only if its waiters know their positions. etcd's count includes nested keys.
func TestFairPositionBesideNestedNames(t *testing.T) {
	t.Parallel()
	d := suite.Open(t, etcdtest.Start(t, etcdtest.Options{}).URL, nil)
	for _, nestedFirst := range []bool{true, false} {
		name := fmt.Sprint("orders-", nestedFirst)
		names := []string{name, name + "/1"}
		if nestedFirst {
			slices.Reverse(names)
		}
		for _, name := range names {
			acquire(t, d, name, time.Hour)
		}
		for i := range 20 {
			r := newRequest(driver.Fair, name, time.Hour)
			r.Wait = true
			waiter, err := d.Enter(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			_, err = waiter.Try(t.Context(), 1)
			held, ok := errors.AsType[*driver.HeldError](err)
			if !ok {
				t.Fatalf("%swaiter %d of %s: %v, want a refusal", testkit.ViolationIf(err == nil), i, name, err)
			}
			if held.Ahead != i {
				t.Errorf("waiter %d of %s has %d ahead", i, name, held.Ahead)
			}
		}
	}
}
