package takeover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/client/slots"
	"github.com/pawl-lock/pawl/internal/task"
)

// During an outage, a late record can wait long for its slot. It may then meet a caller that is about to let it go first.
func TestLateRecordOutlastsABriefHolderAfterALongWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(t.Context(), &task.Group{}, &slots.Pool{})
		tries := 0
		err := <-g.RecordLate(time.Hour, func(context.Context, time.Duration, *slots.Slot) error {
			tries++
			if tries > 1 {
				return nil
			}
			time.Sleep(2 * takeoverDelay)
			return driver.ErrHeld
		})
		if err != nil {
			t.Errorf("it gave up after %d tries: %v", tries, err)
		}
	})
}
