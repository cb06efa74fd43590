package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A failover would lose a result or a minimum hold that no replica has, so its caller must not be told that it is recorded.
func TestUnconfirmedRecordIsReported(t *testing.T) {
	t.Parallel()
	for name, run := range map[string]func(*pawl.Client, func(context.Context) error) error{
		"once": func(c *pawl.Client, f func(context.Context) error) error {
			_, err := pawl.Once(t.Context(), c, "job", time.Hour,
				func(ctx context.Context) (int, error) { return 1, f(ctx) })
			return err
		},
		"minimum hold": func(c *pawl.Client, f func(context.Context) error) error {
			lease, err := c.With(pawl.Options{MinHold: time.Hour}).Mutex("job").Lock(t.Context())
			if err != nil {
				return err
			}
			return errors.Join(f(t.Context()), lease.Unlock())
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := redistest.Start(t)
			replica := replicaOf(t, s)
			defer replica.Cont()
			locks := locksOver(t, openURL(t, s.URL, &redislock.Options{Replicas: 1}))
			err := run(locks, func(context.Context) error { replica.Stop(); return nil })
			if !errors.Is(err, pawl.ErrUnknown) {
				t.Errorf("VIOLATION: a record that no replica has confirmed: %v", err)
			}
		})
	}
}

// A release that is repeated succeeds once the replicas have what the first one wrote.
func TestLateConfirmationOfARecord(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		s := redistest.Start(t)
		replica, d := replicaOf(t, s), open(t, s.Addr, &redislock.Options{Replicas: 1})
		r := request("job")
		r.Kind, r.TTL = driver.Once, time.Minute
		testkit.Eventually(t, "a confirmed hold", func() bool { return tryRequest(t, d, r) == nil })
		release := func() error { return d.Release(t.Context(), r.Hold, driver.End{Keep: time.Hour}) }
		replica.Stop()
		for range 2 {
			if err := release(); driver.Certain(err) || errors.Is(err, driver.ErrNotHeld) {
				t.Errorf("VIOLATION: Release while the replica is paused: %v", err)
			}
			s.Do("CLIENT", "KILL", "TYPE", "normal")
		}
		replica.Cont()
		testkit.Eventually(t, "a confirmed release", func() bool { return release() == nil })
	})
}

