package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// A waiter that was admitted and does not come holds up the next one for its grace, and not until that retries by itself.
func TestPausedWaiterDelaysTheNextOnlyForItsGrace(t *testing.T) {
	t.Parallel()
	d := locktest.Open(t, redistest.Start(t).URL, nil)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Write} {
		holder := newContender(t, d, kind, kind.String()).get()
		newContender(t, d, kind, kind.String()).refused()
		told := make(chan driver.Signal, 100)
		newContender(t, d, kind, kind.String(),
			func(r *driver.Request) { r.Notify = func(s driver.Signal) { told <- s } }).refused()
		time.Sleep(300 * time.Millisecond) // all look once when the subscription begins
		before := len(told)
		holder.release()
		testkit.Eventually(t, "a call for the second "+kind.String(), func() bool { return len(told) > before })
	}
}

// The grace of the first in the queue ends although others come and go behind it all the time.
func TestGraceIsNotRenewed(t *testing.T) {
	t.Parallel()
	d := locktest.Open(t, redistest.Start(t).URL, nil)
	holder := newContender(t, d, driver.Fair, "a").get()
	newContender(t, d, driver.Fair, "a").refused()
	holder.release()
	testkit.Eventually(t, "an impatient one gets in", func() bool {
		a := newContender(t, d, driver.Fair, "a")
		defer a.p.Leave(t.Context())
		return a.try() == nil
	})
}

// A waiter with a short TTL does not let the queue expire under those who poll less often.
func TestQueueLivesAsLongAsItsWaiters(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := locktest.Open(t, s.URL, nil)
	newContender(t, d, driver.Fair, "a").get()
	newContender(t, d, driver.Fair, "a").refused()
	newContender(t, d, driver.Fair, "a", func(r *driver.Request) { r.TTL = 3 * time.Second }).refused()
	if ms, _ := strconv.Atoi(text(t, connect(t, s), "PTTL", "pawl:{a}:line")); ms < 30_000 {
		t.Errorf("the queue expires in %d ms, and its first waiter counts as alive for 30 s", ms)
	}
}

func TestDeadFirstWaiterCostsMilliseconds(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Write, driver.Leader, driver.Once, driver.Permits} {
		d, dead := locktest.Open(t, s.URL, nil), locktest.Open(t, s.URL, nil)
		name := kind.String()
		a := newContender(t, d, kind, name).get()
		newContender(t, dead, kind, name).refused()
		live := newContender(t, d, kind, name)
		live.refused()
		dead.Close()
		// One that listens and does not come.
		a.release()
		begin := time.Now()
		live.notified().acquireEventually()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("%s: a dead head cost %v", kind, took)
		}
		live.release()

		// The same with a process that lives and does not come.
		a = newContender(t, d, kind, name).get()
		idle := locktest.Open(t, s.URL, nil)
		newContender(t, idle, kind, name).refused()
		live = newContender(t, d, kind, name)
		live.refused()
		a.release()
		begin = time.Now()
		live.acquireEventually().release()
		if took := time.Since(begin); took > 5*time.Second {
			t.Errorf("%s: an idle head cost %v", kind, took)
		}
	}
}

