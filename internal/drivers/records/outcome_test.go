package records_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func TestWriteWithoutAVersionHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := editingServer{server: ahead(newMemory(), 0), onPut: func(o *records.Object, _ *records.Summary) { o.Version = "" }}
		_, err := try(t.Context(), newDriver(t, s), requestFor(driver.Exclusive, "a:1", time.Minute))
		if err == nil || driver.Certain(err) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
	})
}

func TestCauseOfACancellationIsNotTakenForAResponse(t *testing.T) {
	for name, cause := range map[string]error{"ErrDone": driver.ErrDone, "ErrNotHeld": driver.ErrNotHeld} {
		scenario(t, name, func(t *testing.T, m *memory) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			time.AfterFunc(time.Millisecond, func() { cancel(cause) })
			_, err := newDriver(t, distant(m, time.Second)).Result(ctx, "x")
			if !errors.Is(err, context.Canceled) || errors.Is(err, cause) {
				t.Errorf("got %v, want only the cancellation", err)
			}
		})
	}
}

func TestResultThatAProxyWritesTwiceIsReportedAsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		h := acquire(t, newDriver(t, ahead(m, 0)), driver.Once, "a:1", time.Minute)
		proxy := interceptPuts(m, func(_ context.Context, send func() error) error {
			check(t, send())
			return send()
		})
		check(t, newDriver(t, proxy).Release(t.Context(), h, driver.End{Keep: time.Hour}))
	})
}

// A conflict means that the write is never applied, so nobody would release its hold.
func TestSlowWriteIsNotTakenForAConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		use(t, newDriver(t, ahead(m, 0)), driver.Exclusive, 0)
		s := interceptPuts(m, func(ctx context.Context, send func() error) error {
			time.Sleep(time.Second)
			check(t, send())
			time.Sleep(time.Second)
			if ctx.Err() != nil {
				t.Errorf("a write that was applied is abandoned: %v", context.Cause(ctx))
			}
			return nil
		})
		acquire(t, newDriver(t, s), driver.Exclusive, "a:1", time.Minute)
	})
}
