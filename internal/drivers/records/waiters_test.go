package records_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

// However many waiters have died, they delay a queue by three TTLs at most. Those that live keep their order.
func TestDeadWaiters(t *testing.T) {
	const ttl = 5 * time.Second
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Leader} {
		synctest.Test(t, func(t *testing.T) {
			m, ctx := newMemory(), t.Context()
			lock := func() *pawl.Lease {
				c, _ := open(t, ahead(m, 0), records.Options{})
				switch c = c.With(pawl.Options{TTL: ttl}); kind {
				case driver.Fair:
					return must(c.FairMutex("x").Lock(ctx))
				case driver.Leader:
					return must(c.Election("x").Campaign(ctx, ""))
				}
				return must(c.Mutex("x").Lock(ctx))
			}
			order := make(chan int, 3)
			wait := func(i int) {
				go func() {
					defer lock().Unlock()
					order <- i
				}()
				synctest.Wait()
			}
			holder := lock()
			wait(0)
			wait(1)
			time.Sleep(10 * time.Minute)
			for i := range 30 {
				_, d := open(t, ahead(m, 0), records.Options{})
				p := must(d.Enter(ctx, driver.Request{Wait: true, Notify: func(driver.Signal) {},
					Hold: driver.Hold{Kind: kind, Name: "x", ID: fmt.Sprint("dead", i, ":1"), Permits: 1, TTL: ttl}}))
				if _, err := p.Try(ctx, 1); !errors.Is(err, driver.ErrHeld) {
					t.Fatalf("VIOLATION: a held %v gave %v", kind, err)
				}
			}
			died := time.Now()
			wait(2)
			holder.Unlock()
			for want := range 3 {
				if got := <-order; got != want {
					t.Errorf("%v: waiter %d was served in place of %d", kind, got, want)
				}
			}
			if took := time.Since(died); took > 3*ttl+time.Second {
				t.Errorf("%v: dead waiters delayed the queue by %v", kind, took)
			}
		})
	}
}

// A result within the limit is recorded however many callers wait for it, and they all get it.
func TestResultBesideFullQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, d := open(t, ahead(newMemory(), 0), records.Options{MaxSize: 16 << 10})
		var waiters []driver.Place
		result, err := pawl.Once(ctx, c, "x", time.Hour, func(context.Context) (string, error) {
			for {
				p := must(d.Enter(ctx, driver.Request{Wait: true, Notify: func(driver.Signal) {}, Hold: driver.Hold{
					Kind: driver.Once, Name: "x", ID: fmt.Sprint("w:", len(waiters)), Permits: 1, TTL: time.Minute}}))
				if _, err := p.Try(ctx, 1); !errors.Is(err, driver.ErrHeld) {
					return strings.Repeat("r", d.Limits().Result-len(`""`)), nil
				}
				waiters = append(waiters, p)
			}
		})
		if err != nil || len(waiters) == 0 {
			t.Fatalf("VIOLATION: with %d waiters, a result within the limit gave %v", len(waiters), err)
		}
		for _, p := range waiters {
			_, err := p.Try(ctx, 1)
			if done, ok := errors.AsType[*driver.DoneError](err); !ok || string(done.Value) != `"`+result+`"` {
				t.Fatalf("VIOLATION: a waiter got %v, and not the result", err)
			}
		}
	})
}

// The hold expires before its waiter has the response to the write that queued it. No later version tells the waiter.
func TestExpiryDuringTheWriteOfAWaiter(t *testing.T) {
	const ttl = 2 * time.Second
	test := func(t *testing.T, kind driver.Kind, delay time.Duration) {
		m, ctx := newMemory(), t.Context()
		_, dead := open(t, &server{memory: m}, records.Options{})
		r := driver.Request{Notify: func(driver.Signal) {},
			Hold: driver.Hold{Kind: kind, Name: "x", ID: "dead:1", Permits: 1, TTL: ttl}}
		switch kind {
		case driver.Read:
			r.Kind = driver.Write
		case driver.Permits:
			r.Limit = 1
		}
		must(must(dead.Enter(ctx, r)).Try(ctx, 1))

		var delayed atomic.Bool
		slow := &server{memory: m, intercept: func(_ context.Context, verb string, send func() error) error {
			err := send()
			if verb == "put" && !delayed.Swap(true) {
				time.Sleep(delay)
			}
			return err
		}}
		c, _ := open(t, watchingServer{slow}, records.Options{})
		lock := map[driver.Kind]func(context.Context) (*pawl.Lease, error){
			driver.Exclusive: c.Mutex("x").Lock,
			driver.Fair:      c.FairMutex("x").Lock,
			driver.Write:     c.RWMutex("x").Lock,
			driver.Read:      c.RWMutex("x").RLock,
			driver.Permits:   c.Semaphore("x", 1).Lock,
			driver.Leader:    func(ctx context.Context) (*pawl.Lease, error) { return c.Election("x").Campaign(ctx, "") },
		}[kind]
		began := time.Now()
		defer must(lock(ctx)).Unlock()
		if late := time.Since(began) - delay; late > 100*time.Millisecond {
			t.Errorf("the waiter got the free lock %v after the response", late)
		}
	}
	for _, kind := range []driver.Kind{driver.Exclusive, driver.Fair, driver.Write, driver.Read, driver.Permits, driver.Leader} {
		// The waiter's grace period has begun, or has also ended.
		for _, delay := range []time.Duration{ttl + 500*time.Millisecond, ttl + 5*time.Second} {
			t.Run(fmt.Sprint(kind, "/", delay), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, kind, delay) })
			})
		}
	}
}
