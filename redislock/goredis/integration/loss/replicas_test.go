package loss_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/driver/clienttest"
	"github.com/pawl-lock/pawl/driver/drivertest"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func TestConformanceWithAReplica(t *testing.T) {
	primary, _ := withReplicas(t, 1)
	open := func(t testing.TB) driver.Driver { return locktest.Open(t, primary.URL, nil) }
	t.Run("driver", func(t *testing.T) {
		drivertest.Run(t, drivertest.Harness{Open: open, Kinds: testkit.AllKinds, MinTTL: time.Second, WriterFirst: true})
	})
	t.Run("client", func(t *testing.T) { clienttest.Run(t, clienttest.Harness{Open: open, Kinds: testkit.AllKinds}) })
	if waits(primary) == 0 {
		t.Error("nothing has waited for the replica")
	}
}

func wantUnconfirmed(t *testing.T, locks *pawl.Client, name string) {
	t.Helper()
	err := cycle(t, locks, name)
	if !errors.Is(err, pawl.ErrUnavailable) || !strings.Contains(err.Error(), "only 0 of 1 replicas") {
		t.Fatalf("%sa lock that no replica has: %v", testkit.ViolationIf(err == nil), err)
	}
}

func TestGrantIsRefusedIfNeitherReplicaConfirms(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		primary, replicas := withReplicas(t, 2)
		d := open(t, primary)
		locks := locksOver(t, d, time.Minute)
		lease := hold(t, locks, "orders")

		replicas[0].Stop()
		hold(t, locks, "with one replica")
		replicas[1].Stop()
		wantUnconfirmed(t, locks, "report")

		before := waits(primary)
		h := driver.Hold{Kind: driver.Exclusive, Name: "orders", ID: lease.ID(), Permits: 1, TTL: time.Minute}
		must(t, "Renew", d.Renew(t.Context(), []driver.Hold{h})[0])
		must(t, "Unlock", lease.Unlock())
		if waits(primary) != before {
			t.Error("a renewal or a release has waited for the replicas")
		}
	})
}

func TestResultWaitsForAReplica(t *testing.T) {
	t.Parallel()
	primary, replicas := withReplicas(t, 2)
	d := locktest.Open(t, primary.URL, nil)
	for _, replica := range replicas {
		replica.Stop()
	}
	if err := d.PutResult(t.Context(), "payment", []byte("1"), time.Hour); err == nil {
		t.Error("VIOLATION: a result that no replica has counts as stored")
	}
}

func TestFailoverBehindSentinelLosesNoGrant(t *testing.T) {
	t.Parallel()
	s := redistest.NewSentinel(t)
	old := s.Primary()
	inStep(t, old, 2)
	s.Whole()
	a, b := locksOver(t, locktest.Open(t, s.URL, nil), 5*time.Minute), locksOver(t, locktest.Open(t, s.URL, nil), 5*time.Minute)
	lease := hold(t, a, "orders")
	old.InStep() // Sentinel may promote either.

	for _, replica := range s.Servers[1:] { // They stay online, and get nothing.
		replica.Do("CLIENT", "PAUSE", "60000", "WRITE")
	}
	wantUnconfirmed(t, a, "report")
	old.Kill()
	for _, replica := range s.Servers[1:] {
		replica.Do("CLIENT", "UNPAUSE")
	}

	hold(t, b, "any")
	if err := cycle(t, b, "orders"); err == nil {
		t.Error("VIOLATION: two holders")
	}
	must(t, "Unlock", lease.Unlock())

	promoted := s.Primary()
	testkit.Eventually(t, "a confirmation by the new primary's replica", func() bool {
		before := waits(promoted)
		return cycle(t, b, "other") == nil && waits(promoted) > before
	})
}

