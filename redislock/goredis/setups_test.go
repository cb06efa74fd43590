package goredis_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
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
	"github.com/pawl-lock/pawl/internal/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

type opener = func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver

// eachWay runs f in parallel for Open, rueidis and go-redis.
func eachWay(t *testing.T, f func(t *testing.T, open opener)) {
	t.Parallel()
	for name, open := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, func(t *testing.T, addr string, o *redislock.Options) *redislock.Driver {
				d := open(t, addr, o)
				t.Cleanup(func() { d.Close() })
				return d
			})
		})
	}
}

func openURL(t *testing.T, url string, o *redislock.Options) *redislock.Driver {
	t.Helper()
	d, err := redislock.Open(t.Context(), url, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

func replicaOf(t *testing.T, primary *redistest.Server) *redistest.Server {
	primary.Do("CONFIG", "SET", "repl-diskless-sync-delay", "0")
	replica := redistest.Start(t, "--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()), "--repl-diskless-sync-delay", "0")
	primary.InStep()
	return replica
}

// renewsAll acquires n names concurrently, renews them together, and releases them.
func renewsAll(t *testing.T, d *redislock.Driver, n int) {
	t.Helper()
	holds := make([]driver.Hold, n)
	task.Each(holds, n, func(i int, _ driver.Hold) { holds[i] = acquire(t, d, fmt.Sprint("many:", i)).Hold })
	for i, err := range d.Renew(t.Context(), holds) {
		if err = errors.Join(err, d.Release(t.Context(), holds[i], driver.End{})); err != nil {
			t.Fatalf("%s: %v", holds[i].Name, err)
		}
	}
}

// A managed service may have slots behind one address.
func TestSlotsBehindOneAddress(t *testing.T) {
	t.Parallel()
	addr := redistest.NewCluster(t, 1, false, 60_000).Primaries[0].Addr
	renewsAll(t, openURL(t, "redis://"+addr, nil), 100)
	renewsAll(t, over(t, clientAt(t, addr), nil), 100)
	plain := locksOver(t, goredis.NewPlain(clientAt(t, addr), nil))
	if err := plain.Mutex("orders").Do(t.Context(), nothing); err != nil {
		t.Error(err)
	}

	node := redistest.NewCluster(t, 2, false, 60_000).Primaries[0]
	if err := try(over(t, clientAt(t, node.Addr), nil), t.Context(), "orders"); !errors.Is(err, driver.ErrInvalid) ||
		!strings.Contains(err.Error(), "cluster client") {
		t.Errorf("a single-server client at one node of two: %v", err)
	}
}

// A service that reports a standalone server may begin to refuse keys of different slots.
func TestCrossSlotEndsMerging(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	var strict atomic.Bool
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if strict.Load() && strings.Contains(strings.Join(args, " "), " pawl:clock ") {
			return "", "-CROSSSLOT Keys in request don't hash to the same slot"
		}
		return s.Addr, ""
	})
	d := over(t, clientAt(t, addr), &redislock.Options{NoMessages: true})
	renewsAll(t, d, 3)
	strict.Store(true)
	renewsAll(t, d, 3)
}

func TestNoMerging(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if all := strings.Join(args, " "); strings.HasPrefix(all, "EVAL") && strings.Contains(all, "{many:") {
			var n int
			fmt.Sscan(args[2], &n)
			for _, key := range args[3 : 3+n] {
				if !strings.HasPrefix(key, args[3]) {
					t.Errorf("%s and %s in one script", args[3], key)
				}
			}
		}
		return s.Addr, ""
	})
	renewsAll(t, over(t, clientAt(t, addr), &redislock.Options{NoMessages: true, NoMerging: true}), 100)
}

