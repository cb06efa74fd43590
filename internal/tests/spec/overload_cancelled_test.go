package spec

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// doFunc makes a function a doer.
type doFunc func(context.Context, func(context.Context) error) error

func (f doFunc) Do(ctx context.Context, fn func(context.Context) error) error { return f(ctx, fn) }

// lockAndUnlock is a doer that does not tell the lease under which context it works.
func lockAndUnlock[L interface{ Unlock() error }](lock func(context.Context) (L, error)) doer {
	return doFunc(func(ctx context.Context, fn func(context.Context) error) error {
		l, err := lock(ctx)
		if err != nil {
			return err
		}
		defer l.Unlock()
		return fn(ctx)
	})
}

// withFarDeadline gives the context of k a deadline that never passes, as the timeout middleware of a server does.
func withFarDeadline(k doer) doer {
	return doFunc(func(ctx context.Context, fn func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		return k.Do(ctx, fn)
	})
}

// ignoringContext runs the work under k to its end. It is still of no use to a caller that has left.
func ignoringContext(k doer) doer {
	return doFunc(func(ctx context.Context, fn func(context.Context) error) error {
		return k.Do(ctx, func(context.Context) error {
			err := fn(context.Background())
			if ctx.Err() != nil {
				return errCutShort
			}
			return err
		})
	})
}

// merge adds the calls of another rush that has ended.
func (r *tally) merge(other *tally) {
	r.served += other.served
	r.held += other.held
	r.cutShort += other.cutShort
	r.other = append(r.other, other.other...)
}

// forgetCancellations removes the errors of callers that were cancelled while no holder was known.
func (r *tally) forgetCancellations() *tally {
	var other []error
	for _, err := range r.other {
		if !errors.Is(err, context.Canceled) {
			other = append(other, err)
		}
	}
	r.other = other
	return r
}

// Four times as many callers arrive as the locks can serve. Each is cancelled after a second, which also ends its work.
func TestOverloadedLockServesCallersThatAreOnlyCancelled(t *testing.T) {
	const work = 100 * time.Millisecond
	const overloadedLast = "All whose last lock is overloaded"
	plain := func(c *pawl.Client) doer { return lockAndUnlock(c.Mutex("x").Lock) }
	for name, kind := range map[string]struct {
		holders int // at a time
		lock    func(c *pawl.Client, i int) doer
	}{
		"Do":                       {1, hotLocks["mutex"]},
		"Lock":                     {1, func(c *pawl.Client, _ int) doer { return plain(c) }},
		"Lock with a far deadline": {1, func(c *pawl.Client, _ int) doer { return withFarDeadline(plain(c)) }},
		"Lock with a Wait that leaves too little time": {1, func(c *pawl.Client, _ int) doer {
			return plain(c.With(pawl.Options{Wait: 990 * time.Millisecond}))
		}},
		"work that ignores ctx": {1, func(c *pawl.Client, _ int) doer { return ignoringContext(plain(c)) }},
		"write lock":            {1, hotLocks["write lock"]},
		"semaphore":             {2, hotLocks["semaphore"]},

		"segments": {2, func(c *pawl.Client, i int) doer { return anySegment{c.Striped("x", 2), i} }},
		"All":      {1, func(c *pawl.Client, _ int) doer { return pawl.All(c.Mutex("a"), c.Mutex("b")) }},
		"Lock of All": {1, func(c *pawl.Client, _ int) doer {
			return lockAndUnlock(pawl.All(c.Mutex("a"), c.Mutex("b")).Lock)
		}},
		overloadedLast: {1, func(c *pawl.Client, i int) doer {
			return pawl.All(c.Mutex(fmt.Sprint("buyer ", i)), c.Mutex("stock"))
		}},
	} {
		for _, n := range []int{1, 3, 20} {
			t.Run(fmt.Sprint(name, " in ", n), func(t *testing.T) {
				rushes := 1
				if name == overloadedLast && n == 20 { // The random timeouts of All vary one result by a tenth.
					rushes = 4
				}
				inWorld(t, func(t *world) {
					request, perSecond := withCancellation(sleepFor(work)), kind.holders*int(time.Second/work)
					var sum tally
					for range rushes {
						clients := t.replicas(n, time.Millisecond)
						sum.merge(randomRush(5*time.Second, time.Second/time.Duration(4*perSecond), func(i int) error {
							return request(kind.lock(clients[i%n], i))
						}))
					}
					t.wantServed(sum.forgetCancellations(), rushes*perSecond*8/10)
				})
			})
		}
	}
}

// Most leases of the oldest waiter end before a plain Lock can tell whether its context covers the work.
func TestPlainLockKeepsServingThousandsOfCallersASecond(t *testing.T) {
	inWorld(t, func(t *world) {
		lock := lockAndUnlock(t.replicas(1, time.Millisecond)[0].Mutex("x").Lock)
		got := randomRush(time.Second, 400*time.Microsecond, func(int) error {
			ctx, cancel := cancelAfter(context.Background(), 200*time.Millisecond)
			defer cancel()
			return lock.Do(ctx, sleepFor(10*time.Millisecond))
		})
		t.wantServed(got.forgetCancellations(), 70)
	})
}

