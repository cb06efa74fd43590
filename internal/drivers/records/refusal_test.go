package records_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func TestCandidateWaitsThroughAShortRefusal(t *testing.T) {
	eachStore(t, func(t *testing.T, watch bool) {
		for refusal, want := range map[time.Duration]error{2 * time.Second: nil, time.Minute: pawl.ErrDenied} {
			synctest.Test(t, func(t *testing.T) {
				m := newMemory()
				leader := must(campaign(process(t, ahead(m, 0), records.Options{}), t.Context()))
				var refuses atomic.Bool
				s := &server{memory: m, intercept: func(_ context.Context, _ string, send func() error) error {
					if refuses.Load() {
						return fmt.Errorf("%w: 403", driver.ErrDenied)
					}
					return send()
				}}
				time.AfterFunc(time.Minute, func() {
					refuses.Store(true)
					leader.Unlock()
				})
				defer time.AfterFunc(time.Minute+refusal, func() { refuses.Store(false) }).Stop()
				l, err := campaign(process(t, storeOf(s, watch), records.Options{}), t.Context())
				l.Unlock()
				if !errors.Is(err, want) {
					t.Errorf("after a refusal of %v: %v, want %v", refusal, err, want)
				}
			})
		}
	})
}
