package model_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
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
		bubble(t, func(t *world) {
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
					if err := pawl.All(c.Mutex("a"), c.Mutex("b")).Do(t.Context(), workFor(time.Millisecond)); err != nil {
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
		bubble(t, func(t *world) {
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
	bubble(t, func(t *world) {
		c, _ := t.process()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		var busy sync.WaitGroup
		for i := range 24 {
			busy.Go(func() {
				for ctx.Err() == nil {
					c.Mutex(fmt.Sprint(i%2)).Do(ctx, workFor(100*time.Millisecond))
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

func TestOverloadedAllKeepsServing(t *testing.T) {
	for name, locks := range map[string]func(*pawl.Client, int) *pawl.Multi{
		"one set":          func(c *pawl.Client, _ int) *pawl.Multi { return pawl.All(c.Mutex("a"), c.Mutex("b")) },
		"overlapping sets": someOf,
	} {
		for _, n := range []int{1, 3} {
			t.Run(fmt.Sprint(name, "/", n), func(t *testing.T) {
				bubble(t, func(t *world) {
					clients, request := t.distant(n), withDeadline(workFor(roundTrip))
					t.wantServed(rush(5*time.Millisecond, func(i int) error { return request(locks(clients[i%n], i)) }), 12)
				})
			})
		}
	}
}

func TestAllReturnsIfItsFirstLeaseAlwaysEndsEarly(t *testing.T) {
	bubble(t, func(t *world) {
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
	bubble(t, func(t *world) {
		c, _ := t.process(pawl.Options{MaxHold: 500 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		for range 8 {
			workers.Go(func() {
				for ctx.Err() == nil {
					c.Mutex("b").Do(ctx, workFor(100*time.Millisecond))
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