// With MinHold, a grant whose caller has left cannot pass to another waiter.
func TestOverloadedLockKeepsServingWithoutHandOffs(t *testing.T) {
	for option, o := range map[string]pawl.Options{
		"MinHold": {MinHold: 50 * time.Millisecond}, "NoKeepalive": {NoKeepalive: true},
	} {
		for how, request := range map[string]request{
			"deadline": withDeadline(sleepFor(roundTrip)), "cancelled": withCancellation(sleepFor(roundTrip)),
		} {
			t.Run(option+"/"+how, func(t *testing.T) {
				inWorld(t, func(t *world) {
					c := t.distant(1, o)[0]
					got := rush(5*time.Millisecond, func(int) error { return request(c.Mutex("x")) })
					t.wantServed(got.forgetCancellations(), 9)
				})
			})
		}
	}
}

func TestOverloadStarvesNeitherReadersNorWriters(t *testing.T) {
	inWorld(t, func(t *world) {
		c, request := t.replicas(1, time.Millisecond)[0], withCancellation(sleepFor(100*time.Millisecond))
		var served [2]atomic.Int64
		randomRush(0, 20*time.Millisecond, func(i int) error {
			err := request([]doer{c.RWMutex("x").RLocker(), c.RWMutex("x")}[i%2])
			if err == nil {
				served[i%2].Add(1)
			}
			return err
		})
		if readers, writers := served[0].Load(), served[1].Load(); min(readers, writers) < 30 {
			t.Errorf("%d readers and %d writers were served, want 30 of each", readers, writers)
		}
	})
}

// The client cannot tell a caller that stays from those that leave, until it has outlasted them.
func TestCallerThatStaysIsServedInAnOverload(t *testing.T) {
	inWorld(t, func(t *world) {
		clients, request := t.distant(3), withCancellation(sleepFor(roundTrip))
		var staying sync.WaitGroup
		for _, ctx := range []context.Context{context.Background(), t.Context()} {
			staying.Go(func() {
				time.Sleep(4 * time.Second)
				start := time.Now()
				want(t, "the call that stays", clients[0].Mutex("x").Do(ctx, finishWork), nil)
				if took := time.Since(start); took > 2500*time.Millisecond {
					t.Errorf("it took %v", took)
				}
			})
		}
		t.wantServed(rush(5*time.Millisecond, func(i int) error { return request(clients[i%3].Mutex("x")) }), 35)
		staying.Wait()
	})
}

// Ten workers loop on a lock, and each waits for 900 ms of its second. Their contexts end before Unlock, but not because
// their callers have left.
func TestQueueThatKeepsUpStaysInOrder(t *testing.T) {
	const workers, work = 10, 100 * time.Millisecond
	type acquire func(*pawl.Client) (unlock func() error, err error)
	type limit func(context.Context, time.Duration) (context.Context, context.CancelFunc)
	onlyForTheWait := func(limit limit) acquire {
		return func(c *pawl.Client) (func() error, error) {
			ctx, cancel := limit(context.Background(), time.Second)
			defer cancel()
			l, err := c.Mutex("x").Lock(ctx)
			return l.Unlock, err
		}
	}
	for name, acquire := range map[string]acquire{
		"a deadline for the wait":     onlyForTheWait(context.WithTimeout),
		"a cancellation for the wait": onlyForTheWait(cancelAfter),
		"a deadline for the wait of All": func(c *pawl.Client) (func() error, error) {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			ls, err := pawl.All(c.Mutex("x"), c.Mutex("y"), c.Mutex("z")).Lock(ctx)
			return ls.Unlock, err
		},
		"a deadline that the work exceeds by far": func(c *pawl.Client) (func() error, error) {
			ctx, cancel := context.WithTimeout(context.Background(), 920*time.Millisecond)
			l, err := c.Mutex("x").Lock(ctx)
			return func() error {
				defer cancel()
				return l.Unlock()
			}, err
		},
		"Wait, which the work exceeds": func(c *pawl.Client) (func() error, error) {
			l, err := c.With(pawl.Options{Wait: 980 * time.Millisecond}).Mutex("x").Lock(context.Background())
			return l.Unlock, err
		},
		"another context for the work": func(c *pawl.Client) (func() error, error) {
			request, end := context.WithCancel(context.Background())
			l, err := c.Mutex("x").Lock(request)
			ctx, cancel := context.WithCancel(request)
			l.Context(ctx)
			return func() error {
				defer end()
				cancel()
				return l.Unlock()
			}, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				c := t.replicas(1, time.Millisecond)[0]
				var served atomic.Int64
				var running sync.WaitGroup
				for worker := range workers {
					running.Go(func() {
						for round := range 10 {
							unlock, err := acquire(c)
							want(t, "the error", err, nil)
							want(t, "calls served before", int(served.Add(1)-1), round*workers+worker)
							time.Sleep(work)
							unlock()
						}
					})
					time.Sleep(time.Millisecond)
				}
				running.Wait()
			})
		})
	}
}