// A grant that was meant for another request is not trusted.
func TestReplyToAnotherRequest(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	addr := redistest.StartRouter(t, func(args []string) (string, string) {
		if len(args) > 3 && args[3] == "pawl:{orders}" {
			return "", "*2\r\n$5\r\nother\r\n$1\r\n1"
		}
		return s.Addr, ""
	})
	d := over(t, clientAt(t, addr), &redislock.Options{NoMessages: true})
	h := request("orders").Hold
	for what, err := range map[string]error{"Try": try(d, t.Context(), "orders"),
		"Renew": d.Renew(t.Context(), []driver.Hold{h})[0], "Release": d.Release(t.Context(), h, driver.End{})} {
		if err == nil || driver.Certain(err) || errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: %s trusted the reply to another request: %v", what, err)
		}
	}
}

// What no retry can fix ends Lock at once, with its cause.
func TestFinalErrors(t *testing.T) {
	t.Parallel()
	s, guarded := redistest.Start(t), redistest.Start(t, "--requirepass", "made-up")
	with := func(o redis.Options) driver.Driver { return goredis.New(single(t, s, o), nil) }
	refusing := func(reply string) driver.Driver {
		return goredis.New(clientAt(t, redistest.StartRouter(t, func([]string) (string, string) { return "", reply })), nil)
	}
	closed := clientAt(t, s.Addr)
	closed.Close()
	closedRueidis, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	closedRueidis.Close()
	old := redistest.StartRouter(t, func(args []string) (string, string) { // what the probe finds on Redis 6.0
		return "", fmt.Sprintf("*2\r\n+%s\r\n*4\r\n+key\r\n:0\r\n+redis_version:6.0.16\r\n+", args[len(args)-1])
	})
	hooked := clientAt(t, s.Addr)
	hooked.AddHook(prefixHook{pipelines: false})
	for _, c := range []struct {
		d    driver.Driver
		is   error
		says string
	}{
		{goredis.New(clientAt(t, guarded.Addr), nil), pawl.ErrDenied, "wants a password"},
		{with(redis.Options{Username: "nobody", Password: "made-up"}), pawl.ErrDenied, "wrong user name"},
		{with(redis.Options{DB: 99}), pawl.ErrInvalid, "no such database"},
		{goredis.New(closed, nil), pawl.ErrInvalid, "client was closed"},
		{redislock.New(closedRueidis, nil), pawl.ErrInvalid, "client was closed"},
		{refusing("-ERR bad lua script for redis cluster"), pawl.ErrInvalid, "script_check_enable"},
		{refusing("-ERR unknown command 'EVAL'"), pawl.ErrInvalid, "lacks a command"},
		{goredis.New(clientAt(t, old), nil), pawl.ErrInvalid, "6.0.16 is too old"},
		{goredis.New(hooked, &redislock.Options{Replicas: 1}), pawl.ErrInvalid, "hook"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		_, err := locksOver(t, c.d).With(pawl.Options{TTL: time.Hour}).Mutex("orders").Lock(ctx)
		if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.says) || ctx.Err() != nil {
			t.Errorf("got %v, want %v with %q", err, c.is, c.says)
		}
		cancel()
	}
}

func TestServiceWithoutAdminCommands(t *testing.T) {
	t.Parallel()
	var args []string
	for _, command := range strings.Fields("HELLO CLIENT CONFIG INFO SCRIPT COMMAND CLUSTER") {
		args = append(args, "--rename-command", command, "")
	}
	s := redistest.Start(t, args...)
	renewsAll(t, openURL(t, s.URL, nil), 40)
	renewsAll(t, over(t, clientAt(t, s.Addr), nil), 40)
}

