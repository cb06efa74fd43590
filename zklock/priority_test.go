package zklock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAcquisitionsWaitOnlyForASlowRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p renewalPriority
		renew := func() (done func()) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			t.Cleanup(cancel)
			return p.track(ctx, 30*time.Second)
		}
		waitAfter := func(d time.Duration) bool {
			time.Sleep(d)
			return p.acquisitionsWait()
		}
		done := renew()
		if waitAfter(500 * time.Millisecond) {
			t.Error("they wait for a renewal that is in time")
		}
		if !waitAfter(3 * time.Second) {
			t.Error("they do not wait for a slow renewal")
		}
		done()
		if !waitAfter(time.Second) {
			t.Error("they do not wait for the retry of a renewal that timed out")
		}
		if waitAfter(2 * time.Second) {
			t.Error("they wait for a retry that does not come")
		}
		done = renew()
		time.Sleep(time.Second)
		done()
		if waitAfter(0) {
			t.Error("they wait after a renewal that was confirmed")
		}
	})
}
