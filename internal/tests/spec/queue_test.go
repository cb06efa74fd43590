package spec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// lockers are the kinds of lock that have a local queue.
func lockers(c *pawl.Client) map[string]pawl.Locker {
	return map[string]pawl.Locker{
		"mutex":     c.Mutex("x"),
		"writer":    c.RWMutex("x"),
		"reader":    c.RWMutex("x").RLocker(),
		"semaphore": c.Semaphore("x", 2).Weight(2),
	}
}

// blocker takes what keeps all of one kind out.
func blocker(c *pawl.Client, kind string) pawl.Locker {
	if kind == "reader" {
		return c.RWMutex("x")
	}
	return lockers(c)[kind]
}

func waiters(t *world) int {
	t.Helper()
	r, err := t.ledger.direct.Inspect(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	return r.Waiters
}

// A further call for the held name sends no request.
func TestLocalWaitersAreOneWaiterInTheBackend(t *testing.T) {
	for kind := range lockers(nil) {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				held := t.must(blocker(b, kind))
				ctx, cancel := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				for range 1000 {
					wg.Go(func() {
						_, err := lockers(a)[kind].Lock(ctx)
						wantIs(t, err, pawl.ErrHeld, context.Canceled)
					})
				}
				synctest.Wait()
				want(t, "waiters in the store", waiters(t), 1)
				want(t, "enters", wire.Calls("Enter"), 1)
				want(t, "tries", wire.Calls("Try"), 1)
				cancel()
				wg.Wait()
				synctest.Wait()
				want(t, "waiters in the end", waiters(t), 0)
				want(t, "leaves", wire.Calls("Leave"), 1)
				held.Unlock()
			})
		})
	}
}

// That is true for hand-offs and for grants of the backend.
func TestLocalQueueKeepsTheOrderOfArrival(t *testing.T) {
	for kind := range lockers(nil) {
		for _, hold := range []time.Duration{0, 2 * time.Millisecond, time.Second} {
			t.Run(fmt.Sprint(kind, " ", hold), func(t *testing.T) {
				inWorld(t, func(t *world) {
					a, _ := t.process()
					b, _ := t.process()
					first := t.must(blocker(b, kind))
					var mu sync.Mutex
					last := 0
					var wgs []*sync.WaitGroup
					for i := range 20 {
						wgs = append(wgs, t.crowd(1, lockers(a)[kind], hold, func(*pawl.Lease) {
							mu.Lock()
							defer mu.Unlock()
							if i < last && kind != "reader" { // readers come in together
								t.Errorf("%d came after %d", i, last)
							}
							last = i
						}))
					}
					first.Unlock()
					for _, wg := range wgs {
						wg.Wait()
					}
				})
			})
		}
	}
}

// So processes that came later do not overtake the next local waiter.
func TestCancelledContenderPassesOnItsPosition(t *testing.T) {
	for kind := range lockers(nil) {
		if kind == "reader" {
			continue // below: behind a reader's place another process's readers are let in together
		}
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				c, _ := t.process()
				held := t.must(blocker(c, kind))
				ctx, cancel := context.WithCancel(t.Context())
				leader := t.lock(ctx, lockers(a)[kind])
				next := t.lock(t.Context(), lockers(a)[kind])
				theirs := t.lock(t.Context(), lockers(b)[kind])
				cancel()
				wantIs(t, t.ended(leader).err, context.Canceled, pawl.ErrHeld)
				want(t, "leaves", wire.Calls("Leave"), 0)
				want(t, "waiters", waiters(t), 2)
				held.Unlock()
				l := t.got(next)
				t.waits(theirs)
				l.Unlock()
				t.got(theirs).Unlock()
			})
		})
	}
}

func TestPositionForAnotherWeightIsNotInherited(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		held := t.must(b.Semaphore("x", 3).Weight(3))
		ctx, cancel := context.WithCancel(t.Context())
		heavy := t.lock(ctx, a.Semaphore("x", 3).Weight(3))
		light := t.lock(t.Context(), a.Semaphore("x", 3).Weight(1))
		cancel()
		wantIs(t, t.ended(heavy).err, context.Canceled, pawl.ErrHeld)
		want(t, "leaves", wire.Calls("Leave"), 1)
		want(t, "waiters", waiters(t), 1)
		held.Unlock()
		t.got(light).Unlock()
	})
}