// One primary has two replicas, and another has none. A brace ends the hash tag, so "a}held" is in the slot of "a".
func TestEachPrimaryOfAClusterCountsItsReplicas(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 3, true, 2000)
	c.Replicas = redisadvice.CompleteCluster(t, redistest.Start, c.Primaries, c.Replicas)
	_, old := c.Slot("a")
	_, alone := c.Slot("b")
	of := func(primary *redistest.Server) []*redistest.Server {
		return slices.DeleteFunc(slices.Clone(c.Replicas), func(r *redistest.Server) bool {
			return !strings.Contains(r.Do("INFO", "replication"), fmt.Sprint("master_port:", primary.Port()))
		})
	}
	paused, killed := of(old), of(alone)
	for _, s := range slices.Concat(c.Primaries, c.Replicas) {
		s.Do("CONFIG", "SET", "min-replicas-to-write", "0")
		s.Do("CONFIG", "SET", "cluster-allow-replica-migration", "no")
	}
	for _, replica := range killed {
		replica.Kill()
	}
	inStep(t, old, 2)
	testkit.Eventually(t, "a primary without replicas", func() bool {
		return strings.Contains(alone.Do("INFO", "replication"), "connected_slaves:0")
	})

	nodes := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{alone.Addr}})
	defer nodes.Close()
	clients := []*pawl.Client{locksOver(t, locktest.Open(t, c.URL, nil), 5*time.Minute), locksOver(t, goredis.New(nodes, nil), 5*time.Minute)}
	lease := hold(t, clients[0], "a}held")
	hold(t, clients[1], "a").Unlock()
	old.InStep()

	for _, replica := range paused {
		replica.Do("CLIENT", "PAUSE", "60000", "WRITE")
	}
	for _, locks := range clients {
		wantUnconfirmed(t, locks, "a")
		before := waits(alone)
		must(t, "a lock at the primary without replicas", cycle(t, locks, "b"))
		if waits(alone) > before {
			t.Error("that lock has waited for a replica")
		}
	}

	old.Kill()
	for _, replica := range paused {
		replica.Do("CLIENT", "UNPAUSE")
	}
	hold(t, clients[1], "a}free")
	if err := cycle(t, clients[1], "a}held"); err == nil {
		t.Error("VIOLATION: two holders")
	}
	must(t, "Unlock", lease.Unlock())
}

func TestPairGoesOnWhileItsReplicaHangs(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		primary, replicas := withReplicas(t, 1)
		locks := locksOver(t, open(t, primary), time.Minute)
		confirmed := func() bool {
			before := waits(primary)
			must(t, "a lock", cycle(t, locks, "report"))
			return waits(primary) > before
		}
		testkit.Eventually(t, "a confirmation", confirmed)

		replicas[0].Stop()
		confirmed()
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
			if confirmed() {
				t.Fatal("a lock has waited for the replica that hangs")
			}
		}

		replicas[0].Cont()
		testkit.Eventually(t, "a confirmation after the replica has caught up", confirmed)
	})
}

func TestWaitLeavesTheApplicationItsPool(t *testing.T) {
	t.Parallel()
	const size = 6
	primary, replicas := withReplicas(t, 2)
	client := clientOf(t, primary, redis.Options{PoolSize: size, ReadTimeout: 900 * time.Millisecond})
	locks := locksOver(t, goredis.New(client, nil), time.Minute)
	hold(t, locks, "any")
	for _, replica := range replicas {
		replica.Stop()
	}

	var callers sync.WaitGroup
	errs := make([]error, 12)
	for i := range errs {
		var l pawl.Locker = locks.Mutex(fmt.Sprint("report:", i))
		if i%2 == 0 { // Its requests are not merged.
			l = locks.Semaphore(fmt.Sprint("seats:", i), 3)
		}
		callers.Go(func() { errs[i] = l.TryDo(t.Context(), func(context.Context) error { return nil }) })
	}
	done, most := make(chan struct{}), 0
	go func() {
		callers.Wait()
		close(done)
	}()
	for waiting := true; waiting; {
		most = max(most, strings.Count(primary.Do("CLIENT", "LIST"), "flags=b"))
		select {
		case <-done:
			waiting = false
		case <-time.After(20 * time.Millisecond):
		}
	}

	if most == 0 || most > size/2 {
		t.Errorf("%d of %d connections have waited at once", most, size)
	}
	for _, err := range errs {
		if !errors.Is(err, pawl.ErrUnavailable) || strings.Contains(err.Error(), "no response to WAIT") {
			t.Errorf("%s%v", testkit.ViolationIf(err == nil), err)
		}
	}
}

// go-redis keeps the connection of a cancelled call until its WAIT has ended.
func TestCancelledCallsLeaveTheApplicationItsPool(t *testing.T) {
	t.Parallel()
	const size = 6
	primary, replicas := withReplicas(t, 2)
	locks := locksOver(t, goredis.New(clientOf(t, primary, redis.Options{PoolSize: size}), nil), time.Minute)
	hold(t, locks, "any")
	for _, replica := range replicas {
		replica.Stop()
	}

	most := 0
	for i := range 30 {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(50*time.Millisecond, cancel)
		locks.Semaphore(fmt.Sprint("seats:", i), 3).Do(ctx, func(context.Context) error { return nil })
		most = max(most, strings.Count(primary.Do("CLIENT", "LIST"), "flags=b"))
	}
	if most == 0 || most > size/2 {
		t.Errorf("%d of %d connections have waited at once", most, size)
	}
}