// Such a waiter is removed only when those ahead of it are served. It must not keep a notification from the next.
func TestWaiterThatIsGoneFromTheMiddleOfAQueueDelaysNobody(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for layout, url := range map[string]string{"pawl": s.URL, "redisson": s.URL + "?layout=redisson"} {
		for _, gone := range []string{"dead", "expired"} {
			d := locktest.Open(t, url, nil)
			// enqueue queues a first waiter, more than a page of waiters that are gone, and a last one.
			enqueue := func(name string, kind, lastKind driver.Kind) (first, last *contender) {
				first, last = newContender(t, d, kind, name), newContender(t, d, lastKind, name)
				first.refused()
				other := locktest.Open(t, url, nil)
				for range 40 {
					newContender(t, other, kind, name).refused()
				}
				if gone == "dead" {
					other.Close()
					testkit.Eventually(t, "a channel without a subscriber", func() bool {
						return len(list(t, raw, "PUBSUB", "CHANNELS", "pawl:client:"+clientOf(idOf(other)))) == 0
					})
				} else {
					queue := list(t, raw, "KEYS", "*"+name+"*:line")[0]
					for _, member := range list(t, raw, "ZRANGE", queue, "1", "-1") {
						do(t, raw, "ZADD", strings.TrimSuffix(queue, "line")+"due", "1", member)
					}
				}
				last.refused()
				forgetSignals(t, raw, d, last)
				return first, last
			}

			name := layout + " " + gone + " behind a writer that leaves"
			newContender(t, d, driver.Read, name).get()
			writer, reader := enqueue(name, driver.Write, driver.Read)
			writer.leave()
			reader.notified().acquireEventually()

			name = layout + " " + gone + " behind a waiter that is paused"
			holder := newContender(t, d, driver.Permits, name).get()
			_, last := enqueue(name, driver.Permits, driver.Permits)
			holder.release()
			last.notified().acquireEventually()
		}
	}
}

// In a cluster, a release reads on behind the first waiter that does not fit. Admitting one of those would cost it its
// position when the grace period ends.
func TestReleaseAdmitsNobodyBehindALargerRequest(t *testing.T) {
	t.Parallel()
	c := redistest.NewCluster(t, 1, false, 60_000)
	d := locktest.Open(t, c.URL, nil)
	holder := newContender(t, d, driver.Permits, "pool", permits(2, 2)).get()
	var last *contender
	for _, n := range []int{1, 2, 1} {
		last = newContender(t, d, driver.Permits, "pool", permits(n, 2))
		last.refused()
	}

	deadline := func() string { return c.Primaries[0].Do("ZSCORE", "pawl:{pool}:due", last.r.ID+"*1") }
	before := deadline()
	holder.release()
	if after := deadline(); after != before {
		t.Errorf("the deadline of the last waiter has changed from %s to %s", before, after)
	}
}

// awaitMessages returns when d has received all that was published so far.
func awaitMessages(t *testing.T, raw rueidis.Client, d *redislock.Driver) {
	name := uuid.NewV4().String()
	holder, waiter := newContender(t, d, driver.Exclusive, name).get(), newContender(t, d, driver.Exclusive, name)
	waiter.refused()
	for range 2 { // The first signal may be that of its subscription.
		do(t, raw, "PUBLISH", "pawl:client:"+clientOf(waiter.r.ID), waiter.r.ID)
		waiter.notified()
	}
	waiter.leave()
	holder.release()
}

// forgetSignals discards the notifications that waiters of d have got so far.
func forgetSignals(t *testing.T, raw rueidis.Client, d *redislock.Driver, waiters ...*contender) {
	awaitMessages(t, raw, d)
	for _, w := range waiters {
		select {
		case <-w.signals:
		default:
		}
	}
}

// The first waiter is admitted, and the second is told to check later.
func TestReleaseNotifiesOnlyTheHeadOfTheQueue(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for layout, d := range map[string]*redislock.Driver{"pawl": locktest.Open(t, s.URL, nil), "redisson": openRedisson(t, s.URL, nil)} {
		for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Permits} {
			name := layout + " " + kind.String()
			holder, waiters := newContender(t, d, kind, name).get(), make([]*contender, 20)
			for i := range waiters {
				waiters[i] = newContender(t, d, kind, name)
				waiters[i].refused()
			}
			forgetSignals(t, raw, d, waiters...)

			holder.release()
			waiters[0].notified()
			awaitMessages(t, raw, d)
			if i := slices.IndexFunc(waiters[2:], func(w *contender) bool { return len(w.signals) > 0 }); i >= 0 {
				t.Errorf("%s: the waiter at position %d was notified", name, i+2)
			}
		}
	}
}

