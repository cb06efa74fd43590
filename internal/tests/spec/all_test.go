package spec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// someOf returns All of two or three of four names.
func someOf(c *pawl.Client, i int) *pawl.Multi {
	random := rand.New(rand.NewPCG(2, uint64(i)))
	var locks []pawl.Locker
	for _, n := range random.Perm(4)[:2+random.IntN(2)] {
		locks = append(locks, c.Mutex(fmt.Sprint("name ", n)))
	}
	return pawl.All(locks...)
}

// Callers whose second lock was busy begin with that lock. They must not block those that begin with the first.
func TestAllMakesProgressAfterOneLockWasBusy(t *testing.T) {
	for _, processes := range []int{1, 16} {
		inWorld(t, func(t *world) {
			var clients []*pawl.Client
			for range processes {
				c, _ := t.process(pawl.Options{Wait: 5 * time.Second})
				clients = append(clients, c)
			}
			b := t.must(clients[0].Mutex("b"))
			time.AfterFunc(500*time.Millisecond, func() { b.Unlock() })
			var callers sync.WaitGroup
			for i := range 16 {
				c := clients[i%processes]
				callers.Go(func() {
					time.Sleep(time.Duration(i/8) * 490 * time.Millisecond)
					if err := pawl.All(c.Mutex("a"), c.Mutex("b")).Do(t.Context(), sleepFor(time.Millisecond)); err != nil {
						t.Error(err)
					}
				})
			}
			callers.Wait()
		})
	}
}

func TestAllOfOverlappingSetsMakesProgress(t *testing.T) {
	for _, processes := range []int{1, 4} {
		inWorld(t, func(t *world) {
			const callers, calls = 16, 10
			clients, start := t.distant(processes), time.Now()
			var wg sync.WaitGroup
			for i := range callers {
				wg.Go(func() {
					for n := range calls {
						if err := someOf(clients[i%processes], i*calls+n).Do(t.Context(), finishWork); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			// Alone, a call takes up to seven round trips: three acquisitions, the work and three releases.
			took, most := time.Since(start), 2*callers*calls*7*roundTrip
			t.Logf("%d processes took %v", processes, took)
			if took > most {
				t.Errorf("%d processes took %v, want at most %v", processes, took, most)
			}
		})
	}
}

// Each lock always has a queue of more than a second.
func TestAllIsNotStarvedByCallersOfSingleLocks(t *testing.T) {
	inWorld(t, func(t *world) {
		c, _ := t.process()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var busy sync.WaitGroup
		for i := range 24 {
			busy.Go(func() {
				for ctx.Err() == nil {
					c.Mutex(fmt.Sprint(i%2)).Do(ctx, sleepFor(100*time.Millisecond))
				}
			})
		}
		time.Sleep(time.Second)
		if err := pawl.All(c.Mutex("0"), c.Mutex("1")).Do(ctx, finishWork); err != nil {
			t.Error(err)
		}
		cancel()
		busy.Wait()
	})
}

// Each lock always has a queue that takes longer than the usual timeout for a further lock.
func TestAllGetsBusyLocksAsNestedCallsDo(t *testing.T) {
	for _, c := range []struct {
		names, workers int
		hold, within   time.Duration
	}{
		{2, 2, 3 * time.Second, 5 * time.Minute},
		{2, 8, 500 * time.Millisecond, 5 * time.Minute},
		{3, 2, 3 * time.Second, 10 * time.Minute},
		{2, 3, 30 * time.Second, 2 * time.Hour},
	} {
		t.Run(fmt.Sprint(c.names, " names with ", c.workers, " workers of ", c.hold), func(t *testing.T) {
			inWorld(t, func(t *world) {
				clients := t.replicas(3, time.Millisecond)
				var busy []doer
				var all []pawl.Locker
				for name := range c.names {
					all = append(all, clients[0].Mutex(fmt.Sprint(name)))
					for i := range c.workers {
						busy = append(busy, clients[i%len(clients)].Mutex(fmt.Sprint(name)))
					}
				}
				defer keepBusy(c.hold, busy...)()
				time.Sleep(10 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), c.within)
				defer cancel()
				start := time.Now()
				want(t, "All", pawl.All(all...).Do(ctx, nothing), nil)
				t.Logf("it took %v", time.Since(start))
			})
		})
	}
}

// One long wait for a lock must not make a deadlock last as long.
func TestAllEndsADeadlockSoonAfterALongWait(t *testing.T) {
	inWorld(t, func(t *world) {
		clients := t.replicas(2, time.Millisecond)
		c, other := clients[0], clients[1]
		b := t.must(other.Mutex("b"))
		done := make(chan error, 1)
		go func() { done <- pawl.All(c.Mutex("a"), c.Mutex("b")).Do(t.Context(), nothing) }()
		time.Sleep(10 * time.Minute)
		a := t.must(other.Mutex("a"))
		b.Unlock()
		time.Sleep(time.Second) // All gets b, finds a held, and starts again.
		b = t.must(other.Mutex("b"))
		a.Unlock()
		time.Sleep(100 * time.Millisecond) // It holds a, and waits for b.
		err := other.With(pawl.Options{Wait: 30 * time.Second}).Mutex("a").Do(t.Context(), nothing)
		want(t, "the call against the lock order", err, nil)
		b.Unlock()
		want(t, "All", <-done, nil)
	})
}

// Eight callers of All loop beside two that nest the locks in the other order. If their timeouts prolonged each other,
// only about 400 calls would end in an hour.
func TestAllKeepsServingBesideAnotherOrder(t *testing.T) {
	inWorld(t, func(t *world) {
		clients, work := t.replicas(4, time.Millisecond), sleepFor(100*time.Millisecond)
		end := time.Now().Add(time.Hour)
		var calls atomic.Int64
		loop := func(k doer, fn func(context.Context) error) {
			for ; time.Now().Before(end); time.Sleep(time.Second) {
				want(t, "the call", k.Do(context.Background(), fn), nil)
				calls.Add(1)
			}
		}
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() { loop(pawl.All(clients[i%3].Mutex("a"), clients[i%3].Mutex("b")), work) })
		}
		other := clients[3].With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
		for range 2 {
			callers.Go(func() {
				loop(other.Mutex("b"), func(ctx context.Context) error {
					work(ctx)
					return other.Mutex("a").Do(ctx, work)
				})
			})
		}
		callers.Wait()
		t.Logf("%d calls", calls.Load())
		if calls.Load() < 700 {
			t.Error("want at least 700 calls")
		}
	})
}

// Each lock always has a queue that takes longer than the lease lasts, and than All waits for a further lock.
func TestAllReturnsIfItsLeasesEndInRoundsThatTimeOut(t *testing.T) {
	inWorld(t, func(t *world) {
		c, _ := t.process()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		var busy sync.WaitGroup
		for i := range 12 {
			busy.Go(func() {
				for ctx.Err() == nil {
					c.Mutex(fmt.Sprint(i%2)).Do(ctx, sleepFor(time.Second))
				}
			})
		}
		time.Sleep(time.Second)
		brief := c.With(pawl.Options{MaxHold: 500 * time.Millisecond})
		err := pawl.All(brief.Mutex("0"), brief.Mutex("1")).Do(ctx, finishWork)
		cancel()
		busy.Wait()
		wantIs(t, err, pawl.ErrUnavailable)
		wantText(t, err, "a lease ended before the last lock was acquired")
	})
}

func TestOverloadedAllKeepsServing(t *testing.T) {
	for name, locks := range map[string]func(*pawl.Client, int) *pawl.Multi{
		"one set":          func(c *pawl.Client, _ int) *pawl.Multi { return pawl.All(c.Mutex("a"), c.Mutex("b")) },
		"overlapping sets": someOf,
	} {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
				inWorld(t, func(t *world) {
					clients, request := t.distant(n), withDeadline(sleepFor(roundTrip))
					t.wantServed(rush(5*time.Millisecond, func(i int) error { return request(locks(clients[i%n], i)) }), 12)
				})
			})
		}
	}
}

