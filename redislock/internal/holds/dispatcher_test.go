package holds

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// During an outage, holds expire one after the other, and each check of them takes until its timeout.
func TestChecksOfExpiredHoldsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holds = 200
		s := server.New(nil, server.Options{ConfigErr: errors.New("no requests")})
		defer s.Close()
		var checking, lost atomic.Int32
		var recovered, piledUp atomic.Bool
		d := newDispatcher(s, func(ctx context.Context, hs []driver.Hold) []error {
			if checking.Add(int32(len(hs))) > holds {
				piledUp.Store(true)
			}
			defer checking.Add(-int32(len(hs)))
			err := driver.ErrNotHeld
			if !recovered.Load() {
				task.Sleep(ctx, 5*time.Second)
				err = context.DeadlineExceeded
			}
			errs := make([]error, len(hs))
			for i := range errs {
				errs[i] = err
			}
			return errs
		})
		for i := range holds {
			h := driver.Hold{ID: fmt.Sprint("client:", i), TTL: time.Duration(i+1) * 50 * time.Millisecond}
			d.addHold(&driver.Request{Hold: h, Notify: func(driver.Signal) { lost.Add(1) }}, hold{})
		}
		time.Sleep(time.Minute)
		if piledUp.Load() {
			t.Error("a hold was in several checks at once")
		}
		recovered.Store(true)
		time.Sleep(10 * time.Second)
		if lost.Load() != holds {
			t.Errorf("after the outage, %d of %d holders were notified", lost.Load(), holds)
		}
	})
}