// Between two holders of a mutex only its queue exists. A request for a shared lock of that name then meets waiters
// that have no weight.
func TestSharedRequestBehindWaitersOfAMutex(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	for layout, d := range map[string]*redislock.Driver{
		"pawl": locktest.Open(t, s.URL, nil), "redisson": openRedisson(t, s.URL, nil),
	} {
		for _, kind := range []driver.Kind{driver.Write, driver.Permits} {
			name := layout + " " + kind.String()
			t.Run(name, func(t *testing.T) {
				holder, waiter := newContender(t, d, driver.Exclusive, name).get(), newContender(t, d, driver.Exclusive, name)
				waiter.refused()
				do(t, raw, "DEL", name, "pawl:{"+name+"}") // as its expiry does
				other := newContender(t, d, kind, name, noWait)
				if err := other.try(); err == nil { // the waiter was too slow to subscribe
					other.release()
				} else if !errors.Is(err, driver.ErrHeld) {
					t.Errorf("the request returned %v, want ErrHeld", err)
				}
				allKeysExpire(t, raw)
				if layout == "redisson" && kind == driver.Permits { // its semaphores stay
					waiter.leave()
					return
				}
				if waiter.acquireEventually(); waiter.grant.Token <= holder.grant.Token {
					t.Errorf("VIOLATION: token %d follows %d", waiter.grant.Token, holder.grant.Token)
				}
				waiter.release()
			})
		}
	}
}

func TestThousandWaitersDoNotPoll(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d, holder := locktest.Open(t, s.URL, nil), locktest.Open(t, s.URL, nil)
	for _, names := range []int{1, 1000} {
		holds := make([]*contender, names)
		for i := range holds {
			holds[i] = newContender(t, holder, driver.Exclusive, fmt.Sprintf("n%d-%d", names, i)).get()
		}
		waiters := make([]*contender, 1000)
		var wg sync.WaitGroup
		for i := range waiters {
			wg.Go(func() {
				w := newContender(t, d, driver.Exclusive, holds[i%names].r.Name)
				if _, err := w.p.Try(context.Background(), 1); err == nil {
					t.Error("VIOLATION: a waiter got in")
				}
				waiters[i] = w
			})
		}
		wg.Wait()
		// A holder subscribes after 100 ms, and then checks its hold once. A fast machine gets here before that.
		testkit.Eventually(t, "the holder's check", func() bool {
			return commands(t, text(t, raw, "INFO", "commandstats"))["hexists"] > 0
		})
		// The server did not know the script of the first check, so that has started a probe in the background.
		testkit.Eventually(t, "the end of the probes", func() bool {
			reads := commands(t, text(t, raw, "INFO", "commandstats"))["get"]
			time.Sleep(200 * time.Millisecond)
			return commands(t, text(t, raw, "INFO", "commandstats"))["get"] == reads
		})
		clients := text(t, raw, "CLIENT", "LIST", "TYPE", "pubsub")
		if n := strings.Count(clients, "\n"); n != 2 {
			t.Errorf("%d names: %d connections listen, 1 for each process should do:\n%s", names, n, clients)
		}
		began, before := time.Now(), commands(t, text(t, raw, "INFO", "commandstats"))
		time.Sleep(500 * time.Millisecond)
		after := commands(t, text(t, raw, "INFO", "commandstats"))
		heartbeats := 2 * int64(1+time.Since(began)/time.Second) // of two processes
		for c, n := range after {
			if n != before[c] && (!strings.Contains("subscribe evalsha type del publish", c) || n-before[c] > heartbeats) {
				t.Errorf("%d names: while all wait, %d × %s were sent", names, n-before[c], c)
			}
		}
		for _, h := range holds {
			h.release()
		}
		if names > 1 {
			for _, w := range waiters {
				w.notified()
			}
		}
		for _, w := range waiters {
			w.leave()
		}
		for _, h := range holds {
			newContender(t, holder, driver.Exclusive, h.r.Name).get().release()
		}
	}
}

