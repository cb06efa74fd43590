package recipes

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// The locks and the outbox are in one database. The longer restart also ends the leader's term.
func TestOutboxSurvivesARestartOfTheDatabase(t *testing.T) {
	for _, downtime := range []time.Duration{3 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			backend := memlock.New()
			locks := pawl.New(backend)
			defer locks.Close()
			refused := errors.New("connection refused")
			var down atomic.Bool
			var sent atomic.Int32
			time.AfterFunc(time.Minute, func() {
				down.Store(true)
				backend.Break(refused)
				time.Sleep(downtime)
				backend.Break(nil)
				down.Store(false)
				sent.Store(0)
			})

			ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
			defer stop()
			err := RelayOutbox(ctx, locks, "10.0.0.7:8080", func(context.Context) error {
				if down.Load() {
					return refused
				}
				sent.Add(1)
				return nil
			})
			if !errors.Is(err, context.DeadlineExceeded) || sent.Load() < 120 {
				t.Errorf("got %v after %d calls since the restart", err, sent.Load())
			}
		})
	}
}
