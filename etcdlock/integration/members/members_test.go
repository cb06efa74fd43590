// Package members tests how the copies of a request pass a member that has failed, and how many a cluster gets.
package members

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// interceptor sees each unary request that leaves a client, the library's retries included. It calls send to pass it on.
type interceptor func(ctx context.Context, request any, send func() error) error

func interceptedClient(t *testing.T, members []*etcdtest.Member, f interceptor, opts ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	unary := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption) error {
		return f(ctx, request, func() error { return invoke(ctx, method, request, response, conn, opts...) })
	}
	cfg := clientv3.Config{Logger: zap.NewNop(), DialOptions: append(opts, grpc.WithChainUnaryInterceptor(unary))}
	for _, m := range members {
		cfg.Endpoints = append(cfg.Endpoints, m.Addr)
	}
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func newLocks(t *testing.T, client *clientv3.Client) *pawl.Client {
	locks := pawl.New(etcdlock.New(client, nil)).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(func() { locks.Close() })
	return locks
}

func follower(c *etcdtest.Cluster) *etcdtest.Member {
	return c.Members[(slices.Index(c.Members, c.Leader())+1)%len(c.Members)]
}

// cutOff cuts a member off, and waits until it has noticed that.
func cutOff(t *testing.T, c *etcdtest.Cluster, m *etcdtest.Member) {
	t.Helper()
	m.Cut()
	awaitNoLeader(t, c, m)
}

func awaitNoLeader(t *testing.T, c *etcdtest.Cluster, m *etcdtest.Member) {
	t.Helper()
	client := c.Client(m)
	testkit.Eventually(t, "the member has no leader", func() bool {
		s, err := client.Status(t.Context(), m.Addr)
		return err == nil && s.Leader == 0
	})
}

var names atomic.Int64

func newMutex(locks *pawl.Client) *pawl.Mutex { return locks.Mutex(fmt.Sprint("order:", names.Add(1))) }

func tryCycle(locks *pawl.Client) error {
	l, err := newMutex(locks).TryLock(context.Background())
	if err != nil {
		return err
	}
	return l.Unlock()
}

// tryCycles starts n cycles, one in each interval, and returns the errors.
func tryCycles(locks *pawl.Client, n int, interval time.Duration) []error {
	errs := make([]error, n)
	var cycles sync.WaitGroup
	began := time.Now()
	for i := range errs {
		time.Sleep(time.Until(began.Add(time.Duration(i) * interval)))
		cycles.Go(func() { errs[i] = tryCycle(locks) })
	}
	cycles.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// The calls follow a slow period, which is a model: each request of the client is delayed. Their rate is one that a
// busy machine can serve. Package etcdlock tests higher rates in fake time.
func TestTryLockPassesOneFailedMember(t *testing.T) {
	for _, fault := range []string{"hung", "cut off"} {
		t.Run(fault, func(t *testing.T) {
			c := etcdtest.Start(t, etcdtest.Options{Members: 3, Cuttable: true})
			var slow atomic.Bool
			locks := newLocks(t, interceptedClient(t, c.Members, func(ctx context.Context, _ any, send func() error) error {
				if slow.Load() && !task.Sleep(ctx, 1200*time.Millisecond) {
					return status.FromContextError(ctx.Err()).Err()
				}
				return send()
			}))
			slowPeriod := func() {
				slow.Store(true)
				defer slow.Store(false)
				tryCycles(locks, 20, 50*time.Millisecond)
			}
			held, err := newMutex(locks).Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			m := follower(c)
			if fault == "hung" {
				m.Stop()
				defer m.Cont()
			} else {
				cutOff(t, c, m)
			}

			// Beside other requests, such as the cleanups of the slow period, each copy reaches the failed member with a
			// chance of a third. So about 0.5 % of the calls fail.
			slowPeriod()
			var failed []error
			for range 6 {
				if err := tryCycle(locks); err != nil {
					failed = append(failed, err)
				}
			}
			if len(failed) > 1 {
				t.Errorf("a lone caller: %v", failed)
			}

			slowPeriod()
			const calls = 200
			errs := tryCycles(locks, calls, 33*time.Millisecond)
			t.Logf("%d of %d concurrent calls have failed", len(errs), calls)
			if len(errs) > calls*3/100 {
				t.Errorf("want at most 3 %%; the first error is %v", errs[0])
			}
			if err := held.Unlock(); err != nil {
				t.Errorf("a lease that was held meanwhile: %v", err)
			}
		})
	}
}

// The first copy of a request is held back while the second succeeds. It reaches the server after the hold has ended.
func TestDelayedCopyAffectsNoLaterHold(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	raw := c.Client()
	kv := pb.NewKVClient(raw.ActiveConnection())
	holdingBack := func(t *testing.T, matches func(request any) bool) (*pawl.Client, <-chan any) {
		var taken atomic.Bool
		delayed := make(chan any, 1)
		twice := []*etcdtest.Member{c.Members[0], c.Members[0]}
		return newLocks(t, interceptedClient(t, twice, func(ctx context.Context, request any, send func() error) error {
			if !matches(request) || taken.Swap(true) {
				return send()
			}
			delayed <- request
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		})), delayed
	}
	cycle := func(t *testing.T, m *pawl.Mutex) {
		t.Helper()
		if err := m.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}

	t.Run("acquisition", func(t *testing.T) {
		locks, delayed := holdingBack(t, func(request any) bool { _, ok := request.(*pb.TxnRequest); return ok })
		cycle(t, newMutex(locks))
		txn := (<-delayed).(*pb.TxnRequest)
		id := clientv3.LeaseID(txn.Success[0].GetRequestPut().Lease)
		for end := time.Now().Add(pawl.DefaultTTL / 2); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if r, err := raw.TimeToLive(t.Context(), id); err == nil && r.TTL < 0 { // It is revoked in the background.
				break
			}
		}
		if _, err := kv.Txn(t.Context(), txn); !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseNotFound) {
			t.Errorf("VIOLATION: the delayed copy can still create its key: %v", err)
		}
	})

	t.Run("release", func(t *testing.T) {
		locks, delayed := holdingBack(t, func(request any) bool { _, ok := request.(*pb.DeleteRangeRequest); return ok })
		m := newMutex(locks)
		cycle(t, m)
		next, err := m.Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer next.Unlock()
		r, err := kv.DeleteRange(t.Context(), (<-delayed).(*pb.DeleteRangeRequest))
		if err != nil {
			t.Fatal(err)
		}
		if r.Deleted > 0 {
			t.Error("VIOLATION: the delayed copy has deleted the key of the next hold")
		}
	})
}

