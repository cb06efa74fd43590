package model_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// abandonRequest makes a Lock of k leave while its request is in flight and another Lock waits, and returns that one.
// The response comes a second later.
func (t *world) abandonRequest(wire *wire, k pawl.Locker, response fault) <-chan answer {
	t.Helper()
	wire.next("Try", fault{Never: true, Err: errCertain}, response)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first, second := t.lock(ctx, k), t.lock(t.Context(), k)
	time.Sleep(100 * time.Millisecond) // the first has sent its request again
	cancel()
	wantIs(t, t.ended(first).err, context.Canceled)
	return second
}

func TestGrantPassesToTheNextWaiter(t *testing.T) {
	for name, c := range map[string]struct {
		lock   func(*pawl.Client) pawl.Locker
		grants int
	}{
		"mutex":      {func(c *pawl.Client) pawl.Locker { return c.Mutex("x") }, 1},
		"write lock": {func(c *pawl.Client) pawl.Locker { return c.RWMutex("x") }, 1},
		"read lock":  {func(c *pawl.Client) pawl.Locker { return c.RWMutex("x").RLocker() }, 1},
		"semaphore":  {func(c *pawl.Client) pawl.Locker { return c.Semaphore("x", 1) }, 1},
		"minimum hold": {func(c *pawl.Client) pawl.Locker {
			return c.With(pawl.Options{MinHold: time.Minute}).Mutex("x")
		}, 2},
		"less than half of its validity": {func(c *pawl.Client) pawl.Locker {
			return c.With(pawl.Options{TTL: time.Second}).Mutex("x")
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *world) {
				client, wire := t.process()
				second := t.abandonRequest(wire, c.lock(client), fault{After: 500 * time.Millisecond})
				time.Sleep(time.Second)
				l := t.got(second)
				want(t, "the lease's error", l.Err(), nil)
				want(t, "grants", t.ledger.grants["x"], c.grants)
				want(t, "Unlock", l.Unlock(), nil)
			})
		})
	}
}

func TestRevokedGrantDoesNotPass(t *testing.T) {
	bubble(t, func(t *world) {
		client, wire := t.process()
		second := t.abandonRequest(wire, client.Mutex("x"), fault{After: 500 * time.Millisecond})
		t.store.Expire("x")
		time.Sleep(time.Second)
		l := t.got(second)
		want(t, "the lease's error", l.Err(), nil)
		l.Unlock()
	})
}

func TestAbandonedRequestOnADeadConnection(t *testing.T) {
	bubble(t, func(t *world) {
		client, wire := t.process()
		second := t.abandonRequest(wire, client.Mutex("x"), fault{Lost: true, Hang: true})
		time.Sleep(time.Second)
		t.got(second).Unlock()
	})
}

func TestCloseDuringAnAbandonedRequest(t *testing.T) {
	bubble(t, func(t *world) {
		client, wire := t.process()
		other, _ := t.process()
		second := t.abandonRequest(wire, client.Mutex("x"), fault{After: 500 * time.Millisecond})
		want(t, "Close", client.Close(), nil)
		wantIs(t, t.ended(second).err, pawl.ErrClosed)
		t.must(other.Mutex("x")).Unlock()
	})
}

// The callers of a Once whose run took longer than they wait still learn its result.
func TestOverloadedOnceReturnsItsResult(t *testing.T) {
	bubble(t, func(t *world) {
		client := t.distant(1)[0]
		var run sync.Once
		result := rush(5*time.Millisecond, func(int) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer time.AfterFunc(time.Second, cancel).Stop()
			defer cancel()
			_, err := pawl.Once(ctx, client, "x", time.Hour, func(context.Context) (int, error) {
				run.Do(func() { time.Sleep(1500 * time.Millisecond) })
				return 1, nil
			})
			return err
		})
		t.wantServed(result, 190)
	})
}

// pooledContext follows the context of its current request, as the pooled contexts of some web frameworks do.
type pooledContext struct {
	request atomic.Pointer[context.Context]
}

func (p *pooledContext) Deadline() (time.Time, bool) { return (*p.request.Load()).Deadline() }
func (p *pooledContext) Done() <-chan struct{}       { return (*p.request.Load()).Done() }
func (p *pooledContext) Err() error                  { return (*p.request.Load()).Err() }
func (p *pooledContext) Value(k any) any             { return (*p.request.Load()).Value(k) }

func TestContextMayBeReusedAfterLockReturns(t *testing.T) {
	bubble(t, func(t *world) {
		client, wire := t.process()
		wire.next("Try", fault{Never: true, Err: errCertain}, fault{After: 500 * time.Millisecond})
		request, cancel := context.WithCancel(t.Context())
		var pooled pooledContext
		pooled.request.Store(&request)
		first := t.lock(&pooled, client.Mutex("x"))
		second := t.lock(t.Context(), client.Mutex("x"))
		time.Sleep(100 * time.Millisecond)
		cancel()
		wantIs(t, t.ended(first).err, context.Canceled)
		next := context.Background()
		pooled.request.Store(&next) // the handler has returned
		time.Sleep(time.Hour)
		select {
		case a := <-second:
			a.l.Unlock()
		default:
			t.Errorf("an hour later the lock is still held for the caller that left; Close: %v", client.Close())
		}
	})
}

func TestOutageIsNotErrHeldWhileCallersKeepArriving(t *testing.T) {
	for name, c := range map[string]struct {
		failAfter time.Duration
		request   request
	}{
		"dial hangs, deadlines": {time.Hour, withDeadline(finishWork)},
		"refused after a round trip, cancellations": {roundTrip, func(k doer) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer time.AfterFunc(time.Second, cancel).Stop()
			defer cancel()
			return k.Do(ctx, finishWork)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *world) {
				other, _ := t.process()
				l := t.must(other.Mutex("x"))
				var down atomic.Bool
				client := pawl.New(testkit.WithFault(t.store.Share(), func(ctx context.Context, call testkit.Call) error {
					if !down.Load() {
						return call.Send(ctx)
					}
					workFor(c.failAfter)(ctx)
					return fmt.Errorf("cannot connect (%w)", driver.ErrNotDone)
				}))
				defer client.Close()
				start := time.Now()
				time.AfterFunc(2*time.Second, func() {
					down.Store(true)
					l.Unlock()
				})
				var result tally
				var callers sync.WaitGroup
				for time.Since(start) < 70*time.Second {
					callers.Go(func() {
						err := c.request(client.Mutex("x"))
						if time.Since(start) > time.Minute {
							result.add(err)
						}
					})
					time.Sleep(10 * time.Millisecond)
				}
				callers.Wait()
				down.Store(false)
				if result.held > 0 {
					t.Errorf("a minute into an outage, with a free lock: %d ErrHeld, %d other", result.held, len(result.other))
				}
			})
		})
	}
}
