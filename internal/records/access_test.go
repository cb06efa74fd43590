package records_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/records"
)

// A Lock spends its whole TTL behind a request of its own process that loses conflicts. That is no outage.
func TestLockBehindAContendedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var contended atomic.Bool
		s := &server{memory: newMemory(), intercept: func(_ context.Context, verb string, send func() error) error {
			time.Sleep(10 * time.Millisecond)
			if verb == "put" && contended.Load() {
				return records.ErrConflict
			}
			return send()
		}}
		c, _ := open(t, s, records.Options{})
		defer must(c.RWMutex("x").RLock(t.Context())).Unlock()
		ahead := must(c.With(pawl.Options{TTL: time.Minute}).RWMutex("x").RLock(t.Context()))
		contended.Store(true)
		time.AfterFunc(2*time.Second, func() { contended.Store(false) })
		go ahead.Unlock()
		synctest.Wait()

		if err := c.With(pawl.Options{TTL: time.Second}).RWMutex("x").RLocker().Do(t.Context(), noWork); err != nil {
			t.Error(err)
		}
	})
}