// Many contenders of several processes on one key: exclusion, and tokens that rise in the order of the holds.
func TestContendedLockExcludesWithRisingTokens(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Leader} {
		var ds []*redislock.Driver
		for range 4 {
			ds = append(ds, locktest.Open(t, s.URL, nil))
		}
		var mu sync.Mutex
		var last int64
		var wg sync.WaitGroup
		const each, rounds = 4, 10
		for i := range each * len(ds) {
			wg.Go(func() {
				for range rounds {
					a := newContender(t, ds[i%len(ds)], kind, "hot "+kind.String()).acquireEventually()
					if !mu.TryLock() {
						t.Error("VIOLATION: two holders at once")
						return
					}
					if a.grant.Token <= last {
						t.Errorf("VIOLATION: token %d follows %d", a.grant.Token, last)
					}
					last = a.grant.Token
					mu.Unlock()
					a.release()
				}
			})
		}
		wg.Wait()
	}
}

// A client with high latency, and one that polls, get the lock beside two that always want it.
func TestSlowWaitersAreServed(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	network := testkit.StartProxy(t, s.Addr)
	network.Delay(25 * time.Millisecond)
	ctx, stop := context.WithTimeout(t.Context(), testkit.Timeout)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	kinds := func(d driver.Driver) []pawl.Locker {
		c := pawl.New(d)
		return []pawl.Locker{c.Mutex("m"), c.RWMutex("rw"), c.Semaphore("s", 1)}
	}
	for range 2 {
		for _, l := range kinds(locktest.Open(t, s.URL, nil)) {
			wg.Go(func() {
				for ctx.Err() == nil {
					l.Do(ctx, func(context.Context) error { time.Sleep(100 * time.Millisecond); return nil })
				}
			})
		}
	}
	time.Sleep(200 * time.Millisecond)
	var slow sync.WaitGroup
	for i, l := range append(kinds(locktest.Open(t, "redis://"+network.Addr, nil)),
		kinds(locktest.Open(t, s.URL, &redislock.Options{NoMessages: true}))...) {
		slow.Go(func() {
			if err := l.Do(ctx, func(context.Context) error { return nil }); err != nil {
				t.Errorf("waiter %d: %v", i, err)
			}
		})
	}
	slow.Wait()
}

func TestFairMutexKeepsItsOrderWithoutMessages(t *testing.T) {
	t.Parallel()
	s, _ := start(t)
	for _, url := range []string{s.URL, s.URL + "?layout=redisson"} {
		process := func() *redislock.Driver { return locktest.Open(t, url, &redislock.Options{NoMessages: true}) }
		first := newContender(t, process(), driver.Fair, "orders").get()
		var mu sync.Mutex
		var order []int
		var wg sync.WaitGroup
		for i := range 6 {
			a := newContender(t, process(), driver.Fair, "orders")
			a.refused()
			wg.Go(func() {
				a.acquireEventually()
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
				a.release()
			})
		}
		first.release()
		if wg.Wait(); !slices.IsSorted(order) {
			t.Errorf("%s: served in the order %v", url, order)
		}
	}
}

// The keys of a queue are gone when the last waiter has left, and expire soon after the deadline of a dead one.
func TestQueueEndsWithItsLastWaiter(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, nil)
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Permits} {
		key := "pawl:{" + kind.String() + "}"
		keys := []string{key + ":line", key + ":due", key + ":who"}
		newContender(t, d, kind, kind.String()).get()
		w := newContender(t, d, kind, kind.String(), lasting(20*time.Second))
		w.refused()
		for _, key := range keys {
			if ttl := number(t, raw, "PTTL", key); ttl < 0 || ttl > 21_000 {
				t.Errorf("%s expires in %d ms, and its waiter counts as alive for 20 s", key, ttl)
			}
		}
		w.leave()
		if n := number(t, raw, "EXISTS", keys[0], keys[2]); n != 0 {
			t.Errorf("%s: %d keys outlive the last waiter", kind, n)
		}
	}
}