// Its error names the holder.
func TestCancelledLocalWaiterSendsNoRequest(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process(pawl.Options{Note: "deploy"})
		held := t.must(b.Mutex("x"))
		leader := t.lock(t.Context(), a.Mutex("x"))
		ctx, cancel := context.WithCancelCause(t.Context())
		second := t.lock(ctx, a.Mutex("x"))
		timed := t.lock(t.Context(), a.With(pawl.Options{Wait: time.Second}).Mutex("x"))
		cancel(errGaveUp)
		err := t.ended(second).err
		wantIs(t, err, pawl.ErrHeld, errGaveUp)
		if !strings.Contains(err.Error(), `held by b`) || !strings.Contains(err.Error(), `"deploy"`) {
			t.Errorf("it does not say who holds: %v", err)
		}
		time.Sleep(time.Second)
		wantIs(t, t.ended(timed).err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "calls", wire.Calls("Enter")+wire.Calls("Leave"), 1)
		held.Unlock()
		t.got(leader).Unlock()
	})
}

// TryLock does not queue behind waiters, and does not pass them.
func TestTryLockBesideAQueue(t *testing.T) {
	for kind := range lockers(nil) {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				held := t.must(blocker(b, kind))
				waiting := t.lock(t.Context(), lockers(a)[kind])
				n := wire.Calls("Try")
				_, err := lockers(a)[kind].TryLock(t.Context())
				wantIs(t, err, pawl.ErrHeld)
				he, ok := errors.AsType[*pawl.HeldError](err)
				if !ok || he.Holder.Label != "b" || he.Here {
					t.Errorf("held by %+v, here %v", he.Holder, he.Here)
				}
				want(t, "tries", wire.Calls("Try"), n)
				held.Unlock()
				t.got(waiting).Unlock()
			})
		})
	}
}

// A fair waiter repeats a request that had no response. The loss of what the first copy acquired is not that of the
// hold that a later copy acquires.
func TestRepeatedRequestOutlivesTheLossOfItsFirstGrant(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		first := t.must(b.FairMutex("x"))
		mine := t.lock(t.Context(), a.FairMutex("x"))
		wire.next("Try", fault{Lost: true})
		first.Unlock()
		t.waits(mine)
		t.store.Expire("x")
		time.Sleep(time.Second)
		l := t.got(mine)
		want(t, "the new lease", l.Err(), error(nil))
		l.Unlock()
	})
}

// The same loss while the next copy is in flight. The client cannot tell which of the two grants has ended.
func TestLossDuringARepeatedRequest(t *testing.T) {
	for name, slow := range map[string]fault{"first grant": {Before: 2 * time.Second}, "both": {After: 2 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				a, wire := t.process()
				b, _ := t.process()
				first := t.must(b.FairMutex("x"))
				mine := t.lock(t.Context(), a.FairMutex("x"))
				wire.next("Try", fault{Lost: true}, slow)
				first.Unlock()
				time.Sleep(time.Second)
				t.waits(mine)
				t.store.Expire("x")
				time.Sleep(2 * time.Second)
				l := t.got(mine)
				want(t, "the new lease", l.Err(), error(nil))
				want(t, "Unlock", l.Unlock(), error(nil))
			})
		})
	}
}

// The waiter has lost a grant that it never saw, and has queued again with the same request.
func TestRepeatedRequestIsNotified(t *testing.T) {
	inWorld(t, func(t *world) {
		a, wire := t.process()
		b, _ := t.process()
		first := t.must(b.FairMutex("x"))
		mine := t.lock(t.Context(), a.FairMutex("x"))
		wire.next("Try", fault{Lost: true})
		first.Unlock()
		t.waits(mine)
		t.store.Expire("x")
		second := t.must(b.FairMutex("x"))
		time.Sleep(time.Second)
		t.waits(mine)
		second.Unlock()
		t.got(mine).Unlock()
	})
}

func TestConcurrentTryLocksShareResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := memlock.New()
		other := pawl.New(d.Share())
		s := &faultyBackend{backend: d, try: func(context.Context) error { time.Sleep(time.Millisecond); return nil }}
		c := faultyClient(s)
		held, _ := other.Mutex("s").Lock(t.Context())
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() { c.Mutex("s").TryLock(t.Context()) })
		}
		wg.Wait()
		if n := s.tries.Load(); n > 10 { // they share the responses
			t.Errorf("1,000 TryLocks of what another has cost %d requests", n)
		}
		held.Unlock()
		c.Close()
		other.Close()
	})
}