// Few requests may wait for replicas at once. A result that queued for its turn would outlast its hold.
func TestResultsReachThePrimaryWhileNoReplicaConfirms(t *testing.T) {
	t.Parallel()
	const runs = 100
	primary, replicas := withReplicas(t, 2)
	locks := locksOver(t, goredis.New(clientOf(t, primary, redis.Options{PoolSize: 4}), nil), 30*time.Second)

	var callers sync.WaitGroup
	var running atomic.Int32
	work, finish := context.WithCancel(t.Context())
	defer finish()
	errs := make([]error, runs)
	for i := range errs {
		callers.Go(func() {
			_, errs[i] = pawl.Once(t.Context(), locks, fmt.Sprint("payment:", i), time.Hour, func(context.Context) (int, error) {
				running.Add(1)
				<-work.Done()
				return i, nil
			})
		})
	}
	testkit.Eventually(t, "the start of all runs", func() bool { return running.Load() == runs })
	for _, replica := range replicas {
		replica.Stop()
	}
	finish()
	callers.Wait()

	for i, err := range errs {
		if !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("%sa result that no replica has: %v", testkit.ViolationIf(err == nil), err)
		}
		testkit.Eventually(t, "each result at the primary", func() bool {
			info, _ := locks.Inspect(t.Context(), fmt.Sprint("payment:", i))
			return info.Result != nil
		})
	}
}

func TestLocksGoOnWhereWAITIsForbidden(t *testing.T) {
	for name, forbid := range map[string]func(t *testing.T, primary *redistest.Server) *pawl.Client{
		"by an ACL": func(t *testing.T, primary *redistest.Server) *pawl.Client {
			primary.Do("ACL", "SETUSER", "default", "-wait")
			return locksOver(t, ways["Open"](t, primary), time.Minute)
		},
		"later": func(t *testing.T, primary *redistest.Server) *pawl.Client {
			defer primary.Do("ACL", "SETUSER", "default", "-wait")
			return locksOver(t, ways["Open"](t, primary), time.Minute)
		},
		"by a proxy": func(t *testing.T, primary *redistest.Server) *pawl.Client {
			proxy := *primary
			proxy.Addr = redistest.StartRouter(t, func(args []string) (addr, reply string) {
				if args[0] == "WAIT" {
					return "", "-ERR unknown command 'WAIT'"
				}
				return primary.Addr, ""
			})
			return locksOver(t, ways["go-redis"](t, &proxy), time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			primary, _ := withReplicas(t, 2)
			locks := forbid(t, primary)
			must(t, "a lock", errors.Join(cycle(t, locks, "report"), cycle(t, locks, "report")))
		})
	}
}

// The proxy stalls the first trials of WAIT. Later ones work.
func TestSlowTrialOfWAITIsRepeatedSoon(t *testing.T) {
	t.Parallel()
	primary, _ := withReplicas(t, 2)
	var stalls atomic.Bool
	stalls.Store(true)
	proxy := *primary
	proxy.Addr = redistest.StartRouter(t, func(args []string) (addr, reply string) {
		if args[0] == "WAIT" && stalls.Load() {
			<-t.Context().Done()
		}
		return primary.Addr, ""
	})
	locks := locksOver(t, ways["go-redis"](t, &proxy), time.Minute)
	hold(t, locks, "while WAIT stalls")

	stalls.Store(false)
	for end := time.Now().Add(30 * time.Second); waits(primary) < 2; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("no lock has waited for a replica")
		}
		must(t, "a lock", cycle(t, locks, "report"))
	}
}

func TestConfirmationCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	primary, replicas := withReplicas(t, 2)
	for _, replica := range replicas {
		replica.Stop()
	}
	for _, d := range []driver.Driver{locktest.Open(t, primary.URL+"?replicas=0", nil),
		locktest.Open(t, primary.URL, &redislock.Options{Replicas: -1}),
		goredis.NewPlain(clientOf(t, primary, redis.Options{}), &goredis.PlainOptions{Replicas: -1})} {
		must(t, "a lock", cycle(t, locksOver(t, d, time.Minute), "report"))
	}
	if n := waits(primary); n > 0 {
		t.Errorf("%d WAITs", n)
	}
}