func TestAllReturnsIfItsFirstLeaseAlwaysEndsEarly(t *testing.T) {
	inWorld(t, func(t *world) {
		c := t.distant(1, pawl.Options{MaxHold: roundTrip})[0]
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		all := pawl.All(c.Mutex("a"), c.Mutex("b"), c.Mutex("c"))
		for _, acquire := range []func(context.Context) (pawl.Leases, error){all.TryLock, all.Lock} {
			_, err := acquire(ctx)
			wantIs(t, err, pawl.ErrUnavailable)
			want(t, "it matches ErrLost", errors.Is(err, pawl.ErrLost), false)
		}
		want(t, "the context's error", ctx.Err(), nil)

		var callers sync.WaitGroup
		for range 4 { // they also wait for each other
			callers.Go(func() {
				_, err := all.Lock(t.Context())
				wantIs(t, err, pawl.ErrUnavailable)
			})
		}
		callers.Wait()
	})
}

func TestAllWithMaxHoldWaitsBehindALongerQueue(t *testing.T) {
	inWorld(t, func(t *world) {
		c, _ := t.process(pawl.Options{MaxHold: 500 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		for range 8 {
			workers.Go(func() {
				for ctx.Err() == nil {
					c.Mutex("b").Do(ctx, sleepFor(100*time.Millisecond))
				}
			})
		}
		l := t.must(c.Mutex("a"))
		time.AfterFunc(400*time.Millisecond, func() { l.Unlock() }) // the only time that a is busy
		wait, stop := context.WithTimeout(ctx, time.Minute)
		defer stop()
		start := time.Now()
		err := pawl.All(c.Mutex("a"), c.Mutex("b")).Do(wait, finishWork)
		if err != nil {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		cancel()
		workers.Wait()
	})
}

// A transfer from an account to itself must not deadlock either.
func TestAllOfTwoAccountsInEitherOrder(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		balance := map[string]int{"a": 100, "b": 100}
		var gate fence.Gate
		transfer := func(ctx context.Context, from, to string, n int) error {
			leases, err := pawl.All(locks.Mutex("acct:"+from), locks.Mutex("acct:"+to)).Lock(ctx)
			if err != nil {
				return err
			}
			defer leases.Unlock()
			if err := errors.Join(gate.Claim(from, leases[0]), gate.Claim(to, leases[1])); err != nil {
				return err
			}
			f := balance[from]
			time.Sleep(time.Millisecond)
			balance[from] = f - n
			balance[to] += n
			return nil
		}
		var wg sync.WaitGroup
		for i := range 50 {
			wg.Go(func() {
				p := [][2]string{{"a", "b"}, {"b", "a"}, {"a", "a"}}[i%3]
				if err := transfer(t.Context(), p[0], p[1], 1); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "sum", balance["a"]+balance["b"], 200)
	})
}

// All holds nothing while it waits without a timeout.
func TestAllDoesNotDeadlockWithAnotherOrder(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		other := pawl.New(backend.Share())
		defer other.Close()
		var in atomic.Int32
		work := func(context.Context) error {
			if in.Add(1) != 1 {
				t.Error("VIOLATION: two at once")
			}
			time.Sleep(5 * time.Millisecond)
			in.Add(-1)
			return nil
		}
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range 50 {
					if err := pawl.All(locks.Mutex("a"), locks.Mutex("b"), locks.RWMutex("c")).Do(t.Context(),
						work); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Go(func() {
			for range 50 {
				b, err := other.Mutex("b").Lock(t.Context())
				if err != nil {
					t.Error(err)
					return
				}
				time.Sleep(time.Millisecond)
				if err := other.Mutex("a").Do(b.Context(t.Context()), work); err != nil {
					t.Error(err)
				}
				b.Unlock()
			}
		})
		start := time.Now()
		wg.Wait()
		if d := time.Since(start); d > 5*time.Minute {
			t.Errorf("it took %v", d)
		}
	})
}

// A further lock that comes late must not make callers of All wait for each other in a cycle.
func TestAllKeepsTheLockOrderOnASlowBackend(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, _ *pawl.Client) {
		const rounds, by = 10, 40 * time.Millisecond
		var wg sync.WaitGroup
		start := time.Now()
		for range 4 {
			locks := pawl.New(testkit.WithFault(backend.Share(), delay(by, "Try", "Release")))
			defer locks.Close()
			for k := range 2 {
				wg.Go(func() {
					names := []string{"a", "b"}
					for range rounds {
						m := pawl.All(locks.Mutex(names[k]), locks.Mutex(names[1-k]))
						if err := m.Do(t.Context(), func(context.Context) error { return nil }); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()
		// One after the other, each takes and releases two locks; as much again for attempts that were given up.
		if d, most := time.Since(start), 4*2*rounds*4*by*2; d > most {
			t.Errorf("it took %v, want at most %v", d, most)
		}
	})
}

func TestAllAcquiresAllOrNone(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		ctx := t.Context()
		cfg := locks.RWMutex("cfg")
		ls, err := pawl.All(cfg.RLocker(), locks.Mutex("a"), cfg, locks.Semaphore("s", 5).Weight(2),
			locks.Semaphore("s", 5)).Lock(ctx)
		if err != nil {
			t.Fatal(err)
		}
		want(t, "the same lease for one name", ls[0], ls[2])
		want(t, "names", ls[0].Name()+ls[1].Name()+ls[3].Name(), "cfgas")
		_, err = cfg.TryRLock(ctx)
		wantIs(t, err, pawl.ErrHeld) // taken to write
		_, err = locks.Semaphore("s", 5).Weight(3).TryLock(ctx)
		wantIs(t, err, pawl.ErrHeld) // 2 + 1 of 5 are taken
		backend.Expire("a")
		work := ls.Context(ctx)
		<-work.Done()
		wantIs(t, context.Cause(work), pawl.ErrLost)
		wantIs(t, ls.Err(), pawl.ErrLost)
		i, _ := locks.Inspect(ctx, "cfg")
		want(t, "the others are still held", len(i.Holders), 1)
		wantIs(t, ls.Unlock(), pawl.ErrLost)
		for _, name := range []string{"a", "cfg", "s"} {
			i, _ := locks.Inspect(ctx, name)
			want(t, name+" is free", len(i.Holders), 0)
		}

		busy, _ := locks.Mutex("b").Lock(ctx)
		_, err = pawl.All(locks.Mutex("a"), locks.Mutex("b")).TryLock(ctx)
		wantIs(t, err, pawl.ErrHeld)
		i, _ = locks.Inspect(ctx, "a")
		want(t, "nothing is kept of a failed try", len(i.Holders), 0)
		quick := locks.With(pawl.Options{Wait: 3 * time.Second})
		start := time.Now()
		_, err = pawl.All(quick.Mutex("a"), quick.Mutex("b"), quick.Mutex("c")).Lock(ctx)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "waited", time.Since(start), 3*time.Second)
		// a comes before b: that is advice
		inside, err := pawl.All(locks.Mutex("a"), locks.Mutex("c")).Lock(busy.Context(ctx))
		want(t, "out of order", err, error(nil))
		inside.Unlock()
		busy.Unlock()

		for _, bad := range []*pawl.Multi{pawl.All(), pawl.All(nil), pawl.All(new(pawl.Mutex)),
			pawl.All(locks.Mutex("")), pawl.All(locks.Semaphore("s", 2), locks.Semaphore("s", 2).Weight(2))} {
			_, err := bad.TryLock(ctx)
			wantIs(t, err, pawl.ErrInvalid)
		}
		_, err = pawl.All(locks.Mutex("x"), locks.RWMutex("x")).TryLock(ctx)
		wantIs(t, err, pawl.ErrMismatch)
		_, err = pawl.All(locks.Semaphore("s", 2).Weight(2), locks.Semaphore("s", 3)).TryLock(ctx)
		wantIs(t, err, pawl.ErrInvalid)
	})
}

// The backend responds only to the first request.
func TestAllFailsIfTheBackendStopsResponding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 5 * time.Second
		s := &faultyBackend{backend: memlock.New(), leave: hangs}
		s.try = func(ctx context.Context) error {
			if s.tries.Load() > 1 {
				return hangs(ctx)
			}
			return nil
		}
		c := faultyClient(s).With(pawl.Options{TTL: ttl})
		defer c.Close()
		ctx, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		begin := time.Now()
		_, err := pawl.All(c.Mutex("x"), c.Mutex("y")).Lock(ctx)
		if d := time.Since(begin); d > 3*ttl || !errors.Is(err, pawl.ErrUnknown) {
			t.Errorf("after %v: %v", d, err)
		}
	})
}