// The address leads to the new primary, and the old one keeps its connections as a replica. The holder keeps its hold,
// and the waiter's subscription moves although it sends no request of its own.
func TestAddressMoves(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		old := redistest.Start(t)
		promoted, address := replicaOf(t, old), redistest.StartAddress(t, old)
		holder, confirmed := open(t, address.Addr, nil), open(t, address.Addr, &redislock.Options{Replicas: 1})
		renewsAll(t, holder, 40)
		renewsAll(t, confirmed, 40)
		held := acquire(t, holder, "orders").Hold
		waitsFor(t, open(t, address.Addr, nil), "orders")
		old.InStep()
		promoted.Do("REPLICAOF", "NO", "ONE")
		old.Do("REPLICAOF", "127.0.0.1", fmt.Sprint(promoted.Port()))
		address.MoveTo(promoted)
		began := time.Now()
		testkit.Eventually(t, "the subscription moves", func() bool {
			return strings.Contains(promoted.Do("PUBSUB", "CHANNELS"), "pawl:client:waiter")
		})
		t.Logf("the subscription moved after %v", time.Since(began))
		promoted.InStep()
		for _, d := range []*redislock.Driver{holder, confirmed} {
			var err error
			for range 3 { // as the client would
				if err = d.Renew(t.Context(), []driver.Hold{held})[0]; err == nil {
					break
				}
			}
			if err != nil {
				t.Errorf("Renew: %v", err)
			}
		}
	})
}

// clusterWays returns drivers over both libraries, with reads from replicas and with Options.Replicas.
func clusterWays(t *testing.T, c *redistest.Cluster) map[string]*redislock.Driver {
	all := map[string]*redislock.Driver{}
	for replicas := range 2 {
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{c.Primaries[0].Addr}, ReadOnly: true})
		t.Cleanup(func() { client.Close() })
		o := &redislock.Options{Replicas: replicas}
		all[fmt.Sprint("go-redis ", replicas)] = over(t, client, o)
		all[fmt.Sprint("Open ", replicas)] = openURL(t, c.URL, o)
	}
	return all
}

// Holds are renewed while their slot migrates, and after a planned failover.
func TestClusterChanges(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 2, true, 60_000)
	all, holds := clusterWays(t, c), map[string]driver.Hold{}
	slot, from := c.Slot("orders")
	to, promoted := c.Primaries[0], c.Replicas[0]
	if to == from {
		to, promoted = c.Primaries[1], c.Replicas[1]
	}
	for name, d := range all {
		for _, f := range d.Examine(t.Context(), time.Minute) {
			if f.Level == driver.Failure {
				t.Errorf("%s: a healthy cluster fails the check of %s: %s", name, f.Check, f.Why)
			}
		}
		testkit.Eventually(t, "replicas that confirm", func() bool { return try(d, t.Context(), "orders}"+name) == nil })
		holds[name] = acquire(t, d, "orders}:"+name).Hold // in the slot of "orders"
	}
	renew := func() {
		for name, d := range all {
			testkit.Eventually(t, name+": a renewal", func() bool {
				err := d.Renew(t.Context(), []driver.Hold{holds[name]})[0]
				if errors.Is(err, driver.ErrNotHeld) {
					t.Fatalf("VIOLATION: %s: the hold was lost", name)
				}
				return err == nil
			})
		}
	}
	c.Migrate(slot, from, to, renew)
	renew()
	to.InStep()
	var requested time.Time
	testkit.Eventually(t, "the failover", func() bool {
		if !promoted.Is("master") && time.Since(requested) > 6*time.Second { // Redis abandons an attempt after 5 s
			promoted.Command("CLUSTER", "FAILOVER")
			requested = time.Now()
		}
		return promoted.Is("master") && to.Is("slave")
	})
	promoted.InStep()
	began := time.Now()
	renew()
	t.Logf("all had renewed %v after the failover", time.Since(began))
}

func TestForgottenConnectionsInACluster(t *testing.T) {
	t.Parallel()
	addr, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	c := redistest.NewCluster(t, 1, false, 60_000)
	firewall, err := testkit.NewProxyAt(addr, c.Primaries[0].Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer firewall.Close()
	c.Primaries[0].Do("CONFIG", "SET", "cluster-announce-ip", "127.0.0.1")
	c.Primaries[0].Do("CONFIG", "SET", "cluster-announce-port", addr[strings.LastIndex(addr, ":")+1:])
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}})
	defer client.Close()
	for _, d := range []driver.Driver{openURL(t, "redis+cluster://"+addr, nil), goredis.New(client, nil)} {
		locks := locksOver(t, d)
		fillPool(t, locks, firewall)
		firewall.Forget()
		if err := locks.Mutex("one call").Do(t.Context(), nothing); err != nil {
			t.Error(err)
		}
		firstCalls(t, locks)
	}
}