func TestReplicaThatIsAddedLaterConfirms(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	locks := locksOver(t, ways["Open"](t, primary), time.Minute)
	redistest.Start(t, "--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()))
	testkit.Eventually(t, "a confirmation", func() bool {
		before := waits(primary)
		return cycle(t, locks, "report") == nil && waits(primary) > before
	})
}

func TestFirstGrantOfAnIdleClientWaitsForANewReplica(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	locks := locksOver(t, ways["Open"](t, primary), time.Minute)
	must(t, "the first lock", cycle(t, locks, "report"))
	redistest.Start(t, "--replicaof", "127.0.0.1", fmt.Sprint(primary.Port()))
	inStep(t, primary, 1)
	time.Sleep(11 * time.Second) // A status lasts for ten.
	must(t, "a lock", cycle(t, locks, "report"))
	if n := waits(primary); n < 2 {
		t.Errorf("%d WAITs, want a trial and a confirmation", n)
	}
}

func TestLocksGoOnWhileBothReplicasLoadANewCopy(t *testing.T) {
	t.Parallel()
	primary, replicas := withReplicas(t, 2)
	primary.Do("EVAL", "for i = 1, 1000 do redis.call('SET', 'app:' .. i, i) end", "0")
	locks := locksOver(t, ways["Open"](t, primary), time.Minute)
	must(t, "before", cycle(t, locks, "orders"))

	for _, replica := range replicas {
		replica.Do("CONFIG", "SET", "key-load-delay", "8000")
		replica.Do("REPLICAOF", "NO", "ONE")
		replica.Do("SET", "diverged", "1")
		replica.Do("REPLICAOF", "127.0.0.1", strconv.Itoa(primary.Port()))
	}
	loading := func() bool { return strings.Count(primary.Do("INFO", "replication"), "state=online,offset=0,") == 2 }
	testkit.Eventually(t, "two replicas that load", loading)
	hold(t, locks, "orders")
	if !loading() {
		t.Error("the lock has waited for the replicas to load")
	}

	inStep(t, primary, 2)
	before := waits(primary)
	testkit.Eventually(t, "a confirmation", func() bool { return cycle(t, locks, "report") == nil && waits(primary) > before })
}

func TestDoctorReportsASlowConfirmation(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, "--repl-diskless-sync-delay", "0")
	link := testkit.StartProxy(t, primary.Addr)
	host, port, _ := net.SplitHostPort(link.Addr)
	redistest.Start(t, "--replicaof", host, port)
	inStep(t, primary, 1)
	reports := func(url string) bool {
		return slices.ContainsFunc(locktest.Open(t, url, nil).Examine(t.Context(), time.Minute), func(f driver.Finding) bool {
			return f.Check == "confirmation" && f.Level == driver.Warning && strings.Contains(f.Remedy, "replicas=0")
		})
	}

	if reports(primary.URL) {
		t.Error("a replica on this machine is reported")
	}
	link.Delay(30 * time.Millisecond)
	if !reports(primary.URL) {
		t.Error("a replica that is 60 ms away is not reported")
	}
	if reports(primary.URL+"?replicas=0") || reports(primary.URL+"?replicas=1") {
		t.Error("the user's own choice is reported")
	}
}

// The router is a model of a service that responds to INFO itself, and does not let scripts call it. If that has shards, it
// may send WAIT to any of them.
func TestWithoutINFOInScriptsOnlyOneServerIsWaitedFor(t *testing.T) {
	t.Parallel()
	primary, _ := withReplicas(t, 1)
	primary.Do("ACL", "SETUSER", "app", "on", ">sesame", "~*", "&*", "+@all", "-info")
	addr := redistest.StartRouter(t, func(args []string) (addr, reply string) {
		if args[0] != "INFO" {
			return primary.Addr, ""
		}
		text := strings.TrimPrefix(primary.Do(args...), "txt:")
		return "", fmt.Sprintf("$%d\r\n%s", len(text), text)
	})
	open := func(o goredis.Options) *pawl.Client {
		c := redis.NewClient(&redis.Options{Addr: addr, Username: "app", Password: "sesame"})
		t.Cleanup(func() { c.Close() })
		return locksOver(t, goredis.New(c, &o), time.Minute)
	}

	must(t, "with shards", cycle(t, open(goredis.Options{NoMessages: true, NoMerging: true}), "orders"))
	if n := waits(primary); n > 0 {
		t.Errorf("%d WAITs were sent to what may be shards", n)
	}
	locks := open(goredis.Options{NoMessages: true})
	testkit.Eventually(t, "a trial and a confirmation", func() bool { return cycle(t, locks, "orders") == nil && waits(primary) > 1 })
}