func TestFairLockKeepsTheOrderAcrossProcesses(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process()
		first := t.must(a.FairMutex("x"))
		var mu sync.Mutex
		var order []string
		var wgs []*sync.WaitGroup
		for i := range 12 {
			c := []*pawl.Client{a, a, b}[i%3]
			wgs = append(wgs, t.crowd(1, c.FairMutex("x"), time.Millisecond, func(*pawl.Lease) {
				mu.Lock()
				defer mu.Unlock()
				order = append(order, fmt.Sprint(i))
			}))
		}
		first.Unlock()
		for _, wg := range wgs {
			wg.Wait()
		}
		want(t, "order", strings.Join(order, " "), "0 1 2 3 4 5 6 7 8 9 10 11")
	})
}

func TestInspectCountsAnInheritedPositionOnce(t *testing.T) {
	inWorld(t, func(t *world) {
		a, _ := t.process()
		b, _ := t.process()
		held := t.must(b.Mutex("x"))
		ctx, cancel := context.WithCancel(t.Context())
		t.lock(ctx, a.Mutex("x"))
		next := t.lock(t.Context(), a.Mutex("x"))
		cancel()
		t.waits(next)
		info, err := a.Inspect(t.Context(), "x")
		wantIs(t, err, nil)
		want(t, "waiters", info.Waiters, 1)
		held.Unlock()
		t.got(next).Unlock()
	})
}

// Lock calls are served before TryLock calls, and their errors are not shared with a call that has other options.
func TestTryLockIsNotStarvedByRejectedLocks(t *testing.T) {
	for name, locker := range map[string]func(*pawl.Client) pawl.Locker{
		"mutex":     func(c *pawl.Client) pawl.Locker { return c.Mutex("x") },
		"writer":    func(c *pawl.Client) pawl.Locker { return c.RWMutex("x") },
		"reader":    func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() },
		"semaphore": func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 1) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				other, _ := t.process(pawl.Options{})
				held, err := other.Election("x").Campaign(t.Context(), "other")
				if err != nil {
					t.Fatal(err)
				}
				defer held.Unlock()
				c, wire := t.process(pawl.Options{})
				wire.all("Try", fault{Before: 100 * time.Millisecond})
				ctx, cancel := context.WithCancel(t.Context())
				var callers sync.WaitGroup
				callers.Go(func() {
					for ctx.Err() == nil {
						callers.Go(func() { locker(c).Do(ctx, nothing) })
						time.Sleep(10 * time.Millisecond)
					}
				})
				time.Sleep(time.Second / 2)
				err = locker(c.With(pawl.Options{TTL: time.Hour})).TryDo(t.Context(), nothing)
				if !errors.Is(err, pawl.ErrMismatch) {
					t.Errorf("%sTryDo: %v, want ErrMismatch", testkit.ViolationIf(err == nil), err)
				}
				cancel()
				callers.Wait()
			})
		})
	}
}

// Lock calls are served before TryLock calls, and here they always fill the window or request all permits.
func TestTryLockOfASharedLockIsNotStarvedByLocks(t *testing.T) {
	type locker func(*pawl.Client) pawl.Locker
	permits := func(n, limit int) locker {
		return func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", limit).Weight(n) }
	}
	reader := func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() }
	writer := func(c *pawl.Client) pawl.Locker { return c.RWMutex("x") }
	for name, row := range map[string]struct {
		lock, try locker
		fits      bool
	}{
		"many permits":             {permits(1, 1000), permits(1, 1000), true},
		"few permits":              {permits(1, 40), permits(1, 40), false},
		"lighter, of many permits": {permits(2, 1000), permits(1, 1000), true},
		"lighter, of few permits":  {permits(2, 40), permits(1, 40), false},
		"heavier":                  {permits(1, 40), permits(2, 40), false},
		"readers":                  {reader, reader, true},
		"a writer among readers":   {reader, writer, false},
		"a reader among writers":   {writer, reader, false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				c, wire := t.process(pawl.Options{MaxHold: time.Hour}) // so that readers share no hold
				wire.all("Try", fault{Before: 100 * time.Millisecond, After: 100 * time.Millisecond})
				lock := row.lock(c)
				ctx, cancel := context.WithCancel(t.Context())
				var callers sync.WaitGroup
				for range 100 {
					callers.Go(func() {
						for ctx.Err() == nil {
							lock.Do(ctx, func(context.Context) error {
								time.Sleep(10 * time.Millisecond)
								return nil
							})
						}
					})
				}
				time.Sleep(time.Second / 2)
				var tries sync.WaitGroup
				for range 20 {
					tries.Go(func() {
						err := row.try(c).TryDo(t.Context(), nothing)
						if err != nil && (row.fits || !errors.Is(err, pawl.ErrHeld)) {
							t.Error(err)
						}
					})
				}
				tries.Wait()
				cancel()
				callers.Wait()
			})
		})
	}
}