// The script before a WAIT has been applied, whatever WAIT replies.
func TestRefusedWaitLeavesNoHold(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		s := redistest.Start(t)
		s.Do("ACL", "SETUSER", "default", "-wait")
		err := try(open(t, s.Addr, &redislock.Options{Replicas: 1}), t.Context(), "orders")
		if left := s.Do("KEYS", "pawl:{orders}"); !errors.Is(err, driver.ErrDenied) || strings.Contains(left, "orders") {
			t.Errorf("Try: %v; left behind: %s", err, left)
		}
	})
}

func TestDoReportsALeaseThatARestartLost(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		s := redistest.Start(t)
		locks := locksOver(t, open(t, s.Addr, &redislock.Options{NoMessages: true})) // so that only the release can tell
		for _, down := range []bool{false, true} {
			var restart sync.WaitGroup
			err := locks.Mutex("orders").Do(t.Context(), func(context.Context) error {
				if s.Kill(); down { // the first attempts to release find no server
					restart.Go(func() { time.Sleep(200 * time.Millisecond); s.Restart() })
				} else {
					s.Restart()
				}
				return nil
			})
			if restart.Wait(); err == nil {
				t.Errorf("VIOLATION: Do returned nil for a lease that was lost (down: %v)", down)
			}
		}
	})
}

// A release whose response was lost has been applied, and says so when it is sent again.
func TestReleaseThatIsSentTwice(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		network := testkit.StartProxy(t, redistest.Start(t).Addr)
		for _, o := range []*redislock.Options{{NoMessages: true}, {NoMessages: true, NoMerging: true}} {
			d := open(t, network.Addr, o)
			renewsAll(t, d, 1)
			h := acquire(t, d, "orders").Hold
			network.CutAt(testkit.BeforeResponse)
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Error(err)
			}
			if err := d.Release(t.Context(), h, driver.End{}); !errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("a second Release: %v", err)
			}
		}
	})
}

