package goredis_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// fillPool has concurrent requests make the library open all the connections that it will.
//
// For five seconds after a slow response, the driver waits longer than a TryLock before it suspects a connection. The
// first WAIT for a new replica can be that slow, so fillPool lets that time pass.
func fillPool(t *testing.T, locks *pawl.Client, network *testkit.Proxy) {
	const slowResponse, slowFor = 500 * time.Millisecond, 5 * time.Second
	var wasSlow atomic.Bool
	network.Delay(10 * time.Millisecond)
	defer network.Delay(0)
	task.Each(make([]struct{}, 16), 16, func(i int, _ struct{}) {
		for range 5 {
			began := time.Now()
			err := locks.Mutex(fmt.Sprint(i)).Do(t.Context(), func(context.Context) error { return nil })
			if err != nil {
				t.Error(err)
			}
			if time.Since(began) >= slowResponse {
				wasSlow.Store(true)
			}
		}
	})
	if wasSlow.Load() {
		t.Log("a response was slow")
		time.Sleep(slowFor)
	}
}

// firstCalls wants TryLock, which has the shortest timeout, to work at once and from then on.
func firstCalls(t *testing.T, locks *pawl.Client) {
	t.Helper()
	began := time.Now()
	for i := range 10 {
		if l, err := locks.Mutex("first").TryLock(t.Context()); err != nil {
			t.Fatalf("TryLock %d: %v", i+1, err)
		} else if err := l.Unlock(); err != nil {
			t.Fatalf("Unlock %d: %v", i+1, err)
		}
	}
	t.Logf("ten cycles took %v", time.Since(began).Round(time.Millisecond))
}

// A whole pool of dead connections costs one look, whether they were closed or swallow everything.
func TestFirstCallOverADeadPool(t *testing.T) {
	t.Parallel()
	random := testkit.NewRandom(1)
	s := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	host, port, _ := net.SplitHostPort(s.Addr)
	redistest.Start(t, "--replicaof", host+" "+port)
	testkit.Eventually(t, "a replica", func() bool {
		return strings.Contains(s.Do("INFO", "replication"), "state=online")
	})
	faults := map[string]func(*testkit.Proxy){"closed": (*testkit.Proxy).Cut, "forgotten": (*testkit.Proxy).Forget}
	for name, open := range ways {
		for how, fault := range faults {
			for replicas := range 2 {
				t.Run(fmt.Sprintf("%s/%s/%d replicas", name, how, replicas), func(t *testing.T) {
					t.Parallel()
					network := testkit.StartProxy(t, s.Addr)
					locks := pawl.New(open(t, network.Addr, &redislock.Options{Replicas: replicas, Prefix: t.Name()}))
					defer locks.Close()
					fillPool(t, locks, network)
					time.Sleep(time.Second + random.Duration(2*time.Second)) // idle, at any moment of the heartbeats
					fault(network)
					firstCalls(t, locks)
				})
			}
		}
	}
}

// A server that stalls for a moment costs the application none of its idle connections.
func TestStallKeepsThePool(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var dials atomic.Int32
	c := single(t, s, redis.Options{PoolSize: 20, OnConnect: func(context.Context, *redis.Conn) error {
		dials.Add(1)
		return nil
	}})
	use := func() {
		task.Each(make([]int, 15), 15, func(int, int) { c.Do(t.Context(), "BLPOP", "nothing", "0.5") })
	}
	locks := pawl.New(over(t, c, nil))
	locktest.Lock(t, locks, "orders").Unlock()
	use()
	before := dials.Load()
	s.Stop()
	done := make(chan error)
	go func() { done <- locks.Mutex("orders").Do(t.Context(), func(context.Context) error { return nil }) }()
	time.Sleep(1200 * time.Millisecond)
	s.Cont()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if use(); dials.Load()-before > 7 {
		t.Errorf("%d connections were made again", dials.Load()-before)
	}
}

