package model_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

type throttled struct{ error }

func (throttled) RetryDelay() time.Duration { return time.Second }

func (e throttled) Unwrap() error { return e.error }

func TestTryLockOutlastsThrottling(t *testing.T) {
	for _, cause := range []error{errCertain, errBroken} {
		bubble(t, func(t *world) {
			c, wire := t.process()
			wire.all("Try", fault{Never: true, Err: throttled{cause}})
			time.AfterFunc(1200*time.Millisecond, wire.heal)
			t.must(c.Mutex("x")).Unlock()

			wire.all("Try", fault{Never: true, Err: throttled{cause}})
			start := time.Now()
			_, err := c.Mutex("x").TryLock(t.Context())
			wantIs(t, err, pawl.ErrUnavailable, cause)
			want(t, "a TryLock that stays throttled returns after", time.Since(start), 2*time.Second)
		})
	}
}

var denial = fault{Never: true, Err: fmt.Errorf("forbidden: %w", driver.ErrDenied)}

// loops are the calls that use the backend until their context ends. Each calls ran about once a second.
var loops = map[string]func(ctx context.Context, t *world, c *pawl.Client, ran func()) error{
	"election": func(ctx context.Context, t *world, c *pawl.Client, ran func()) error {
		return c.Election("x").Run(ctx, "", func(ctx context.Context) error {
			ran()
			time.Sleep(time.Second)
			t.store.Expire("x")
			<-ctx.Done()
			return nil
		})
	},
	"schedule": func(ctx context.Context, _ *world, c *pawl.Client, ran func()) error {
		return c.Schedule("x", time.Second).Run(ctx, func(context.Context) error { ran(); return nil })
	},
}

func TestShortDenialEndsNoLoopThatHasWorked(t *testing.T) {
	for name, loop := range loops {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *world) {
				c, wire := t.process()
				var runs atomic.Int64
				ended := make(chan answer, 1)
				go func() { ended <- answer{err: loop(t.Context(), t, c, func() { runs.Add(1) })} }()
				for range 4 { // together they last longer than one denial may
					time.Sleep(3 * time.Second)
					want(t, "it runs", runs.Swap(0) > 0, true)
					wire.all("Try", denial)
					time.Sleep(10 * time.Second)
					runs.Store(0)
					wire.heal()
				}
				t.waits(ended)
				wire.all("Try", denial)
				time.Sleep(35 * time.Second)
				wantIs(t, t.ended(ended).err, pawl.ErrDenied)
			})
		})
	}
}

func TestDenialEndsALoopThatHasNeverWorked(t *testing.T) {
	for name, loop := range loops {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *world) {
				c, wire := t.process()
				wire.all("Try", denial)
				start := time.Now()
				err := loop(t.Context(), t, c, func() {})
				want(t, "ErrDenied", errors.Is(err, pawl.ErrDenied), true)
				want(t, "after", time.Since(start), time.Duration(0))
			})
		})
	}
}

func TestTickThatIsLostDuringTryIsUnavailable(t *testing.T) {
	bubble(t, func(t *world) {
		c, wire := t.process(pawl.Options{TTL: time.Second})
		wire.all("Renew", fault{Never: true})
		wire.next("Try", fault{After: 500 * time.Millisecond}, fault{After: 800 * time.Millisecond})
		_, err := c.Schedule("x", time.Hour).Try(t.Context(), time.Now())
		wantIs(t, err, pawl.ErrUnavailable)
		want(t, "it matches ErrLost", errors.Is(err, pawl.ErrLost), false)
	})
}

func TestTryLockDuringASilentReleaseIsNotErrHeld(t *testing.T) {
	bubble(t, func(t *world) {
		c, wire := t.process()
		wire.all("Release", fault{After: 50 * time.Millisecond})
		t.must(c.Mutex("x")).Unlock()
		l := t.must(c.Mutex("x"))
		wire.next("Release", fault{Lost: true, Hang: true})
		go l.Unlock()
		time.Sleep(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
		defer cancel()
		_, err := c.Mutex("x").TryLock(ctx)
		if errors.Is(err, pawl.ErrHeld) {
			t.Errorf("nobody holds the lock, and the backend is silent: %v", err)
		}
		time.Sleep(5 * time.Second)
	})
}