// A real election is too short to begin a call in it, so this one is a model. It lasts longer than the client retries a
// TryLock.
func TestTryLockWithOneEndpointOutlastsAnElection(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	elected := sync.OnceValue(func() time.Time { return time.Now().Add(900 * time.Millisecond) })
	locks := newLocks(t, interceptedClient(t, c.Members, func(_ context.Context, _ any, send func() error) error {
		if time.Now().Before(elected()) {
			return rpctypes.ErrGRPCNoLeader
		}
		return send()
	}))
	if errs := tryCycles(locks, 5, 0); len(errs) > 0 {
		t.Error(errs)
	}
}

func TestClientWithOneEndpointOutlastsAnElection(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	locks := newLocks(t, c.Client(follower(c)))
	held, err := newMutex(locks).Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Leader().Kill()
	var calls sync.WaitGroup
	for range 30 { // before, during and after the election
		calls.Go(func() {
			l, err := newMutex(locks).Lock(t.Context())
			if err == nil {
				err = l.Unlock()
			}
			if err != nil {
				t.Error(err)
			}
		})
		time.Sleep(100 * time.Millisecond)
	}
	calls.Wait()
	if err := held.Unlock(); err != nil {
		t.Errorf("a lease that was held meanwhile: %v", err)
	}
}

func TestClusterWithoutAQuorumGetsFewRequests(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	last := c.Members[0]
	c.Members[1].Kill()
	c.Members[2].Kill()
	awaitNoLeader(t, c, last)
	for _, members := range [][]*etcdtest.Member{c.Members, {last}} {
		var requests atomic.Int32
		locks := newLocks(t, interceptedClient(t, members, func(_ context.Context, _ any, send func() error) error {
			requests.Add(1)
			return send()
		}))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		_, err := newMutex(locks).Lock(ctx)
		cancel()
		if err == nil {
			t.Fatal("VIOLATION: a lock was granted without a quorum")
		}
		time.Sleep(2 * time.Second) // for requests that outlive the call
		t.Logf("%d endpoints: %d requests", len(members), requests.Load())
		if requests.Load() > 25 {
			t.Error("want at most 25")
		}
	}

	var streams atomic.Int32
	count := grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
		method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		streams.Add(1)
		return open(ctx, desc, conn, method, opts...)
	})
	d := etcdlock.New(interceptedClient(t, c.Members, nil, count), nil)
	defer d.Close()
	began := time.Now()
	for range 3 {
		if _, err := d.Watch(t.Context(), "name"); err == nil {
			t.Fatal("a watch has started without a quorum")
		}
	}
	if got, most := int(streams.Load()), 4+2*int(time.Since(began).Seconds()); got > most {
		t.Errorf("%d watch streams, want at most %d", got, most)
	}
}
