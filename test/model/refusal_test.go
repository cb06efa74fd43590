package model_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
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