// The driver bars a request that was sent twice and then rolled back. A fair waiter, which otherwise repeats its request,
// must not wait for the end of that bar.
func TestFairWaiterGoesOnAfterARollback(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	replica := replicaOf(t, s)
	other := locksOver(t, openURL(t, s.URL, nil))
	holder, err := other.FairMutex("orders").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	client := clientAt(t, s.Addr)
	hook := &lostRefusalHook{}
	client.AddHook(hook)
	locks := locksOver(t, over(t, client, &redislock.Options{Replicas: 1}))
	done := make(chan error, 1)
	go func() {
		mutex := locks.With(pawl.Options{TTL: time.Minute, Wait: 30 * time.Second}).FairMutex("orders")
		done <- mutex.Do(t.Context(), func(context.Context) error { return nil })
	}()
	// If the lock were free for the second copy, the waiter would not count as queued and would use a new ID.
	testkit.Eventually(t, "the refusal of a request that was sent twice", func() bool { return hook.refusals.Load() > 2 })

	replica.Stop()
	defer replica.Cont()
	if err := holder.Unlock(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a barred request", hook.barred.Load)
	replica.Cont()
	if err := <-done; err != nil {
		t.Errorf("a free lock: %v", err)
	}
}

// lostRefusalHook drops the second response that says that a lock is held.
type lostRefusalHook struct {
	refusals atomic.Int32
	barred   atomic.Bool
}

func (*lostRefusalHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*lostRefusalHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (h *lostRefusalHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		text := fmt.Sprint(cmds)
		if strings.Contains(text, "[barred]") {
			h.barred.Store(true)
		}
		if !strings.Contains(text, "[held ") || h.refusals.Add(1) != 2 {
			return err
		}
		for _, cmd := range cmds {
			cmd.SetErr(io.ErrUnexpectedEOF)
		}
		return io.ErrUnexpectedEOF
	}
}

func tryRequest(t *testing.T, d driver.Driver, r driver.Request) error {
	place, err := d.Enter(t.Context(), r)
	if err == nil {
		_, err = place.Try(t.Context(), 1)
	}
	return err
}

// While the only replica is paused, many callers keep their scripts in flight for a second each.
func TestStalledReplicaStopsOnlyAcquisitions(t *testing.T) {
	eachWay(t, func(t *testing.T, open opener) {
		s := redistest.Start(t)
		replica := replicaOf(t, s)
		defer replica.Cont()
		locks := locksOver(t, open(t, s.Addr, &redislock.Options{Replicas: 1})).With(pawl.Options{TTL: ttl})
		kept, released := locktest.Lock(t, locks, "kept"), locktest.Lock(t, locks, "released")

		replica.Stop()
		ctx, stop := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		var failures atomic.Int32
		const n = 256
		for i := range n {
			callers.Go(func() {
				for ctx.Err() == nil {
					if _, err := locks.Mutex(fmt.Sprint("order:", i)).TryLock(ctx); err == nil {
						t.Error("VIOLATION: a grant that no replica has")
						return
					}
					failures.Add(1)
				}
			})
		}
		testkit.Eventually(t, "a failure for each caller", func() bool { return failures.Load() >= n || t.Failed() })
		if err := released.Unlock(); err != nil {
			t.Errorf("Unlock: %v", err)
		}
		stop()
		callers.Wait()

		replica.Cont()
		testkit.Eventually(t, "the release of each unconfirmed hold", func() bool {
			return !strings.Contains(s.Do("KEYS", "pawl:{order:*}"), "order:")
		})
		if err := kept.Unlock(); err != nil {
			t.Errorf("Unlock after the replica has resumed: %v", err)
		}
	})
}

// WAIT counts only the writes of its own connection. A request that finds its work done by an earlier one must still
// wait for the replicas.
func TestRequestWithoutAWriteWaitsForReplicas(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	replica := replicaOf(t, s)
	replica.Stop()
	defer replica.Cont()
	r := request("orders")
	r.TTL = time.Hour
	if err := tryRequest(t, openURL(t, s.URL, nil), r); err != nil {
		t.Fatal(err)
	}
	r.TTL = 5 * time.Second
	confirming := func() *redislock.Driver { return openURL(t, s.URL, &redislock.Options{Replicas: 1}) }
	check := func(what string, err error) {
		if err == nil {
			t.Errorf("VIOLATION: %s succeeded although no replica has the hold", what)
		}
	}
	check("Renew", confirming().Renew(t.Context(), []driver.Hold{r.Hold})[0])
	check("Raise", confirming().Raise(t.Context(), r.Hold, 1))
	check("Try", tryRequest(t, confirming(), r))
}

// A cluster client with ReadOnly sends reads to replicas. One that lags lacks the receipt of a release, which must not
// make the hold count as lost.
func TestReceiptIsReadAtThePrimary(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 1, true, 60_000)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{c.Primaries[0].Addr}, ReadOnly: true})
	defer client.Close()
	var hook lostResponseHook
	client.AddHook(&hook)
	d := over(t, client, &redislock.Options{NoMessages: true})
	renewsAll(t, d, 1)
	testkit.Eventually(t, "reads from the replica", func() bool {
		client.ReloadState(t.Context())
		node, err := client.SlaveForKey(t.Context(), "orders")
		return err == nil && node.Options().Addr == c.Replicas[0].Addr
	})
	h := acquire(t, d, "orders").Hold
	c.Replicas[0].Do("CLIENT", "PAUSE", "600000", "WRITE")
	ctx, cancel := context.WithCancel(t.Context())
	hook.giveUp.Store(&cancel)
	if err := d.Release(ctx, h, driver.End{}); driver.Certain(err) {
		t.Fatalf("Release without a response: %v", err)
	}
	hook.giveUp.Store(nil)
	// ErrNotHeld alone says that the receipt may have expired, which it does on a very slow machine.
	if err := d.Release(t.Context(), h, driver.End{}); errors.Is(err, driver.ErrRevoked) {
		t.Errorf("a hold that its own release has ended is reported as lost: %v", err)
	}
}

// lostResponseHook drops the responses to releases, and cancels their caller.
type lostResponseHook struct {
	giveUp atomic.Pointer[context.CancelFunc] // nil: responses pass
}

func (*lostResponseHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*lostResponseHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *lostResponseHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		cancel, err := h.giveUp.Load(), next(ctx, cmd)
		if cancel != nil && err == nil && strings.Contains(cmd.String(), ":released") {
			(*cancel)()
			err = errors.New("the response was lost")
			cmd.SetErr(err)
		}
		return err
	}
}

// Options.Replicas: WAIT goes by the connection that wrote, also with a pool of one.
func TestWaitUsesTheConnectionThatWrote(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t)
	host, port, _ := net.SplitHostPort(primary.Addr)
	redistest.Start(t, "--replicaof", host+" "+port, "--repl-diskless-sync-delay", "0")
	testkit.Eventually(t, "a replica in step", func() bool {
		return strings.Contains(primary.Do("INFO", "replication"), "state=online")
	})
	one := over(t, single(t, primary, redis.Options{PoolSize: 1}), &redislock.Options{Replicas: 1})
	lease := locktest.Lock(t, pawl.New(one), "orders")
	if r, err := one.Inspect(t.Context(), "orders"); err != nil || len(r.Holds) != 1 {
		t.Errorf("Inspect: %+v, %v", r, err)
	}
	if err := lease.Unlock(); err != nil {
		t.Error(err)
	}
	two := pawl.New(over(t, single(t, primary, redis.Options{}), &redislock.Options{Replicas: 2}))
	_, err := two.Mutex("invoices").TryLock(t.Context())
	if err == nil || !strings.Contains(err.Error(), "only 1 of 2 replicas") || !errors.Is(err, driver.ErrNotDone) {
		t.Errorf("%swith one of two replicas: %v", testkit.ViolationIf(err == nil), err)
	}
	if r, err := one.Inspect(t.Context(), "invoices"); err != nil || len(r.Holds) > 0 {
		t.Errorf("after an acquisition that was not confirmed: %+v, %v", r, err)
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