// rueidis panics when the server refuses an UNSUBSCRIBE, also one that it sends by itself. So there must be none.
func TestNoUnsubscribe(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	network := testkit.StartProxy(t, s.Addr)
	network.Watch(nil, func(_ *testkit.Link, w testkit.Direction, data []byte) testkit.Action {
		if w == testkit.Up && bytes.Contains(data, []byte("UNSUBSCRIBE")) {
			t.Errorf("sent %q", data)
		}
		return testkit.Pass
	})
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{network.Addr}, AlwaysPipelining: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	d := redislock.New(client, &redislock.Options{Replicas: 1})
	defer d.Close()
	acquire(t, openURL(t, s.URL+"?protocol=2", &redislock.Options{NoMessages: true}), "held")
	if _, err := d.Watch(t.Context(), "stays"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	for i := range 300 { // enough unused channels to have the connection replaced
		if _, err := d.Watch(ctx, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	testkit.Eventually(t, "only the channels in use", func() bool {
		channels := s.Do("PUBSUB", "CHANNELS", "pawl:watch:*")
		return strings.Count(channels, "pawl:watch:") == 1 && strings.Contains(channels, "stays")
	})
	os.MkdirAll(filepath.Join(s.Dir, "dump.rdb", "in the way"), 0o700)
	s.Do("CONFIG", "SET", "save", "3600 1")
	s.Do("BGSAVE")
	testkit.Eventually(t, "MISCONF", func() bool { _, err := s.Command("DEL", "x"); return err != nil })
	if err := try(d, t.Context(), "held"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("Try of a held name: %v", err)
	}
}

// A driver takes at most 16 connections for requests, and has none for messages when it is idle.
func TestConnections(t *testing.T) {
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

// The documented ACL is enough for Redisson's layout in a cluster, where its clients use sharded messages.
func TestDocumentedACLWithShards(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 1, false, 60_000)
	s := c.Primaries[0]
	acl := redistest.DocumentedACL(t, "../doc.go", "in a cluster", "for NewRedisson", "NewRedisson with shards")
	s.Do(append([]string{"ACL", "SETUSER", "pawl", "on", ">made-up"}, acl...)...)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{s.Addr}, Username: "pawl",
		Password: "made-up", DisableIdentity: true})
	defer client.Close()
	for i, d := range []*redislock.Driver{goredis.NewRedisson(client, nil),
		openURL(t, "redis+cluster://pawl:made-up@"+s.Addr+"?layout=redisson", nil)} {
		// A name for each driver: a release reserves the lock for Redisson's waiters for a moment.
		name := "stock" + strconv.Itoa(i)
		channel := "redisson_lock__channel:{" + name + "}"
		held, java := acquire(t, d, name).Hold, clientAt(t, s.Addr).SSubscribe(t.Context(), channel)
		if _, err := java.Receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		waiter, told := waitsFor(t, d, name)
		testkit.Eventually(t, "a sharded message reaches the waiter", func() bool {
			s.Do("SPUBLISH", channel, "x")
			return told.Load()
		})
		if err := errors.Join(waiter.Leave(t.Context()), d.Release(t.Context(), held, driver.End{})); err != nil {
			t.Fatal(err)
		}
		for released := false; !released; {
			msg, err := java.ReceiveTimeout(t.Context(), testkit.Timeout)
			if err != nil {
				t.Fatalf("the release was not published: %v; %s", err, s.Do("ACL", "LOG"))
			}
			released = msg.(*redis.Message).Payload == "0"
		}
		java.Close()
		d.Close()
	}
}

// A connection to an old primary reads a stale copy. Nothing that it finds there counts.
func TestStaleReplicaIsNotBelieved(t *testing.T) {
	t.Parallel()
	nobody, err := testkit.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	s := redistest.Start(t)
	client := clientAt(t, s.Addr)
	all := []driver.Driver{goredis.New(client, nil), goredis.NewRedisson(client, &redislock.Options{Prefix: "java:"}),
		goredis.NewPlain(client, nil)}
	for _, d := range all {
		defer d.Close()
		if err := try(d, t.Context(), "held"); err != nil {
			t.Fatal(err)
		}
	}
	s.Do("REPLICAOF", "127.0.0.1", nobody[strings.LastIndex(nobody, ":")+1:])
	for i, d := range all {
		rival, newer := request("held"), request("acquired at the new primary").Hold
		rival.ID, newer.Token = "rival:1", 1
		place, err := d.Enter(t.Context(), rival)
		if err == nil {
			_, err = place.Try(t.Context(), 1)
		}
		for what, err := range map[string]error{"Try": err, "Renew": d.Renew(t.Context(), []driver.Hold{newer})[0],
			"Release": d.Release(t.Context(), newer, driver.End{})} {
			if !strings.Contains(fmt.Sprint(err), "READONLY") {
				t.Errorf("layout %d: %s at a replica: %v", i, what, err)
			}
		}
	}
}

// With Options.Replicas, the result of a Once waits for the replicas as its hold did.
func TestKeptReleaseWaitsForReplicas(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	held := acquire(t, openURL(t, s.URL, nil), "orders").Hold
	held.TTL = 20 * time.Second
	err := openURL(t, s.URL, &redislock.Options{Replicas: 1}).Release(t.Context(), held, driver.End{Keep: time.Minute})
	if driver.Certain(err) || !strings.Contains(fmt.Sprint(err), "0 of 1 replicas") {
		t.Errorf("Release without a replica: %v", err)
	}
}