// The cause is the caller's, and not the timeout of one of All's own short waits.
func TestAllSaysWhatEndedTheWait(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		held := t.must(b.Mutex("2"))
		ctx, cancel := context.WithCancelCause(t.Context())
		answer := make(chan error, 1)
		wire.next("Release", fault{After: time.Second})
		go func() {
			_, err := pawl.All(a.Mutex("1"), a.Mutex("2")).Lock(ctx)
			answer <- err
		}()
		time.Sleep(500 * time.Millisecond) // it has given up on 2 for now and gives 1 back, to wait for 2 first
		cancel(errGaveUp)
		wantIs(t, <-answer, pawl.ErrHeld, errGaveUp)
		held.Unlock()
	})
}

// The first grant takes nearly all the time, and a hook the rest.
func TestAllIsUnavailableIfItsDeadlinePassesBetweenTwoLocks(t *testing.T) {
	for _, acquire := range []func(*pawl.Multi, context.Context) (pawl.Leases, error){(*pawl.Multi).Lock, (*pawl.Multi).TryLock} {
		inWorld(t, func(t *world) {
			c, wire := t.process(pawl.Options{OnEvent: func(e pawl.Event) {
				if e.Op == pawl.Acquired {
					time.Sleep(2 * time.Millisecond)
				}
			}})
			wire.next("Try", fault{After: 999 * time.Millisecond})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			both := pawl.All(c.Mutex("a"), c.Mutex("b"))
			_, err := acquire(both, ctx)
			wantIs(t, err, pawl.ErrUnavailable, errDeadline)

			_, err = acquire(both, ctx)
			wantIs(t, err, errDeadline)
			want(t, "a call after its deadline blames the backend", errors.Is(err, pawl.ErrUnavailable), false)
		})
	}
}

// All stops waiting for its second lock, and its deadline passes while it releases the first.
func TestAllIsUnavailableIfItsDeadlinePassesDuringARelease(t *testing.T) {
	inWorld(t, func(t *world) {
		c, wire := t.process(pawl.Options{Wait: time.Second})
		wire.next("Try", fault{})
		for _, method := range []string{"Try", "Release", "Leave"} {
			wire.all(method, fault{Never: true, Hang: true})
		}
		_, err := pawl.All(c.Mutex("a"), c.Mutex("b")).Lock(t.Context())
		wantIs(t, err, pawl.ErrUnavailable, errDeadline)
		wire.heal()
	})
}