// patientRueidis returns a client with one shared connection, which it keeps for an hour if that is silent.
func patientRueidis(t *testing.T, addr string, o rueidis.ClientOption) rueidis.Client {
	o.InitAddress, o.ForceSingleClient = []string{addr}, true
	o.PipelineMultiplex, o.ConnWriteTimeout = -1, time.Hour
	c, err := rueidis.NewClient(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// rueidis ignores the context of a command while its buffer is full, which the application's own commands can cause.
func TestCallReturnsWhileRueidisHasNoRoom(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := patientRueidis(t, s.Addr, rueidis.ClientOption{RingScaleEachConn: 1, AlwaysPipelining: true})
	d := redislock.New(c, nil)
	defer d.Close()
	acquire(t, d, "before")
	s.Stop()
	defer s.Cont()
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		c.Do(ctx, c.B().Ping().Build())
		cancel()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	returns(t, "Try", func() { try(d, ctx, "orders") })
}

// rueidis closes a connection when a command's deadline passes, and the application's commands on it then fail.
func TestStallKeepsTheSharedConnection(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := patientRueidis(t, s.Addr, rueidis.ClientOption{})
	connection := func() int64 {
		id, err := c.Do(context.Background(), c.B().ClientId().Build()).AsInt64()
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	d := redislock.New(c, nil)
	defer d.Close()
	d.Inspect(t.Context(), "orders")
	before := connection()
	s.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
	defer cancel()
	d.Inspect(ctx, "orders")
	s.Cont()
	if connection() != before {
		t.Error("the application's connection was closed")
	}
}

// A renewal of a short lease has less time than a request's first attempt. It must still have dead connections dropped.
func TestRenewalOverADeadPool(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		network := testkit.StartProxy(t, redistest.Start(t).Addr)
		d := open(t, network.Addr, nil)
		fillPool(t, locksOver(t, d), network)
		holds := []driver.Hold{acquire(t, d, "orders").Hold}
		network.Forget()
		renew := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return d.Renew(ctx, holds)[0]
		}
		var failures []string
		for err := renew(300 * time.Millisecond); err != nil; err = renew(300 * time.Millisecond) {
			failures = append(failures, fmt.Sprint(err))
			if len(failures) == 8 { // one, and a busy machine; there are more dead connections
				t.Fatalf("no renewal succeeds: %q", failures)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}

// A driver takes at most 16 connections for requests, and has none for messages when it is idle.
func TestDriverLimitsItsConnections(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"single", "replicas", "cluster"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s *redistest.Server
			var client redis.UniversalClient
			o := &redislock.Options{}
			if name == "cluster" {
				s = redistest.NewCluster(t, 1, false, 60_000).Primaries[0]
				client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{s.Addr}, PoolSize: 100})
			} else {
				s = redistest.Start(t)
				client = redis.NewClient(&redis.Options{Addr: s.Addr, PoolSize: 100})
			}
			defer client.Close()
			if name == "replicas" {
				replicaOf(t, s)
				o.Replicas = 1
			}
			var inFlight inFlightHook
			if cluster, ok := client.(*redis.ClusterClient); ok {
				cluster.OnNewNode(func(node *redis.Client) { node.AddHook(&inFlight) })
			} else {
				client.AddHook(&inFlight)
			}
			d := over(t, client, o)
			renewsAll(t, d, 200)
			if n := inFlight.most.Load(); n > 16 || n < 2 {
				t.Errorf("%d scripts were in flight at once", n)
			}
			h := acquire(t, d, "orders").Hold
			subscribed := func() bool { return strings.Contains(s.Do("PUBSUB", "CHANNELS"), "pawl:") }
			testkit.Eventually(t, "a holder subscribes", subscribed)
			d.Release(t.Context(), h, driver.End{})
			testkit.Eventually(t, "an idle driver has no subscription", func() bool { return !subscribed() })
		})
	}
}

// inFlightHook records how many scripts whose callers still wait are in flight at once.
type inFlightHook struct {
	mu      sync.Mutex
	running map[redis.Cmder]context.Context
	most    atomic.Int32
}

func (h *inFlightHook) track(ctx context.Context, cmd redis.Cmder) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil {
		h.running = map[redis.Cmder]context.Context{}
	}
	if cmd.Name() == "evalsha" {
		h.running[cmd] = ctx
	}
	var n int32
	for _, ctx := range h.running {
		if ctx.Err() == nil {
			n++
		}
	}
	h.most.Store(max(h.most.Load(), n))
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.running, cmd)
	}
}

func (*inFlightHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h *inFlightHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { defer h.track(ctx, cmd)(); return next(ctx, cmd) }
}

func (h *inFlightHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer h.track(ctx, cmds[0])()
		return next(ctx, cmds)
	}
}
